/** Reading and following the log against scripted nodes, on virtual time. */

import { describe, expect, it } from "vitest";
import type { FollowOptions, LogOptions } from "../../../src/client/options.ts";
import { ReadCursor, type RecordsResponse } from "../../../src/client/read-cursor.ts";
import type { LogEntry } from "../../../src/client/types.ts";
import { encodePayloads, encodeRecord, RECORD_KIND } from "../../../src/protocol/record.ts";
import { FakeCluster } from "../../support/client/fake-cluster.ts";
import { rejectionOf } from "../../support/client/sample-messages.ts";
import { connectClient, createClientWithEntries } from "../../support/client/connect-client.ts";

const formatEntry = ({ index, bytes }: LogEntry): string =>
  `${index} ${new TextDecoder().decode(bytes)}`;

/** A log that holds e0, e1, ... from 2 on. */
async function setUp(count: number) {
  const { cluster, client } = await createClientWithEntries(count);
  const collect = async (entries: AsyncIterable<LogEntry>, seen: string[]): Promise<string[]> => {
    for await (const entry of entries) seen.push(formatEntry(entry));
    return seen;
  };
  const read = (options?: LogOptions): Promise<string[]> =>
    cluster.time.settled(collect(client.log(options), []));
  /** Adds to `seen` until it is stopped. */
  const follow = (options: FollowOptions = {}) => {
    const seen: string[] = [];
    const stop = new AbortController();
    const ended = collect(client.follow({ ...options, signal: stop.signal }), seen);
    const end = (): Promise<string[]> => {
      stop.abort();
      return cluster.time.settled(ended);
    };
    return { seen, end };
  };
  return { cluster, client, read, follow };
}

/** A member other than the leader is asked first for what is committed. */
async function electNode3(cluster: FakeCluster): Promise<void> {
  cluster.elect(3);
  cluster.pushLeaderHint(3);
  await cluster.time.run(10);
  cluster.requests.length = 0;
}

describe("log", () => {
  it("asks for the next page while one is looked at, and for none behind it", async () => {
    const { cluster, client } = await setUp(12);
    await cluster.time.settled(client.log().next());
    await cluster.time.run(1_000);
    expect(cluster.requests.map(({ request }) => request.type)).toEqual(["read", "read"]);
  });

  it("asks the leader how far it goes, and has the rest from one member as long as that lives", async () => {
    const { cluster, client } = await setUp(40);
    await electNode3(cluster);
    const seen: string[] = [];
    const reading = (async () => {
      for await (const entry of client.log()) {
        if (seen.push(formatEntry(entry)) === 20) cluster.kill(1);
      }
    })();
    await cluster.time.settled(reading);
    expect(seen).toEqual(
      Array.from({ length: 40 }, (_, position) => `${position + 2} e${position}`),
    );
    const reads = cluster.requests.flatMap(({ node, request }) =>
      request.type === "read" ? [`node ${node}, ${request.consistency}`] : [],
    );
    expect([...new Set(reads)]).toEqual(["node 3, linearizable", "node 1, stale", "node 2, stale"]);
  });

  it("has from the leader what another member refuses", async () => {
    const { cluster, read } = await setUp(20);
    await electNode3(cluster);
    const expected = Array.from({ length: 20 }, (_, position) => `${position + 2} e${position}`);
    cluster.answer("read", () => rejectionOf("trimmed", "", { number: 20 }), 1);
    expect(await read()).toEqual(expected);
  });

  it("steps over a gap to the last N, and reads little of what is before it", async () => {
    const { cluster, read } = await setUp(100);
    cluster.log.appendRecord("0".repeat(32), 1e9, 1e9 - 101, RECORD_KIND.configuration);
    cluster.commit(["end"]);
    expect(await read({ last: 4 })).toEqual(["99 e97", "100 e98", "101 e99", "1000000001 end"]);
    expect(cluster.requests.length).toBeLessThan(6);
  });

  it("skips trimmed entries only with from: oldest or last", async () => {
    const { cluster, read } = await setUp(5);
    cluster.trim(4);
    await expect(read()).rejects.toMatchObject({ code: "TRIMMED", details: { firstIndex: 4 } });
    expect(await read({ from: "oldest" })).toEqual(["4 e2", "5 e3", "6 e4"]);
    expect(await read({ last: 9 })).toEqual(["4 e2", "5 e3", "6 e4"]);
    await expect(read({ from: 2 })).rejects.toMatchObject({
      code: "TRIMMED",
      details: { firstIndex: 4 },
      message: "cannot read from index 2: entries before index 4 have been trimmed",
    });
    await expect(read({ from: "oldest", to: 3 })).rejects.toMatchObject({
      code: "TRIMMED",
      details: { firstIndex: 4 },
    });
  });
});

describe("pages", () => {
  it("continues after a gap if the requested range ends inside it", async () => {
    const { cluster, client } = await setUp(100);
    cluster.log.appendRecord("0".repeat(32), 1e9, 1e9 - 101, RECORD_KIND.configuration);
    cluster.commit(["end"]);
    const { value } = await cluster.time.settled(client.pages({ from: 102, to: 1_101 }).next());
    expect(value?.next).toBe(1e9 + 1);
  });
});

describe("entry", () => {
  it("merges concurrent reads, and fails only those whose entries are trimmed", async () => {
    const { cluster, client } = await setUp(5);
    cluster.answer("readEntries", ({ indexes }) =>
      indexes[0]! < 3
        ? rejectionOf("trimmed", "", { number: 3 })
        : { type: "entries", payloads: indexes.slice(0, 2).map((index) => Uint8Array.of(index)) },
    );
    const reads = [5, 2, 3, 5, 4].map((index) => client.entry(index).then(String, () => "failed"));
    expect(await cluster.time.settled(Promise.all(reads))).toEqual(["5", "failed", "3", "5", "4"]);
    const sent = cluster.requests.flatMap(({ request }) =>
      request.type === "readEntries" ? [request.indexes] : [],
    );
    expect(sent).toEqual([[2, 3, 4, 5], [3, 4, 5], [5]]);
  });

  it("reads a page instead if the leader does not know the request", async () => {
    const { cluster, client } = await setUp(5);
    cluster.answer("readEntries", () => rejectionOf("bad request", "unknown type"));
    const bytes = await cluster.time.settled(client.entry(4));
    expect(new TextDecoder().decode(bytes!)).toBe("e2");
    for (const index of [1, 7]) expect(await cluster.time.settled(client.entry(index))).toBeNull();
  });
});

describe("follow", () => {
  it("fails at the start if the log was trimmed and no start is given", async () => {
    const { cluster, client } = await setUp(5);
    cluster.trim(4);
    const first = cluster.time.settled(client.follow().next());
    await expect(first).rejects.toMatchObject({ code: "TRIMMED", details: { firstIndex: 4 } });
  });

  it("fails if a trim overtakes it after it started at the oldest entry", async () => {
    const { cluster, client } = await setUp(5);
    cluster.trim(6);
    const followed = client.follow({ from: "oldest" });
    expect((await cluster.time.settled(followed.next())).value).toMatchObject({ index: 6 });
    cluster.trim(9);
    const trimmedRead = cluster.time.settled(followed.next());
    await expect(trimmedRead).rejects.toMatchObject({
      code: "TRIMMED",
      details: { firstIndex: 9 },
    });
  });

  it("ends where what comes next is gone from the log, and skips nothing", async () => {
    const { cluster, client } = await setUp(5);
    cluster.answer("read", ({ from }) =>
      from === 7 ? rejectionOf("trimmed", "", { number: 9 }) : undefined,
    );
    const followed = client.follow({ last: 2 });
    for (const index of [5, 6])
      expect((await cluster.time.settled(followed.next())).value).toMatchObject({ index });
    const trimmedRead = cluster.time.settled(followed.next());
    await expect(trimmedRead).rejects.toMatchObject({
      code: "TRIMMED",
      details: { firstIndex: 9 },
    });
  });

  it("goes on within a second when the leader does not hear it any more", async () => {
    const { cluster, follow } = await setUp(1);
    const { seen, end } = follow();
    await cluster.time.run(100);
    cluster.node(1).receivesFromClient = false;
    // This one is the answer to the question that had arrived, the next one to none.
    cluster.commit(["f0"]);
    await cluster.time.run(50);
    cluster.commit(["f1"]);
    await cluster.time.run(1_000);
    expect(seen).toEqual(["2 e0", "3 f0", "4 f1"]);
    await end();
  });

  it("tells of a silence and of its end, and goes on where it was", async () => {
    const { cluster, client, follow } = await setUp(1);
    const notifications: string[] = [];
    const { end } = follow({
      onUnavailable: (reason) => void notifications.push(reason?.summary ?? "heard"),
    });
    await cluster.time.run(100);
    cluster.kill(1);
    await cluster.time.run(10_000);
    expect(notifications.at(-1)).toMatch(
      /^the cluster has no leader\n.* Nodes 2 and 3 are reachable/,
    );
    cluster.elect(2);
    await cluster.time.settled(client.send("f0"));
    await cluster.time.run(5_000);
    expect(notifications.at(-1)).toBe("heard");
    expect(await end()).toEqual(["2 e0", "4 f0"]);
  });

  it("tells nothing any more to whoever has left", async () => {
    const { cluster, client } = await setUp(1);
    const notifications: unknown[] = [];
    const following = client.follow({ onUnavailable: (reason) => void notifications.push(reason) });
    await cluster.time.settled(following.next());
    await cluster.time.settled(following.return());
    notifications.length = 0;
    cluster.kill(1);
    await cluster.time.run(10_000);
    expect(notifications).toEqual([]);
  });

  it("begins while a slow election is under way", async () => {
    const { cluster, follow } = await setUp(1);
    cluster.kill(1);
    const { end } = follow();
    await cluster.time.run(10_000);
    cluster.elect(2);
    await cluster.time.run(5_000);
    expect(await end()).toEqual(["2 e0"]);
  });

  it("says that nobody answers when it never reached anybody", async () => {
    const cluster = new FakeCluster(0);
    const first = (await connectClient(cluster)).follow().next();
    await expect(cluster.time.settled(first)).rejects.toMatchObject({ code: "UNREACHABLE" });
  });
});

describe("a page", () => {
  const fields = { term: 1, kind: RECORD_KIND.user, timeMs: 1, clientId: "a".repeat(32) };
  /** Entries first..last, each a record of its own, behind `prevChecksum`. */
  function createPage(
    first: number,
    last: number,
    prevChecksum: number,
  ): RecordsResponse & { readonly chain: number } {
    const records: number[] = [];
    let checksum = prevChecksum;
    for (let index = first; index <= last; index++) {
      const position = { ...fields, firstIndex: index, firstSequence: index };
      const record = encodeRecord(position, encodePayloads([Uint8Array.of(index)]), checksum);
      checksum = new DataView(record.buffer).getUint32(0);
      records.push(...record);
    }
    return {
      type: "records",
      bytes: Uint8Array.from(records),
      firstIndex: first,
      lastIndex: last,
      prevChecksum,
      commitIndex: last,
      staleMs: 0,
      chain: checksum,
    };
  }
  const firstPage = createPage(1, 5, 7);
  const secondPage = createPage(6, 9, firstPage.chain);

  it("is entries, or their bytes with a newline behind each", () => {
    const texts = [0, 1, 255, 0, 65_536, 256, 9].map((length, position) =>
      `${position}`.repeat(length),
    );
    const payloads = encodePayloads(texts.map((text) => Buffer.from(text)));
    const record = encodeRecord({ ...fields, firstIndex: 1, firstSequence: 1 }, payloads, 7);
    const page = new ReadCursor(2).advance({ ...firstPage, bytes: Buffer.from(record) }, 6);
    const entries = page.entries();
    const expected = texts.slice(1, 6);
    expect(Buffer.from(page.lines()).toString()).toBe(`${expected.join("\n")}\n`);
    // Theirs is other memory.
    expect(entries.map(({ bytes }) => Buffer.from(bytes).toString())).toEqual(expected);
  });

  it("that is damaged, leaves a gap, or contradicts the one before is an error", () => {
    const corrupt = new Uint8Array(firstPage.bytes);
    corrupt[90] = (corrupt[90] ?? 0) ^ 1;
    expect(() => new ReadCursor(1).advance({ ...firstPage, bytes: corrupt })).toThrow(
      /are corrupt/,
    );
    expect(() => new ReadCursor(1).advance(secondPage)).toThrow(/but index 1 was requested/);
    const cursor = new ReadCursor(1);
    cursor.advance(firstPage);
    expect(() => cursor.advance(createPage(6, 9, (firstPage.chain ^ 1) >>> 0))).toThrow(
      /logs of two nodes differ/,
    );
    expect(cursor.next).toBe(6);
  });
});
