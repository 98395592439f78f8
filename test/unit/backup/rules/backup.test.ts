/** Tests how `raft backup` reads the log from a simulated cluster. */

import { describe, expect, it } from "vitest";
import { readMissingPages, readRecordPages } from "../../../../src/backup/rules/backup.ts";
import type { RaftClient } from "../../../../src/client/client.ts";
import { BackupWriter } from "../../../../src/storage/recovery/backup.ts";
import { createClientWithEntries } from "../../../support/client/connect-client.ts";
import { rejectionOf } from "../../../support/client/sample-messages.ts";
import { FakeDisk } from "../../../support/storage/fake-disk.ts";
import { BOOTSTRAP_RECORD } from "../../../support/storage/log-fixture.ts";
import { StoreHistory } from "../../../support/storage/store-history.ts";

const { signal } = new AbortController();

/** Connects a client to a cluster whose log has 31 entries and whose leader is node 1. */
const connectToFilledCluster = () => createClientWithEntries(30);

describe("readRecordPages (reads the log for a backup)", () => {
  it("continues reading from another follower, without skipping entries, if a node stops responding", async () => {
    const { cluster, client } = await connectToFilledCluster();
    const pages = readRecordPages(client, [2, 3, undefined], undefined, signal);
    let nextIndex = 1;
    for (;;) {
      const { value, done } = await cluster.settled(pages.next());
      if (done === true) break;
      expect(value.firstIndex).toBe(nextIndex);
      nextIndex = value.lastIndex + 1;
      if (nextIndex > 10) cluster.machine(2).kill();
    }
    expect(nextIndex).toBe(32);
    const reads = cluster.requestsOf("read");
    expect(new Set(reads.map(({ node }) => node))).toEqual(new Set([2, 3]));
  });

  it("starts at the oldest retained entry unless the caller requests a specific index", async () => {
    const { cluster, client } = await connectToFilledCluster();
    await cluster.asOtherClient((other) => other.trim(20));
    await cluster.runFor(100);
    const first = await cluster.settled(readRecordPages(client, [2], undefined, signal).next());
    expect(first.value).toMatchObject({ firstIndex: 20 });
    const trimmedRead = readRecordPages(client, [2, undefined], 5, signal).next();
    await expect(cluster.settled(trimmedRead)).rejects.toMatchObject({ code: "TRIMMED" });
  });

  it("fails with BACKUP_MISMATCH if the existing backup is longer than the cluster's log", async () => {
    const { cluster, client } = await connectToFilledCluster();
    const readAfter = (lastIndex: number) =>
      cluster.settled(readRecordPages(client, [2], lastIndex + 1, signal).next());
    expect(await readAfter(31)).toMatchObject({ done: true });
    await expect(readAfter(32)).rejects.toMatchObject({ code: "BACKUP_MISMATCH" });
  });

  it("retries after one failure even if there is only one node to read from", async () => {
    const { cluster, client } = await connectToFilledCluster();
    let failures = 1;
    cluster.intercept("read", () => (failures-- > 0 ? rejectionOf("outdated") : undefined));
    const page = await cluster.settled(readRecordPages(client, [undefined], 1, signal).next());
    expect(page.value).toMatchObject({ firstIndex: 1 });
  });

  it("fails after the read has failed on every node", async () => {
    const { cluster, client } = await connectToFilledCluster();
    await cluster.loseLeader();
    const failedRead = readRecordPages(client, [2, 3, undefined], 1, signal).next();
    await expect(cluster.settled(failedRead)).rejects.toMatchObject({ code: "NO_LEADER" });
  });
});

describe("readMissingPages", () => {
  it("reads on to a newer snapshot if the cluster trims its log while a new backup starts", async () => {
    const history = new StoreHistory();
    history.put("a");
    const firstIndex = history.put("a");
    async function* records({ from }: { from: number | "oldest" }) {
      const { lastIndex } = history;
      for (let index = from === "oldest" ? firstIndex : from; index <= lastIndex; index++)
        yield history.read(index);
    }
    const writer = BackupWriter.open(new FakeDisk(), BOOTSTRAP_RECORD) as BackupWriter;
    const client = { records } as unknown as RaftClient;
    for await (const page of readMissingPages(writer, client, [undefined], signal)) {
      if (page.firstIndex === firstIndex) {
        history.snapshot();
        writer.seedStore(history.stateAt(), firstIndex);
      }
      writer.add(page);
    }
    expect(writer.store).toEqual(history.stateAt());
  });
});
