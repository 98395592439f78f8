/**
 * The `linearizable` campaign: records client operations while real nodes are killed, shut down,
 * paused and restarted at random. Two independent checkers then verify the history.
 */
import { pick } from "../../../src/sim/random-streams.ts";
import { lastReportedLeader } from "../../support/e2e/process-fixture.ts";
import { sleep } from "../../support/e2e/wait.ts";
import { campaign } from "../cluster-campaign.ts";
import { grouped } from "../campaign.ts";
import type { Troubled } from "../round.ts";

/** The maximum time for which a node is paused. */
const PAUSE_MS_MAX = 1_200;
const AWAY_MS_MAX = 400;
/** The maximum number of operations that the campaign waits for between two faults. */
const PEACE_OPERATIONS_MAX = 1_000;
const PEACE_MS_MAX = 3_000;
/**
 * The probability that the next fault follows after a short delay, without waiting for operations.
 */
const NO_PEACE = 0.2;

/** The campaign that checks linearizability under faults. */
export const measure = campaign({
  name: "linearizable",
  title: "Linearizability under faults",
  description:
    "Records the appends and reads of concurrent clients while real nodes are killed, shut down, paused and restarted: one at a time, in pairs, and all at once. Two independent checkers then verify the recorded history.",
  unit: "operations",
  targets: { ci: 20_000, hour: 1_000_000 },
  demand: "Every history is linearizable, and no append takes effect more than once.",
  minutes: 5.5,
  lanes: [3, 10_000],
  perRound: 40_000,
  load: { clients: 3, sendersPerClient: 24, readersPerClient: 4, restMsMax: 4 },
  tally: () => ({ faults: 0 }),
  text: ({ broken, done, reads, entries, unknown }, { faults }) =>
    `${broken} violations in ${done} operations, with ${grouped(faults)} injected faults. ` +
    `There were ${reads} reads, ${entries} acknowledged entries, and ${unknown} operations with an unknown outcome.`,
  async trouble(troubled, tally) {
    const { recorder, random } = troubled;
    let counted = 0;
    return async () => {
      await peace(troubled);
      await pick(random, FAULTS)(troubled);
      tally.faults++;
      const before = counted;
      counted = recorder.operations;
      return counted - before;
    };
  },
});

async function peace({ recorder, random }: Troubled): Promise<void> {
  const untilMs = performance.now() + PEACE_MS_MAX;
  const enough = recorder.operations + random() * PEACE_OPERATIONS_MAX;
  if (random() < NO_PEACE) return sleep(random() * AWAY_MS_MAX);
  while (recorder.operations < enough && performance.now() < untilMs) await sleep(10);
}

type Fault = (troubled: Troubled) => Promise<void>;

/** The faults to choose from. A fault is listed several times to make it more frequent. */
const FAULTS: readonly Fault[] = [
  ...Array<Fault>(6).fill((troubled) => crash(troubled, [victim(troubled)])),
  ...Array<Fault>(5).fill((troubled) => freeze(troubled, [victim(troubled)])),
  ...Array<Fault>(2).fill((troubled) => crash(troubled, [victim(troubled)], "stop")),
  ...Array<Fault>(2).fill(crashAndFreeze),
  (troubled) => crash(troubled, troubled.nodes.ids),
  (troubled) => freeze(troubled, troubled.nodes.ids),
  (troubled) => crash(troubled, troubled.nodes.idsExcept(victim(troubled))),
];

/** Picks the leader with a probability of 50%, and otherwise a random node. */
function victim({ nodes, random }: Troubled): number {
  const leader = lastReportedLeader([nodes]);
  return leader !== null && random() < 0.5 ? leader.id : pick(random, nodes.ids);
}

/** Sends SIGKILL or SIGTERM to the given nodes simultaneously, and restarts them one by one. */
async function crash(
  { nodes, random }: Troubled,
  ids: readonly number[],
  how: "kill" | "stop" = "kill",
): Promise<void> {
  await Promise.all(ids.map((id) => nodes.node(id)[how]()));
  for (const id of ids) {
    await sleep(random() * AWAY_MS_MAX);
    nodes.restart(id);
  }
}

/** Pauses the given nodes with SIGSTOP, and resumes them after a random time. */
async function freeze({ nodes, random }: Troubled, ids: readonly number[]): Promise<void> {
  for (const id of ids) await nodes.node(id).pause();
  await sleep(50 + random() * PAUSE_MS_MAX);
  for (const id of ids) nodes.node(id).resume();
}

/** Pauses one node while another node is killed and restarted. */
async function crashAndFreeze(troubled: Troubled): Promise<void> {
  const { nodes, random } = troubled;
  const frozen = victim(troubled);
  await nodes.node(frozen).pause();
  await sleep(random() * AWAY_MS_MAX);
  await crash(troubled, [pick(random, nodes.idsExcept(frozen))]);
  await sleep(random() * PAUSE_MS_MAX);
  nodes.node(frozen).resume();
}
