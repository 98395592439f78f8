/**
 * Tests `log` and `follow` with random options while the log grows and the leader changes between
 * pages. Compares the entries that the client returns with the cluster's log.
 */

import { seededRandom } from "../../../src/base/random.ts";
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import type { LogEntry } from "../../../src/client/types.ts";
import type { LogOptions } from "../../../src/client/options.ts";
import { RECORD_KIND } from "../../../src/network/protocol/record.ts";
import { FakeCluster } from "../../support/client/fake-cluster.ts";
import { connectClient } from "../../support/client/connect-client.ts";

/**
 * The number of records before the read starts. A page holds five records, so a read takes
 * several pages.
 */
const INITIAL_RECORD_COUNT = 24;
/** The maximum number of times that the log changes during a read. */
const MAX_LOG_CHANGES = 12;

interface Scenario {
  readonly seed: number;
  readonly follows: boolean;
  readonly options: LogOptions;
}

const index = fc.integer({ min: 1, max: 60 });
const scenarios: fc.Arbitrary<Scenario> = fc.record({
  seed: fc.nat(),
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
});

describe("RaftClient.log and RaftClient.follow", () => {
  it(
    "return exactly the requested entries in order while the log grows and the leader changes",
    { timeout: 120_000 },
    async () => {
      await fc.assert(fc.asyncProperty(scenarios, checkScenario), { numRuns: 1_000 });
    },
  );
});

/** Runs one read while the log changes, and checks the entries that the read returns. */
async function checkScenario({ seed, follows, options }: Scenario): Promise<void> {
  const cluster = new FakeCluster(3, seed);
  const random = seededRandom(seed);
  cluster.loss = 0.05;
  cluster.elect(1);
  for (let count = 0; count < INITIAL_RECORD_COUNT; count++) changeLog(cluster, random);
  const initialCommitIndex = cluster.log.commitIndex;
  let readCount = 0;
  let changes = 0;
  for (const node of cluster.nodes.values()) {
    node.script = ({ type }) => {
      // Vary the commit lag, because a node may know of fewer committed entries than the node that
      // responded before.
      node.commitLag = readCount < MAX_LOG_CHANGES ? Math.floor(random() * 8) : 0;
      if (type !== "read" || ++readCount > MAX_LOG_CHANGES) return undefined;
      cluster.time.after(4 * random(), () => {
        changeLog(cluster, random);
        changes += 1;
      });
      return undefined;
    };
  }
  const client = await connectClient(cluster);
  const stop = new AbortController();
  const received: string[] = [];
  const reading = (async () => {
    const readOptions = { ...options, timeoutMs: 60_000, signal: stop.signal };
    for await (const entry of follows ? client.follow(readOptions) : client.log(readOptions))
      received.push(`${entry.index} ${textOf(entry)}`);
  })();
  if (follows) {
    const end = (): string | undefined =>
      expectedEntries(cluster, options, Infinity, Infinity).at(-1);
    await cluster.time.run(20_000, () => changes === MAX_LOG_CHANGES && received.at(-1) === end());
    await cluster.time.run(10);
    stop.abort();
  }
  await cluster.time.settled(reading);
  await client.close();

  // The result must match the log as it was at some moment between the start and the end of the
  // read.
  const validResults: string[][] = [];
  const first = options.stale === true ? 0 : initialCommitIndex;
  for (let snapshotIndex = first; snapshotIndex <= cluster.log.commitIndex; snapshotIndex++)
    validResults.push(
      expectedEntries(cluster, options, snapshotIndex, follows ? Infinity : snapshotIndex),
    );
  const match = validResults.find((result) => result.join() === received.join());
  expect(received).toEqual(match ?? validResults.at(-1));
}

/**
 * Computes the entries that a read with the given options should return.
 *
 * @param snapshotIndex - The commit index from which the `last` option counts backward.
 * @param end - The highest index that the read can return.
 */
function expectedEntries(
  { log }: FakeCluster,
  { from = 1, to = Infinity, last = Infinity, all = false }: LogOptions,
  snapshotIndex: number,
  end: number,
): string[] {
  const entries = log.headers.flatMap((header) => {
    const isUser = header.kind === RECORD_KIND.client;
    if (!isUser && !all) return [];
    return Array.from({ length: header.count }, (_, offset) => ({
      index: header.firstIndex + offset,
      text: isUser ? `${header.firstIndex}+${offset}` : "",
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
function changeLog(cluster: FakeCluster, random: () => number): void {
  if (random() < 0.2) cluster.elect(1 + Math.floor(random() * 3));
  const firstIndex = cluster.log.lastIndex + 1;
  const count = 1 + Math.floor(random() * 3);
  cluster.commit(Array.from({ length: count }, (_, offset) => `${firstIndex}+${offset}`));
}

function textOf({ bytes }: LogEntry): string {
  return new TextDecoder().decode(bytes);
}
