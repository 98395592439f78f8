/** One run: a cluster under its plan, watched by every invariant, used by clients, troubled until
 *  the faults end, healed, and judged. */

import type { NodeEvent } from "../../../src/node/events.ts";
import { CONTRADICTION_REASON } from "../../../src/storage/log/state-replay.ts";
import { Cluster } from "./cluster.ts";
import { Healer, type Liveness } from "./liveness.ts";
import { INVARIANTS } from "./invariants/index.ts";
import { LockUsers } from "./lock-workload.ts";
import type { Machine } from "./host.ts";
import { budgetOf } from "./nemesis/budget.ts";
import { unleash } from "./nemesis/index.ts";
import type { Plan } from "./plan.ts";
import { judge } from "./final-check.ts";
import { Watch } from "./invariant-monitor.ts";
import { Workload } from "./workload.ts";
import { worstDay } from "./disaster-recovery.ts";

export interface RunOutcome {
  readonly seed: number;
  /** What broke, as sentences; empty: nothing. */
  readonly violations: readonly string[];
  /** Equal for equal runs. */
  readonly fingerprint: string;
  readonly events: number;
  /** How much time of the world passed, ms. */
  readonly worldMs: number;
  /** What nemeses did, by kind. */
  readonly strikes: ReadonlyMap<string, number>;
  /** What befell single datagrams, syncs, calls and programs, by kind. */
  readonly faults: ReadonlyMap<string, number>;
  /** Entries acknowledged. */
  readonly acknowledged: number;
  /** Commands under a lock, and jobs. */
  readonly begun: number;
  /** Sends and reads of all clients. */
  readonly operations: number;
  /** Of a random quorum, healed while the rest was not; null: nothing that was left could go on. */
  readonly liveness: Liveness | null;
}

export interface RunWatcher {
  readonly onEvent?: (machine: Machine, event: NodeEvent, nowMs: number) => void;
  readonly onFault?: (sentence: string, nowMs: number) => void;
}

/** Runs a plan to its end or to the first violation. */
export async function simulate(plan: Plan, watcher: RunWatcher = {}): Promise<RunOutcome> {
  const violations: string[] = [];
  const isBroken = (): boolean => violations.length > 0;
  const cluster: Cluster = new Cluster(plan, {
    onEvent: (machine, event) => watcher.onEvent?.(machine, event, cluster.nowMs),
    onEnd: (machine, end) => {
      const text = "text" in end ? end.text : "";
      if (end.type === "bug" || text.includes(CONTRADICTION_REASON))
        violations.push(`node ${machine.id} ended by a bug: ${text}`);
      cluster.schedule.at(cluster.nowMs + cluster.electionMs, () => {
        if (!healer.heldDown.has(machine)) machine.start();
      });
    },
    onTurn: (machine) => watch.turned(machine),
    onSync: (machine, path) => watch.synced(machine, path),
    onFault: (sentence) => watcher.onFault?.(sentence, cluster.nowMs),
  });
  const watch = new Watch(cluster, INVARIANTS, (name, sentence) => {
    violations.push(`${name} at ${cluster.nowMs.toFixed(3)} ms: ${sentence}`);
  });
  const workload = new Workload(cluster, plan.faultsMs);
  const lockUsers = new LockUsers(cluster, plan.faultsMs, workload.operations);
  lockUsers.start();
  const healer = new Healer(watch.evidence, workload, isBroken);
  for (const machine of cluster.machines.values()) machine.start();
  workload.start();
  unleash(cluster, plan.faultsMs);
  await cluster.run(plan.faultsMs, isBroken);
  const healed = isBroken() ? null : await healer.heal();
  violations.push(...(healed?.problems ?? []));
  if (!isBroken()) watch.ended();
  if (!isBroken()) {
    violations.push(...judge(workload, watch.evidence), ...lockUsers.judge(watch.evidence));
  }
  // Whoever is not back yet is still being let in, by people who would take the new cluster for the
  // old one.
  const areAllBack = budgetOf(cluster).spoiled.size === 0;
  if (!isBroken() && plan.worstDay && areAllBack) await worstDay(cluster, violations);
  cluster.end();
  return {
    seed: plan.seed,
    violations,
    fingerprint: cluster.fingerprint.text(),
    events: cluster.schedule.ran,
    worldMs: cluster.nowMs,
    strikes: cluster.strikes,
    faults: cluster.faults,
    acknowledged: workload.acknowledged,
    begun: lockUsers.begun,
    operations: workload.operations.length + workload.staleReads.length,
    liveness: healed?.liveness ?? null,
  };
}
