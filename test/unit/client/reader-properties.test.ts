/**
 * Tests `log` and `follow` with random options while the log grows and the leader changes between
 * pages. Compares the entries that the client returns with the cluster's log.
 */

import { seededRandom } from "../../../src/base/random.ts";
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import type { LogEntry } from "../../../src/client/types.ts";
import type { LogOptions } from "../../../src/client/options.ts";
import { RECORD_KIND } from "../../../src/formats/record.ts";
import { SMALL_PAGE_BYTES } from "../../support/client/connect-client.ts";
import { InterceptedCluster } from "../../support/client/intercepted-cluster.ts";

/**
 * The number of records before the read starts. A page holds five records, so a read takes
 * several pages.
 */
const INITIAL_RECORD_COUNT = 24;
/** The number of times that the log changes during the reads. */
const LOG_CHANGE_COUNT = 12;
/** The mean number of concurrent reads. They share a cluster, which is expensive to set up. */
const READ_COUNT = 40;

interface Read {
  readonly follows: boolean;
  readonly options: LogOptions;
}

const index = fc.integer({ min: 1, max: 60 });
const readLists: fc.Arbitrary<Read[]> = fc.array(
  fc.record({
    follows: fc.boolean(),
    options: fc.record(
      {
        from: fc.oneof({ weight: 5, arbitrary: index }, fc.constant("oldest" as const)),
        to: index,
        last: fc.integer({ min: 0, max: 40 }),
        all: fc.boolean(),
        node: fc.constantFrom(1, 2, 3),
        stale: fc.boolean(),
      },
      { requiredKeys: [] },
    ),
  }),
  { maxLength: 2 * READ_COUNT, size: "max" },
);

describe("RaftClient.log and RaftClient.follow", () => {
  it(
    "return exactly the requested entries in order while the log grows and the leader changes",
    { timeout: 120_000 },
    async () => {
      await fc.assert(fc.property(fc.nat(), readLists, checkReads), { numRuns: 12 });
    },
  );
});

/** Runs the reads while the log changes, and checks the entries that each read returns. */
async function checkReads(seed: number, reads: readonly Read[]): Promise<void> {
  const cluster = new InterceptedCluster(3, { seed });
  const random = seededRandom(seed);
  await cluster.bootstrap();
  for (let count = 0; count < INITIAL_RECORD_COUNT; count++) await changeLog(cluster, random);
  const initialCommitIndex = cluster.leader.core.commitIndex;
  const client = await cluster.connect();
  await cluster.runFor(20);
  cluster.maxPageBytes = SMALL_PAGE_BYTES;
  // On these links, a page takes about as long as a change of the log.
  cluster.setClientLinks({ loss: 0.05, minDelayMs: 1, maxDelayMs: 2 });
  const readers = reads.map(({ follows, options }) => {
    const stop = new AbortController();
    const readOptions = { ...options, timeoutMs: 60_000, signal: stop.signal };
    const received: string[] = [];
    const ended = (async () => {
      for await (const entry of follows ? client.follow(readOptions) : client.log(readOptions))
        received.push(`${entry.index} ${textOf(entry)}`);
    })();
    return { follows, options, stop, received, ended };
  });
  for (let count = 0; count < LOG_CHANGE_COUNT; count++) {
    await cluster.runFor(4 * random());
    await changeLog(cluster, random);
  }

  const records = cluster.committedRecords();
  for (const { follows, options, stop, received, ended } of readers) {
    if (follows) {
      const end = expectedEntries(records, options, Infinity, Infinity).at(-1);
      await cluster.runFor(5_000, () => received.at(-1) === end);
      await cluster.runFor(10);
      stop.abort();
    }
    await cluster.settled(ended);
    // The result must match the log as it was at some moment between the start and the end of the
    // read.
    const validResults: string[][] = [];
    const first = options.stale === true ? 0 : initialCommitIndex;
    for (
      let snapshotIndex = first;
      snapshotIndex <= cluster.leader.core.commitIndex;
      snapshotIndex++
    )
      validResults.push(
        expectedEntries(records, options, snapshotIndex, follows ? Infinity : snapshotIndex),
      );
    const match = validResults.find((result) => result.join() === received.join());
    expect(received, JSON.stringify({ follows, options })).toEqual(match ?? validResults.at(-1));
  }
}

/**
 * Computes the entries that a read with the given options should return.
 *
 * @param snapshotIndex - The commit index from which the `last` option counts backward.
 * @param end - The highest index that the read can return.
 */
function expectedEntries(
  records: ReturnType<InterceptedCluster["committedRecords"]>,
  { from = 1, to = Infinity, last = Infinity, all = false }: LogOptions,
  snapshotIndex: number,
  end: number,
): string[] {
  const entries = records.flatMap((header) => {
    const isUser = header.kind === RECORD_KIND.client;
    if (!isUser && !all) return [];
    return Array.from({ length: header.count }, (_, offset) => ({
      index: header.firstIndex + offset,
      text: header.texts[offset] ?? "",
    }));
  });
  const first = from === "oldest" ? 1 : from;
  const inRange = entries.filter(({ index }) => index >= first && index <= Math.min(to, end));
  const snapshotCount = inRange.filter(({ index }) => index <= snapshotIndex).length;
  return inRange
    .slice(Math.max(0, snapshotCount - last))
    .map(({ index, text }) => `${index} ${text}`);
}

/** Commits one to three entries from another client, sometimes after electing a new leader. */
async function changeLog(cluster: InterceptedCluster, random: () => number): Promise<void> {
  if (random() < 0.2) await cluster.elect(1 + Math.floor(random() * 3));
  const firstIndex = cluster.leader.log.lastIndex + 1;
  const count = 1 + Math.floor(random() * 3);
  await cluster.commit(...Array.from({ length: count }, (_, offset) => `${firstIndex}+${offset}`));
}

function textOf({ bytes }: LogEntry): string {
  return new TextDecoder().decode(bytes);
}
