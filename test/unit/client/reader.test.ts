/** Tests the methods of `RaftClient` that read the log: `log`, `pages`, `entry` and `follow`. */

import { describe, expect, it } from "vitest";
import type { FollowOptions, LogOptions } from "../../../src/client/options.ts";
import type { LogEntry } from "../../../src/client/types.ts";
import { RECORD_KIND } from "../../../src/formats/record.ts";
import { InterceptedCluster } from "../../support/client/intercepted-cluster.ts";
import { pageOfKinds } from "../../support/client/record-page.ts";
import { rejectionOf } from "../../support/client/sample-messages.ts";
import { createClientWithEntries } from "../../support/client/connect-client.ts";

const formatEntry = ({ index, bytes }: LogEntry): string =>
  `${index} ${new TextDecoder().decode(bytes)}`;

/**
 * Creates a client and a cluster whose log has `count` entries ("e0", "e1", ...) starting at index
 * 2. Also returns helpers that collect the entries of a read as text.
 */
async function setUp(count: number) {
  const { cluster, client } = await createClientWithEntries(count);
  const collect = async (entries: AsyncIterable<LogEntry>, seen: string[]): Promise<string[]> => {
    for await (const entry of entries) seen.push(formatEntry(entry));
    return seen;
  };
  const read = (options?: LogOptions): Promise<string[]> =>
    cluster.settled(collect(client.log(options), []));
  /** Follows the log and adds each entry to `seen` until the test calls `end`. */
  const follow = (options: FollowOptions = {}) => {
    const seen: string[] = [];
    const stop = new AbortController();
    const ended = collect(client.follow({ ...options, signal: stop.signal }), seen);
    const end = (): Promise<string[]> => {
      stop.abort();
      return cluster.settled(ended);
    };
    return { seen, end };
  };
  return { cluster, client, read, follow };
}

/**
 * Makes node 3 the leader, so that the leader differs from node 1, the follower from which
 * the client reads committed entries.
 */
async function electNode3(cluster: InterceptedCluster): Promise<void> {
  await cluster.elect(3);
  await cluster.runFor(100);
  cluster.requests.length = 0;
}

/** Trims the log, and waits until the followers have done so too. */
async function trim(cluster: InterceptedCluster, firstEntry: number): Promise<void> {
  await cluster.asOtherClient((client) => client.trim(firstEntry));
  await cluster.runFor(100);
}

/**
 * Recovers the cluster, which leaves a huge gap in the indexes, and appends the entry "end".
 * Returns the index of that entry, and a client of the new cluster.
 */
async function appendAfterGap(cluster: InterceptedCluster) {
  for (const machine of cluster.machines.values()) machine.kill();
  await cluster.recover(1);
  const endIndex = await cluster.commit("end");
  const client = await cluster.connect();
  await cluster.settled(client.leader());
  cluster.requests.length = 0;
  return { client, endIndex };
}

describe("RaftClient.log", () => {
  it("prefetches exactly one page while the caller processes the current page", async () => {
    const { cluster, client } = await setUp(12);
    await cluster.settled(client.log().next());
    await cluster.runFor(1_000);
    expect(cluster.requests.map(({ request }) => request.type)).toEqual(["read", "read"]);
  });

  it("reads the first page from the leader, and later pages from the nearest live node", async () => {
    const { cluster, client } = await setUp(40);
    await electNode3(cluster);
    const seen: string[] = [];
    const reading = (async () => {
      for await (const entry of client.log()) {
        if (seen.push(formatEntry(entry)) === 20) cluster.machine(1).kill();
      }
    })();
    await cluster.settled(reading);
    expect(seen).toEqual(Array.from({ length: 40 }, (_, i) => `${i + 2} e${i}`));
    const reads = cluster.requests.flatMap(({ node, request }) =>
      request.type === "read" ? [`node ${node}, ${request.consistency}`] : [],
    );
    expect([...new Set(reads)]).toEqual([
      "node 3, linearizable",
      "node 1, stale",
      expect.stringMatching(/^node [23], stale$/),
    ]);
  });

  it("falls back to the leader if a follower rejects a read", async () => {
    const { cluster, read } = await setUp(20);
    await electNode3(cluster);
    const expected = Array.from({ length: 20 }, (_, i) => `${i + 2} e${i}`);
    cluster.intercept("read", (_, node) =>
      node === 1 ? rejectionOf("trimmed", "", { number: 20 }) : undefined,
    );
    expect(await read()).toEqual(expected);
    expect(cluster.requestsOf("read").map(({ node }) => node)).toContain(1);
  });

  it("takes no page from a node that follows no leader, because its log may differ", async () => {
    const { cluster, read } = await setUp(20);
    await electNode3(cluster);
    const otherLog = Array.from({ length: 30 }, () => RECORD_KIND.client);
    cluster.intercept("read", (request, node) =>
      node === 1 ? { ...pageOfKinds(otherLog, request.from), staleMs: null } : undefined,
    );
    expect(await read()).toEqual(Array.from({ length: 20 }, (_, i) => `${i + 2} e${i}`));
    expect(cluster.requestsOf("read").map(({ node }) => node)).toContain(1);
  });

  it("finds the last N entries in a few requests, even if the log's indexes have a huge gap", async () => {
    const { cluster } = await setUp(100);
    const { client, endIndex } = await appendAfterGap(cluster);
    const entries = await cluster.settled(Array.fromAsync(client.log({ last: 4 }), formatEntry));
    expect(entries).toEqual(["99 e97", "100 e98", "101 e99", `${endIndex} end`]);
    expect(endIndex).toBeGreaterThan(1e9);
    expect(cluster.requests.length).toBeLessThan(6);
  });

  it("fails with TRIMMED if the requested range includes trimmed entries", async () => {
    const { cluster, read } = await setUp(5);
    await trim(cluster, 4);
    await expect(read()).rejects.toMatchObject({ code: "TRIMMED", details: { firstIndex: 4 } });
    expect(await read({ from: "oldest" })).toEqual(["4 e2", "5 e3", "6 e4"]);
    expect(await read({ last: 9 })).toEqual(["4 e2", "5 e3", "6 e4"]);
    await expect(read({ from: 2 })).rejects.toMatchObject({
      code: "TRIMMED",
      details: { firstIndex: 4 },
      summary: "cannot read from index 2: entries before index 4 have been trimmed",
      message: expect.stringContaining('from: "oldest"'),
    });
    await expect(read({ from: 2, last: 9 })).rejects.toMatchObject({ code: "TRIMMED" });
    await expect(read({ from: "oldest", to: 3 })).rejects.toMatchObject({
      code: "TRIMMED",
      details: { firstIndex: 4 },
    });
  });
});

describe("RaftClient.pages", () => {
  it("returns the next existing index if a read starts in a gap in the log's indexes", async () => {
    const { cluster } = await setUp(100);
    const { client, endIndex } = await appendAfterGap(cluster);
    const { value } = await cluster.settled(client.pages({ from: 102, to: 1_101 }).next());
    // The gap is followed by the no-op entry of the new leader, and then by "end".
    expect(value?.next).toBe(endIndex - 1);
  });
});

describe("RaftClient.entry", () => {
  it("batches concurrent reads without letting one trimmed entry fail the whole batch", async () => {
    const { cluster, client } = await setUp(5);
    cluster.intercept("readEntries", ({ indexes }) =>
      indexes[0]! < 3
        ? rejectionOf("trimmed", "", { number: 3 })
        : { type: "entries", payloads: indexes.slice(0, 2).map((index) => Uint8Array.of(index)) },
    );
    const reads = [5, 2, 3, 5, 4].map((index) => client.entry(index).then(String, () => "failed"));
    expect(await cluster.settled(Promise.all(reads))).toEqual(["5", "failed", "3", "5", "4"]);
    const sent = cluster.requestsOf("readEntries").map(({ request }) => request.indexes);
    expect(sent).toEqual([[2, 3, 4, 5], [3, 4, 5], [5]]);
  });
});

describe("RaftClient.follow", () => {
  it("fails with TRIMMED if the log was trimmed and no start index is given", async () => {
    const { cluster, client } = await setUp(5);
    await trim(cluster, 4);
    const first = cluster.settled(client.follow().next());
    await expect(first).rejects.toMatchObject({ code: "TRIMMED", details: { firstIndex: 4 } });
  });

  it("fails with TRIMMED if a trim overtakes a reader that started at the oldest entry", async () => {
    const { cluster, client } = await setUp(5);
    await trim(cluster, 6);
    const followed = client.follow({ from: "oldest" });
    expect((await cluster.settled(followed.next())).value).toMatchObject({ index: 6 });
    // The client must not fetch the next page before the trim.
    cluster.cutRequestsTo(1, 2, 3);
    cluster.cutResponsesFrom(1, 2, 3);
    await cluster.commit("f0", "f1");
    await trim(cluster, 9);
    cluster.network.healAll();
    const trimmedRead = cluster.settled(followed.next());
    await expect(trimmedRead).rejects.toMatchObject({
      code: "TRIMMED",
      details: { firstIndex: 9 },
    });
  });

  it("fails with TRIMMED instead of skipping entries if the next entry has been trimmed", async () => {
    const { cluster, client } = await setUp(5);
    cluster.intercept("read", ({ from }) =>
      from === 7 ? rejectionOf("trimmed", "", { number: 9 }) : undefined,
    );
    const followed = client.follow({ last: 2 });
    for (const index of [5, 6])
      expect((await cluster.settled(followed.next())).value).toMatchObject({ index });
    const trimmedRead = cluster.settled(followed.next());
    await expect(trimmedRead).rejects.toMatchObject({
      code: "TRIMMED",
      details: { firstIndex: 9 },
    });
  });

  it("resumes within a second if its requests stop reaching the leader", async () => {
    const { cluster, follow } = await setUp(1);
    const { seen, end } = follow();
    await cluster.runFor(100);
    cluster.cutRequestsTo(1);
    // The leader returns "f0" for a read request that arrived before the fault. The client's next
    // request is lost, so it must get "f1" another way.
    await cluster.commit("f0");
    await cluster.runFor(50);
    await cluster.commit("f1");
    await cluster.runFor(1_000);
    expect(seen).toEqual(["2 e0", "3 f0", "4 f1"]);
    await end();
  });

  it("calls onUnavailable when an outage starts and ends, and then resumes at the next entry", async () => {
    const { cluster, client, follow } = await setUp(1);
    const notifications: string[] = [];
    const { end } = follow({
      onUnavailable: (reason) => void notifications.push(reason?.summary ?? "available"),
    });
    await cluster.runFor(100);
    cluster.machine(1).kill();
    cluster.isolateNodes();
    await cluster.runFor(10_000);
    expect(notifications.at(-1)).toMatch(/^the cluster has no leader/);
    await cluster.elect(2);
    const { index } = await cluster.settled(client.send("f0"));
    await cluster.runFor(5_000);
    expect(notifications.at(-1)).toBe("available");
    expect(await end()).toEqual(["2 e0", `${index} f0`]);
  });

  it("stops calling onUnavailable after the caller has closed the iterator", async () => {
    const { cluster, client } = await setUp(1);
    const notifications: unknown[] = [];
    const following = client.follow({ onUnavailable: (reason) => void notifications.push(reason) });
    await cluster.settled(following.next());
    await cluster.settled(following.return());
    notifications.length = 0;
    cluster.machine(1).kill();
    cluster.isolateNodes();
    await cluster.runFor(10_000);
    expect(notifications).toEqual([]);
  });

  it("waits for a leader if it starts during a slow election", async () => {
    const { cluster, follow } = await setUp(1);
    cluster.machine(1).kill();
    cluster.isolateNodes();
    const { end } = follow();
    await cluster.runFor(10_000);
    await cluster.elect(2);
    await cluster.runFor(5_000);
    expect(await end()).toEqual(["2 e0"]);
  });

  it("fails with UNREACHABLE if no node has ever responded", async () => {
    const cluster = new InterceptedCluster(0);
    const first = (await cluster.connect()).follow().next();
    await expect(cluster.settled(first)).rejects.toMatchObject({ code: "UNREACHABLE" });
  });
});

describe("reading a log that ends with the commands of the store", () => {
  const COMMAND_COUNT = 500;
  /** The number of reads that the commands alone need, because a page has five records. */
  const FULL_SCAN_READS = COMMAND_COUNT / 5;

  /** Creates a log with the entries "a" and "b", followed by many commands. */
  async function setUpWithCommands() {
    const context = await setUp(0);
    const { cluster } = context;
    const commitCommands = async (): Promise<void> => {
      for (let count = 0; count < COMMAND_COUNT; count++)
        cluster.leader.proposeInternalEntry(RECORD_KIND.command, Uint8Array.of(0));
      await cluster.runFor(200);
    };
    await cluster.commit("a", "b");
    await commitCommands();
    const countOf = (type: "read" | "status"): number => cluster.requestsOf(type).length;
    return { ...context, commitCommands, countOf };
  }

  it.each<[LogOptions, string[]]>([
    [{}, ["2 a", "3 b"]],
    [{ from: 4 }, []],
    [{ to: 400 }, ["2 a", "3 b"]],
    [{ last: 1 }, ["3 b"]],
    [{ last: 10, stale: true }, ["2 a", "3 b"]],
  ])("skips the commands instead of reading them (%o)", async (options, expected) => {
    const { read, countOf } = await setUpWithCommands();
    expect(await read(options)).toEqual(expected);
    expect(countOf("read")).toBeLessThan(FULL_SCAN_READS / 3);
    expect(countOf("status")).toBe(1);
  });

  it("ends with a page that points past the commands", async () => {
    const { cluster, client } = await setUpWithCommands();
    const pages = await cluster.settled(Array.fromAsync(client.pages()));
    expect(pages.at(-1)?.next).toBe(cluster.leader.log.lastIndex + 1);
  });

  it("returns an entry that lies between commands, and the commands with the option all", async () => {
    const { cluster, read, commitCommands } = await setUpWithCommands();
    await cluster.commit("c");
    const expected = ["2 a", "3 b", `${cluster.leader.log.lastIndex} c`];
    await commitCommands();
    expect(await read()).toEqual(expected);
    expect(await read({ last: 2 })).toEqual(expected.slice(1));
    expect(await read({ all: true })).toHaveLength(cluster.leader.log.lastIndex);
  });

  it("follows the entries that are appended after the skipped commands", async () => {
    const { cluster, follow, countOf } = await setUpWithCommands();
    const { end } = follow();
    await cluster.runFor(500);
    await cluster.commit("c");
    await cluster.runFor(500);
    expect(await end()).toEqual(["2 a", "3 b", `${cluster.leader.log.lastIndex} c`]);
    expect(countOf("read")).toBeLessThan(FULL_SCAN_READS / 3);
  });

  it("reads the commands, and asks only once, if the node does not report its last client entry", async () => {
    const { cluster, read, countOf } = await setUpWithCommands();
    cluster.alter("status", ({ report }) => ({
      report: { ...report, lastClientIndex: undefined },
    }));
    expect(await read()).toEqual(["2 a", "3 b"]);
    expect(countOf("read")).toBeGreaterThanOrEqual(FULL_SCAN_READS);
    expect(countOf("status")).toBe(1);
  });
});
