/** Records simulated clusters, and formats the replay of a recording as a transcript. */

import type { RaftClient } from "../../../src/client/client.ts";
import { DEFAULT_TIMINGS } from "../../../src/node/types.ts";
import { demonstrate } from "../../../src/teaching/simulator/demonstration.ts";
import { HEALTHY_LINK } from "../../../src/teaching/simulator/network.ts";
import {
  isTraceEvent,
  Simulation,
  type SimulationEvent,
} from "../../../src/teaching/simulator/simulation.ts";
import type { Recording, TraceEvent } from "../../../src/formats/trace/events.ts";
import { buildReplay } from "../../../src/teaching/trace/replay.ts";
import { recordingOf } from "./sample-events.ts";

/** Records a cluster with crashes, partitions, and lost, duplicated and delayed messages. */
export async function recordFaultyRun(seed: number, nodes: number): Promise<Recording> {
  const events: TraceEvent[] = [];
  const faults = { loss: 0.05, duplicate: 0.05, reorder: 0.05, crashes: 2, partitions: 2 };
  await demonstrate(
    { seed, nodes, entries: 12, ...faults },
    { onEvent: collectInto(events), flush: async () => {}, isAborted: () => false },
  );
  return recordingOf(events);
}

/** The means by which a test administers a simulated cluster. */
export interface Administration {
  readonly simulation: Simulation;
  readonly client: RaftClient;
  /** Runs the cluster until `call` has completed, and then until it is quiet. */
  readonly finish: <T>(call: Promise<T>) => Promise<T>;
}

/** Records what `administer` does to three nodes that have elected a leader. */
export async function recordAdministration(
  administer: (administration: Administration) => Promise<void>,
): Promise<Recording> {
  const events: TraceEvent[] = [];
  const plan = { seed: 1, nodes: 3, timings: DEFAULT_TIMINGS, linkQuality: HEALTHY_LINK };
  const simulation = new Simulation(plan, collectInto(events));
  const { cluster } = simulation;
  const finish = async <T>(call: Promise<T>): Promise<T> => {
    let isDone = false;
    void call.catch(() => {}).then(() => (isDone = true));
    await cluster.run(cluster.nowMs + 60_000, () => isDone);
    await cluster.run(cluster.nowMs + 1_500);
    return call;
  };
  for (const machine of cluster.machines.values()) simulation.start(machine);
  // Without a key, a cluster accepts administration only from the machine of a member.
  const client = await finish(cluster.addClient({}, cluster.machines.get(1)!.host).connect());
  await administer({ simulation, client, finish });
  return recordingOf(events);
}

/** Formats a replay with one line for each period, and the sentence and arrows of each step. */
export function formatTranscript(recording: Recording): string {
  const { steps, periods } = buildReplay(recording);
  const lines = periods.flatMap(({ firstStep, stepCount, term, leader }) => [
    `=== term ${term}, ${leader === null ? "no leader" : `leader ${leader}`}`,
    ...steps.slice(firstStep, firstStep + stepCount).flatMap(({ landmark, sentence, scene }) => {
      const arrows = scene.arrows.map(
        ({ from, to, label, phase }) => `${from}${phase === "dropped" ? "x" : ">"}${to} ${label}`,
      );
      const line = `${landmark === null ? "" : `[${landmark}] `}${sentence}`;
      return arrows.length === 0 ? [line] : [line, `    ${arrows.join(", ")}`];
    }),
  ]);
  return `${lines.join("\n")}\n`;
}

function collectInto(events: TraceEvent[]): (event: SimulationEvent) => void {
  return (event) => void (isTraceEvent(event) && events.push(event));
}
