/** One run: a cluster under its plan, watched by every invariant, used by clients, troubled until
 *  the faults end, healed, and judged. */

import type { NodeEvent } from "../../../src/node/events.ts";
import { CONTRADICTION_REASON } from "../../../src/storage/log/state-replay.ts";
import { runDisasterRecovery } from "./disaster-recovery.ts";
import { FaultyCluster } from "./faulty-cluster.ts";
import type { FaultyMachine } from "./faulty-machine.ts";
import { checkClientHistory } from "./final-check.ts";
import { InvariantMonitor } from "./invariant-monitor.ts";
import { INVARIANTS } from "./invariants/index.ts";
import { LivenessChecker, type QuorumLiveness } from "./liveness.ts";
import { LockWorkload } from "./lock-workload.ts";
import { faultBudgetOf } from "./nemesis/fault-budget.ts";
import { startNemeses } from "./nemesis/index.ts";
import type { RunPlan } from "./plan.ts";
import { Workload } from "./workload.ts";

export interface RunOutcome {
  readonly seed: number;
  /** What broke, as sentences; empty: nothing. */
  readonly violations: readonly string[];
  /** Equal for equal runs. */
  readonly fingerprint: string;
  readonly events: number;
  /** How much time of the world passed, ms. */
  readonly simulatedMs: number;
  /** What nemeses did, by kind. */
  readonly majorFaults: ReadonlyMap<string, number>;
  /** What befell single datagrams, syncs, calls and programs, by kind. */
  readonly minorFaults: ReadonlyMap<string, number>;
  /** Entries acknowledged. */
  readonly acknowledged: number;
  /** Commands under a lock, and jobs. */
  readonly tasksStarted: number;
  /** Sends and reads of all clients. */
  readonly operations: number;
  /** Of a random quorum, healed while the rest was not; null: nothing that was left could go on. */
  readonly liveness: QuorumLiveness | null;
}

export interface RunObserver {
  readonly onEvent?: (machine: FaultyMachine, event: NodeEvent, nowMs: number) => void;
  readonly onLog?: (message: string, nowMs: number) => void;
}

/** Runs a plan to its end or to the first violation. */
export async function simulate(plan: RunPlan, observer: RunObserver = {}): Promise<RunOutcome> {
  const violations: string[] = [];
  const hasViolation = (): boolean => violations.length > 0;
  const cluster: FaultyCluster = new FaultyCluster(plan, {
    onEvent: (machine, event) => observer.onEvent?.(machine, event, cluster.nowMs),
    onExit: (machine, exit) => {
      const text = "text" in exit ? exit.text : "";
      if (exit.type === "bug" || text.includes(CONTRADICTION_REASON))
        violations.push(`node ${machine.id} ended by a bug: ${text}`);
      cluster.scheduler.at(cluster.nowMs + cluster.electionTimeoutMs, () => {
        if (!livenessChecker.keptDown.has(machine)) machine.start();
      });
    },
    onStep: (machine) => monitor.handleStep(machine),
    onSync: (machine, path) => monitor.handleSync(machine, path),
    onLog: (message) => observer.onLog?.(message, cluster.nowMs),
  });
  const monitor = new InvariantMonitor(cluster, INVARIANTS, (name, message) => {
    violations.push(`${name} at ${cluster.nowMs.toFixed(3)} ms: ${message}`);
  });
  const workload = new Workload(cluster, plan.faultPhaseMs);
  const lockWorkload = new LockWorkload(cluster, plan.faultPhaseMs, workload.operations);
  lockWorkload.start();
  const livenessChecker = new LivenessChecker(monitor.observations, workload, hasViolation);
  for (const machine of cluster.machines.values()) machine.start();
  workload.start();
  startNemeses(cluster, plan.faultPhaseMs);
  await cluster.run(plan.faultPhaseMs, hasViolation);
  const livenessReport = hasViolation() ? null : await livenessChecker.healAndCheck();
  violations.push(...(livenessReport?.violations ?? []));
  if (!hasViolation()) monitor.handleRunEnd();
  if (!hasViolation()) {
    violations.push(
      ...checkClientHistory(workload, monitor.observations),
      ...lockWorkload.check(monitor.observations),
    );
  }
  // Whoever is not back yet is still being let in, by people who would take the new cluster for the
  // old one.
  const areAllRestored = faultBudgetOf(cluster).impaired.size === 0;
  if (!hasViolation() && plan.disasterRecovery && areAllRestored)
    await runDisasterRecovery(cluster, violations);
  cluster.shutDown();
  return {
    seed: plan.seed,
    violations,
    fingerprint: cluster.fingerprint.toHex(),
    events: cluster.scheduler.eventCount,
    simulatedMs: cluster.nowMs,
    majorFaults: cluster.majorFaults,
    minorFaults: cluster.minorFaults,
    acknowledged: workload.acknowledged,
    tasksStarted: lockWorkload.tasksStarted,
    operations: workload.operations.length + workload.staleReads.length,
    liveness: livenessReport?.liveness ?? null,
  };
}
