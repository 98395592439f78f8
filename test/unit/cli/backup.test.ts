/** From whom `raft backup` reads, against scripted nodes on virtual time. */

import { describe, expect, it } from "vitest";
import { readRecordPages } from "../../../src/cli/commands/backup.ts";
import { connectedWithMany, refusal } from "../../support/client/fake-cluster.ts";

const { signal } = new AbortController();

/** Of 31 entries, node 1 being their leader. */
const filled = () => connectedWithMany(30);

describe("what a backup reads", () => {
  it("comes from the next node where one falls silent, without a gap, and not from the leader", async () => {
    const { cluster, client } = await filled();
    const pages = readRecordPages(client, [2, 3, undefined], undefined, signal);
    let next = 1;
    for (;;) {
      const { value, done } = await cluster.time.settled(pages.next());
      if (done === true) break;
      expect(value.firstIndex).toBe(next);
      next = value.lastIndex + 1;
      if (next > 10) cluster.kill(2);
    }
    expect(next).toBe(32);
    const reads = cluster.requests.filter(({ request }) => request.type === "read");
    expect(new Set(reads.map(({ node }) => node))).toEqual(new Set([2, 3]));
  });

  it("begins where the log does, unless a place was named that is gone", async () => {
    const { cluster, client } = await filled();
    cluster.trim(20);
    const first = await cluster.time.settled(
      readRecordPages(client, [2], undefined, signal).next(),
    );
    expect(first.value).toMatchObject({ firstIndex: 20 });
    const gone = readRecordPages(client, [2, undefined], 5, signal).next();
    await expect(cluster.time.settled(gone)).rejects.toMatchObject({ code: "TRIMMED" });
  });

  it("is refused where the copy has more than the log, which is another history then", async () => {
    const { cluster, client } = await filled();
    const after = (last: number) =>
      cluster.time.settled(readRecordPages(client, [2], last + 1, signal).next());
    expect(await after(31)).toMatchObject({ done: true });
    await expect(after(32)).rejects.toMatchObject({ code: "BACKUP_MISMATCH" });
  });

  it("comes from a single node, too, that has failed once", async () => {
    const { cluster, client } = await filled();
    let failures = 1;
    for (const node of cluster.nodes.values())
      node.script = () => (failures-- > 0 ? refusal("outdated") : undefined);
    const page = await cluster.time.settled(readRecordPages(client, [undefined], 1, signal).next());
    expect(page.value).toMatchObject({ firstIndex: 1 });
  });

  it("is an error once every node has failed", async () => {
    const { cluster, client } = await filled();
    cluster.noLeader();
    const none = readRecordPages(client, [2, 3, undefined], 1, signal).next();
    await expect(cluster.time.settled(none)).rejects.toMatchObject({ code: "NO_LEADER" });
  });
});
