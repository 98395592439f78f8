/** Tests the events that running nodes report to a client, and print with `--verbose`. */

import { describe, expect, it } from "vitest";
import type { RaftClient } from "../../src/client/client.ts";
import type { NodeTraceEvent } from "../../src/formats/trace/events.ts";
import { createFixture, startCluster, until } from "../support/e2e/cluster-fixture.ts";

/** Returns all events of node `id`, by following the pages of its reports. */
async function eventsOf(client: RaftClient, id: number): Promise<readonly NodeTraceEvent[]> {
  let report = await client.trace(id);
  const events = [...report.events];
  while (report.hasMore) {
    report = await client.trace(id, { bootId: report.bootId, fromSequence: events.length });
    events.push(...report.events);
  }
  return events;
}

describe("the trace request", () => {
  it("returns an election and the entries, also without a quorum and after a restart", async () => {
    const fixture = await startCluster(3);
    const [first, ...followers] = await fixture.roles();
    const client = await fixture.client();
    const texts = Array.from({ length: 40 }, (_, i) => `entry ${i}`);
    for (const text of texts) await client.send(text);
    const before = await client.trace(first);
    expect(before.hasMore).toBe(true);
    expect(before.tail.at(-1)).toMatchObject({ kind: "entry", text: "entry 39" });
    const labels = (await eventsOf(client, first)).flatMap(({ entries }) => entries);
    expect(labels.flatMap(({ text }) => text || [])).toEqual(texts);

    await fixture.node(first).kill();
    const { id: leader, term } = await fixture.leader(before.state!.term);
    const voter = followers.find((id) => id !== leader)!;
    await fixture.node(leader).kill();
    await until("the last node campaigns", async () => {
      return (await client.trace(voter)).state!.role === "pre-candidate";
    });
    const vote = { type: "vote", isPreVote: false, candidate: leader, term, result: "granted" };
    expect((await eventsOf(client, voter)).flatMap(({ changes }) => changes)).toContainEqual(
      expect.objectContaining(vote),
    );
    await expect(client.trace(first, { timeoutMs: 200 })).rejects.toMatchObject({
      name: "RaftError",
    });

    await fixture.restart(first).ready();
    const after = await client.trace(first, { bootId: before.bootId, fromSequence: 100 });
    expect(after.bootId).not.toBe(before.bootId);
    expect(after.firstSequence).toBe(0);
    expect(after.events[0]).toMatchObject({ type: "start", node: first });
  });

  it("returns no state and no events before the bootstrap", async () => {
    const fixture = createFixture();
    await fixture.up(1).waitForLine(/waiting for/i);
    const client = await fixture.client();
    expect(await client.trace(1)).toMatchObject({ node: 1, state: null, events: [], tail: [] });
  });
});

describe("raft up --verbose", () => {
  it("prints each vote request together with the reason for the decision", async () => {
    const fixture = await startCluster(2, "--verbose");
    const [leader, follower = 0] = await fixture.roles();
    const node = fixture.node(follower);
    await node.waitForLine(new RegExp(`${leader} -> ${follower} {2}RequestVote {2}term=`));
    await node.waitForLine(
      new RegExp(
        `grants the vote for node ${leader} in term \\d+: the candidate's log is up to date`,
      ),
    );
  });
});
