/**
 * Tests many sessions on one client. Each session orders its own calls and fails independently, but
 * all sessions share the client's connections and queue.
 */

import { describe, expect, it } from "vitest";
import { RaftError } from "../../../src/client/errors.ts";
import type { AppendResult } from "../../../src/client/types.ts";
import type { Response } from "../../../src/formats/responses.ts";
import { MAX_SESSIONS } from "../../support/client/intercepted-cluster.ts";
import { createClient, createClientWithEntry } from "../../support/client/connect-client.ts";

const SESSION_COUNT = 50;
const APPENDED: Response = {
  type: "appended",
  index: 3,
  count: 1,
  term: 1,
  timeMs: 0,
  duplicate: false,
  persistedOn: [1, 2],
  commitIndex: 3,
};

/** Returns the error code of an append, or "OK" if it succeeds. */
function codeOf(sent: Promise<AppendResult>): Promise<string> {
  return sent.then(
    () => "OK",
    (error: unknown) => (error instanceof RaftError ? error.code : String(error)),
  );
}

/** Returns the committed entries of one session, in log order. */
function entriesOf(committed: readonly string[], session: number): string[] {
  return committed.filter((text) => text.startsWith(`${session}:`));
}

describe("RaftClient.session", () => {
  it("sends the concurrent requests of several sessions together, each under its own client ID", async () => {
    const { cluster, client } = await createClient();
    const sessions = Array.from({ length: SESSION_COUNT }, () => client.session());
    const all = sessions.map((session, i) => session.send(`${i}:0`));
    await cluster.settled(Promise.all(all));
    const appends = cluster.requestsOf("append");
    expect(appends).toHaveLength(SESSION_COUNT);
    const clientIds = appends.map(({ request }) => request.clientId);
    expect(new Set(clientIds).size).toBe(SESSION_COUNT);
    const leaderQueries = cluster.requestsOf("leader");
    expect(leaderQueries.length).toBeLessThan(SESSION_COUNT / 5);
    const times = appends.map(({ atMs }) => atMs);
    expect(Math.max(...times) - Math.min(...times)).toBeLessThan(1);
  });

  it("appends every entry once and in session order despite message loss, duplication and a leader change", async () => {
    for (let seed = 1; seed <= 10; seed++) {
      const { cluster, client } = await createClient(3, { seed });
      cluster.setClientLinks({ loss: 0.1, duplicate: 0.1 });
      const all: Promise<AppendResult>[] = [];
      for (let session = 0; session < SESSION_COUNT; session++) {
        const writer = client.session();
        for (let i = 0; i < 20; i++)
          all.push(writer.send(`${session}:${i}`, { timeoutMs: 30_000 }));
      }
      // Replace the leader while it has entries that no other node has.
      await cluster.runFor(5_000, () => cluster.leader.log.lastIndex > 1);
      cluster.machine(1).kill();
      const results = await cluster.settled(Promise.all(all));
      // No result may be marked as a duplicate, because only the client's own retransmissions
      // repeated an entry.
      expect(results.filter(({ duplicate }) => duplicate)).toEqual([]);
      const committed = cluster.committed();
      for (let session = 0; session < SESSION_COUNT; session++) {
        const expected = Array.from({ length: 20 }, (_, i) => `${session}:${i}`);
        expect(entriesOf(committed, session), `seed ${seed}`).toEqual(expected);
      }
    }
  });

  it("does not block other sessions when one session has an unknown outcome", async () => {
    const { cluster, client } = await createClient();
    const [first, second] = [client.session(), client.session()];
    await cluster.settled(Promise.all([first.send("1:0"), second.send("2:0")]));
    cluster.intercept("append", ({ payloads }) =>
      new TextDecoder().decode(payloads).endsWith("1:1") ? "drop" : undefined,
    );
    const lost = codeOf(first.send("1:1", { timeoutMs: 500 }));
    for (let i = 1; i <= 5; i++) await cluster.settled(second.send(`2:${i}`, { timeoutMs: 100 }));
    expect(await cluster.settled(lost)).toBe("OUTCOME_UNKNOWN");
    await cluster.settled(first.send("1:2"));
    expect(entriesOf(cluster.committed(), 1)).toEqual(["1:0", "1:2"]);
    expect(entriesOf(cluster.committed(), 2)).toHaveLength(6);
  });

  it("restarts an evicted session without delaying the other sessions", async () => {
    const { cluster, client } = await createClient();
    const [idle, busy] = [client.session(), client.session()];
    await cluster.settled(idle.send("1:0"));
    await cluster.settled(busy.send("2:0"));
    // Evict only the oldest session.
    await cluster.openSessions(MAX_SESSIONS - 1);
    const before = cluster.requests.length;
    await cluster.settled(Promise.all([idle.send("1:1"), busy.send("2:1")]));
    expect(cluster.committed()).toEqual(["1:0", "2:0", "2:1", "1:1"]);
    const laterRequests = cluster.requests.slice(before);
    // Allow an extra attempt, because the commit index at which the client restarts the session may
    // also be older than the eviction.
    expect(laterRequests.filter(({ request }) => request.type === "append").length).toBeLessThan(5);
  });

  it("preserves the call order if a session is evicted while several requests are in flight", async () => {
    for (let seed = 1; seed <= 25; seed++) {
      const { cluster, client } = await createClient(1, { seed });
      // On this link, requests that are sent 0.1 ms apart overtake each other.
      cluster.setClientLinks({ minDelayMs: 1, maxDelayMs: 2 });
      await cluster.settled(client.send("0"));
      await cluster.openSessions();
      const all: Promise<unknown>[] = [];
      for (const entry of ["1", "2", "3", "4", "5"]) {
        all.push(client.send(entry));
        await cluster.runFor(0.1);
      }
      await cluster.settled(Promise.all(all));
      expect(cluster.committed(), `seed ${seed}`).toEqual(["0", "1", "2", "3", "4", "5"]);
    }
  });

  it("keeps the other sessions working when one session is closed", async () => {
    const { cluster, client } = await createClient();
    const [first, second] = [client.session(), client.session()];
    await cluster.settled(Promise.all([first.send("1:0"), second.send("2:0")]));
    cluster.cutRequestsTo(1);
    const inFlight = codeOf(first.send("1:1"));
    await cluster.runFor(5);
    // This call is still unsent when the session closes.
    const unsent = codeOf(first.send("1:2"));
    first.close();
    const codes = Promise.all([inFlight, unsent, codeOf(first.send("1:3"))]);
    expect(await cluster.settled(codes)).toEqual(["OUTCOME_UNKNOWN", "CLOSED", "CLOSED"]);
    cluster.network.healAll();
    await cluster.settled(second.send("2:1"));
    expect(cluster.committed().toSorted()).toEqual(["1:0", "2:0", "2:1"]);
    cluster.cutRequestsTo(1);
    const last = codeOf(second.send("2:2"));
    await cluster.runFor(5);
    await client.close();
    expect(await last).toBe("OUTCOME_UNKNOWN");
    expect(await codeOf(second.send("2:3"))).toBe("CLOSED");
  });

  it("fails with QUEUE_FULL while the combined queue of all sessions is full", async () => {
    const { cluster, client } = await createClientWithEntry("0:0");
    // Keep the entries from the nodes, which would take seconds to simulate storing 64 MiB.
    cluster.intercept("append", () => "drop");
    const entry = new Uint8Array(1 << 20);
    const sendLargeEntry = (): Promise<string> => codeOf(client.session().send(entry));
    const accepted = Array.from({ length: 64 }, sendLargeEntry);
    // Let the client send the requests, because requests in flight also count toward the limit.
    await cluster.runFor(100);
    expect(await cluster.settled(sendLargeEntry())).toBe("QUEUE_FULL");
    expect(await cluster.settled(sendLargeEntry())).toBe("QUEUE_FULL");
    cluster.intercept("append", () => APPENDED);
    expect(new Set(await cluster.settled(Promise.all(accepted)))).toEqual(new Set(["OK"]));
    expect(await cluster.settled(sendLargeEntry())).toBe("OK");
  });
});
