/** Every reader, over many pages, against a log that grows and changes its leader between two of
 *  them: what it gives is held against the log itself. */

import { seededRandom } from "../../../src/base/random.ts";
import * as fc from "fast-check";
import { expect, it } from "vitest";
import type { LogEntry } from "../../../src/client/types.ts";
import type { LogOptions } from "../../../src/client/options.ts";
import { RECORD_KIND } from "../../../src/protocol/record.ts";
import { connect, FakeCluster } from "../../support/client/fake-cluster.ts";

/** Pages of the scripted nodes hold five records. */
const RECORDS_BEFORE = 24;
/** How often the log changes while it is read. */
const CHANGES_MAX = 12;

interface Reading {
  readonly seed: number;
  readonly follows: boolean;
  readonly options: LogOptions;
}

const index = fc.integer({ min: 1, max: 60 });
const readings: fc.Arbitrary<Reading> = fc.record({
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
  await fc.assert(fc.asyncProperty(readings, holds), { numRuns: 1_000 });
});

async function holds({ seed, follows, options }: Reading): Promise<void> {
  const cluster = new FakeCluster(3, seed);
  const chance = seededRandom(seed);
  cluster.loss = 0.05;
  cluster.elect(1);
  for (let count = 0; count < RECORDS_BEFORE; count++) change(cluster, chance);
  const before = cluster.host.commitIndex;
  let asked = 0;
  let changes = 0;
  for (const node of cluster.nodes.values()) {
    node.script = ({ type }) => {
      // A node may know less to be committed than the one that answered before.
      node.behind = asked < CHANGES_MAX ? Math.floor(chance() * 8) : 0;
      if (type !== "read" || ++asked > CHANGES_MAX) return undefined;
      cluster.time.after(4 * chance(), () => {
        change(cluster, chance);
        changes += 1;
      });
      return undefined;
    };
  }
  const client = await connect(cluster);
  const stop = new AbortController();
  const given: string[] = [];
  const reading = (async () => {
    const full = { ...options, timeoutMs: 60_000, signal: stop.signal };
    for await (const entry of follows ? client.follow(full) : client.log(full))
      given.push(`${entry.index} ${textOf(entry)}`);
  })();
  if (follows) {
    const end = (): string | undefined => shown(cluster, options, Infinity, Infinity).at(-1);
    await cluster.time.run(20_000, () => changes === CHANGES_MAX && given.at(-1) === end());
    await cluster.time.run(10);
    stop.abort();
  }
  await cluster.time.settled(reading);
  await client.close();

  // It stands for one moment between the call and its end.
  const moments: string[][] = [];
  const first = options.stale === true ? 0 : before;
  for (let moment = first; moment <= cluster.host.commitIndex; moment++)
    moments.push(shown(cluster, options, moment, follows ? Infinity : moment));
  const fitting = moments.find((moment) => moment.join() === given.join());
  expect(given).toEqual(fitting ?? moments.at(-1));
}

/** What the options mean: the last ones as of `moment`, and all others up to `end`. */
function shown(
  { host }: FakeCluster,
  { from = 1, to = Infinity, last = Infinity, all = false }: LogOptions,
  moment: number,
  end: number,
): string[] {
  const wanted = host.headers.flatMap((head) => {
    const isUser = head.kind === RECORD_KIND.user;
    if (!isUser && !all) return [];
    return Array.from({ length: head.count }, (_, at) => ({
      index: head.firstIndex + at,
      text: isUser ? `${head.firstIndex}+${at}` : "",
    }));
  });
  const first = from === "oldest" ? 1 : from;
  const asked = wanted.filter(({ index }) => index >= first && index <= Math.min(to, end));
  const before = asked.filter(({ index }) => index <= moment).length;
  return asked.slice(Math.max(0, before - last)).map(({ index, text }) => `${index} ${text}`);
}

/** Another client's entries commit, or another node leads. */
function change(cluster: FakeCluster, chance: () => number): void {
  if (chance() < 0.2) cluster.elect(1 + Math.floor(chance() * 3));
  const at = cluster.host.lastIndex + 1;
  const count = 1 + Math.floor(chance() * 3);
  cluster.commit(Array.from({ length: count }, (_, offset) => `${at}+${offset}`));
}

function textOf({ bytes }: LogEntry): string {
  return new TextDecoder().decode(bytes);
}
