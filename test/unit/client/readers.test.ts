/** Every reader, over many pages, against a log that grows and changes its leader between two of
 *  them: what it gives is held against the log itself. */

import { seededRandom } from "../../../src/base/random.ts";
import * as fc from "fast-check";
import { expect, it } from "vitest";
import type { LogEntry } from "../../../src/client/types.ts";
import type { LogOptions } from "../../../src/client/options.ts";
import { RECORD_KIND } from "../../../src/protocol/record.ts";
import { FakeCluster } from "../../support/client/fake-cluster.ts";
import { connectClient } from "../../support/client/connect-client.ts";

/** Pages of the scripted nodes hold five records. */
const INITIAL_RECORD_COUNT = 24;
/** How often the log changes while it is read. */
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

it("gives what is asked for of the log, once and in order", { timeout: 120_000 }, async () => {
  await fc.assert(fc.asyncProperty(scenarios, checkScenario), { numRuns: 1_000 });
});

async function checkScenario({ seed, follows, options }: Scenario): Promise<void> {
  const cluster = new FakeCluster(3, seed);
  const random = seededRandom(seed);
  cluster.loss = 0.05;
  cluster.elect(1);
  for (let count = 0; count < INITIAL_RECORD_COUNT; count++) changeLog(cluster, random);
  const before = cluster.log.commitIndex;
  let asked = 0;
  let changes = 0;
  for (const node of cluster.nodes.values()) {
    node.script = ({ type }) => {
      // A node may know less to be committed than the one that answered before.
      node.commitLag = asked < MAX_LOG_CHANGES ? Math.floor(random() * 8) : 0;
      if (type !== "read" || ++asked > MAX_LOG_CHANGES) return undefined;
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

  // It stands for one moment between the call and its end.
  const validResults: string[][] = [];
  const first = options.stale === true ? 0 : before;
  for (let snapshotIndex = first; snapshotIndex <= cluster.log.commitIndex; snapshotIndex++)
    validResults.push(
      expectedEntries(cluster, options, snapshotIndex, follows ? Infinity : snapshotIndex),
    );
  const match = validResults.find((moment) => moment.join() === received.join());
  expect(received).toEqual(match ?? validResults.at(-1));
}

/** What the options mean: the last ones as of `moment`, and all others up to `end`. */
function expectedEntries(
  { log: host }: FakeCluster,
  { from = 1, to = Infinity, last = Infinity, all = false }: LogOptions,
  snapshotIndex: number,
  end: number,
): string[] {
  const entries = host.headers.flatMap((header) => {
    const isUser = header.kind === RECORD_KIND.user;
    if (!isUser && !all) return [];
    return Array.from({ length: header.count }, (_, at) => ({
      index: header.firstIndex + at,
      text: isUser ? `${header.firstIndex}+${at}` : "",
    }));
  });
  const first = from === "oldest" ? 1 : from;
  const asked = entries.filter(({ index }) => index >= first && index <= Math.min(to, end));
  const before = asked.filter(({ index }) => index <= snapshotIndex).length;
  return asked.slice(Math.max(0, before - last)).map(({ index, text }) => `${index} ${text}`);
}

/** Another client's entries commit, or another node leads. */
function changeLog(cluster: FakeCluster, random: () => number): void {
  if (random() < 0.2) cluster.elect(1 + Math.floor(random() * 3));
  const at = cluster.log.lastIndex + 1;
  const count = 1 + Math.floor(random() * 3);
  cluster.commit(Array.from({ length: count }, (_, offset) => `${at}+${offset}`));
}

function textOf({ bytes }: LogEntry): string {
  return new TextDecoder().decode(bytes);
}
