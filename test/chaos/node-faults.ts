/** Kills, shuts down and pauses the nodes of a cluster. Every fault ends with all nodes started. */
import { pick } from "../../src/teaching/simulator/random-streams.ts";
import { lastReportedLeader } from "../support/e2e/process-fixture.ts";
import { sleep } from "../support/e2e/wait.ts";
import type { RoundContext } from "./round.ts";

/** The maximum time for which a node is paused. */
const MAX_PAUSE_MS = 1_200;
/** The maximum time before a stopped node is started again. */
export const MAX_DOWNTIME_MS = 400;

/** The nodes that a fault affects, and the source of its random choices. */
export type FaultContext = Pick<RoundContext, "nodes" | "random">;

type Fault = (context: FaultContext) => Promise<void>;

/** The faults to choose from. A fault is listed several times to make it more frequent. */
export const NODE_FAULTS: readonly Fault[] = [
  ...Array<Fault>(6).fill((context) => crash(context, [pickVictim(context)])),
  ...Array<Fault>(5).fill((context) => pause(context, [pickVictim(context)])),
  ...Array<Fault>(2).fill((context) => crash(context, [pickVictim(context)], "stop")),
  ...Array<Fault>(2).fill(crashWhilePaused),
  (context) => crash(context, context.nodes.ids),
  (context) => pause(context, context.nodes.ids),
  (context) => crash(context, context.nodes.idsExcept(pickVictim(context))),
];

/** Picks the leader with a probability of 50%, and otherwise a random node. */
export function pickVictim({ nodes, random }: FaultContext): number {
  const leader = lastReportedLeader([nodes]);
  return leader !== null && random() < 0.5 ? leader.id : pick(random, nodes.ids);
}

/** Sends SIGKILL or SIGTERM to the given nodes simultaneously, and restarts them one by one. */
async function crash(
  { nodes, random }: FaultContext,
  ids: readonly number[],
  method: "kill" | "stop" = "kill",
): Promise<void> {
  await Promise.all(ids.map((id) => nodes.node(id)[method]()));
  for (const id of ids) {
    await sleep(random() * MAX_DOWNTIME_MS);
    nodes.restart(id);
  }
}

/** Pauses the given nodes with SIGSTOP, and resumes them after a random time. */
async function pause({ nodes, random }: FaultContext, ids: readonly number[]): Promise<void> {
  for (const id of ids) await nodes.node(id).pause();
  await sleep(50 + random() * MAX_PAUSE_MS);
  for (const id of ids) nodes.node(id).resume();
}

/** Pauses one node while another node is killed and restarted. */
async function crashWhilePaused(context: FaultContext): Promise<void> {
  const { nodes, random } = context;
  const paused = pickVictim(context);
  await nodes.node(paused).pause();
  await sleep(random() * MAX_DOWNTIME_MS);
  await crash(context, [pick(random, nodes.idsExcept(paused))]);
  await sleep(random() * MAX_PAUSE_MS);
  nodes.node(paused).resume();
}
