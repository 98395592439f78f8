/** Extends the simulated cluster with faulty disks and with machines that are not part of it. */

import type { NodeId, Term } from "../../../src/base/types.ts";
import type { NodeEvent } from "../../../src/node/events.ts";
import { SimCluster, type ClusterObserver } from "../../../src/teaching/simulator/cluster.ts";
import type { MachineOptions, ProcessExit } from "../../../src/teaching/simulator/machine.ts";
import { expectStoreService } from "../../../src/teaching/test-cluster/store-service.ts";
import type { ClusterKey } from "../../../src/network/transport/key.ts";
import { STORED_COMMIT_FILE } from "../../../src/storage/directory/files.ts";
import { FaultyMachine } from "./faulty-machine.ts";
import type { RunPlan } from "./plan.ts";

type Host = Pick<FaultyMachine, "host">;

/**
 * Returns whether the machine's node is a leader that has committed an entry in its current term.
 */
export function isEstablishedLeader({ node }: FaultyMachine): boolean {
  const core = node?.replica?.core;
  return core?.role === "leader" && core.termAt(core.commitIndex) === core.term;
}

/** Optional callbacks that report what happens in a `FaultyCluster`. */
interface FaultyClusterObserver extends ClusterObserver {
  onEvent?(machine: FaultyMachine, event: NodeEvent): void;
  onExit?(machine: FaultyMachine, exit: ProcessExit): void;
  onStep?(machine: FaultyMachine): void;
  /** Called after a sync has made a file on `machine` durable. The path "." means the directory. */
  onSync?(machine: FaultyMachine, path: string): void;
}

/**
 * A simulated cluster of `FaultyMachine`s, with helpers for injecting faults and finding leaders.
 */
export class FaultyCluster extends SimCluster {
  declare readonly plan: RunPlan;
  declare readonly machines: Map<NodeId, FaultyMachine>;
  /** The machines that share the network but are not part of this cluster. */
  readonly outsiders: FaultyMachine[] = [];
  /**
   * True while invariants are being checked. Buggify sites are then disabled, so that they do not
   * delay the checks' reads.
   */
  isCheckingInvariants = false;
  /**
   * A description of the first successful attack by a host without the key, or null if there was
   * none.
   */
  securityBreach: string | null = null;
  readonly #observer: FaultyClusterObserver;

  /**
   * @param hasKey - Whether the cluster has a secret key. The store's servers run on machines of
   *   their own, where only a key gives them permission.
   */
  constructor(plan: RunPlan, observer: FaultyClusterObserver = {}, hasKey = plan.store) {
    super(plan, observer, hasKey);
    this.#observer = observer;
  }

  /**
   * The maximum election timeout. The simulator measures fault durations and deadlines in this
   * unit.
   */
  get electionTimeoutMs(): number {
    return this.plan.timings.electionMaxMs;
  }

  /** The maximum election timeout of the running node that has lengthened it the most. */
  get adaptedTimeoutMs(): number {
    const timeouts = [...this.machines.values()].map(
      ({ node }) => node?.replica?.core.timings.electionMaxMs ?? 0,
    );
    return Math.max(this.electionTimeoutMs, ...timeouts);
  }

  /**
   * Returns the machines whose nodes believe that they are the leader, in ascending order of term.
   */
  leaders(): readonly FaultyMachine[] {
    const termOf = ({ node }: FaultyMachine): Term => node?.replica?.core.term ?? 0;
    return [...this.machines.values()]
      .filter(({ node }) => node?.replica?.core.role === "leader")
      .toSorted((a, b) => termOf(a) - termOf(b));
  }

  /** Returns the role, term and indexes of every node as text, for failure messages. */
  describe(): string {
    const nodes = [...this.machines.values()].map(({ id, running, node, lastExit }) => {
      const core = node?.replica?.core;
      const exit = lastExit === null ? "" : ` exited: ${JSON.stringify(lastExit)}`;
      if (core === undefined) return `node ${id} ${running ? "is not a member" : "is down"}${exit}`;
      const { role, term, leader, commitIndex, lastIndex, votingDisabledReason } = core.status();
      const votingNote =
        votingDisabledReason === null ? "" : ` voting disabled: ${votingDisabledReason}`;
      return `node ${id} ${role} term ${term} leader ${leader} commit ${commitIndex}/${lastIndex}${votingNote}`;
    });
    return nodes.join("; ");
  }

  /** Returns all machines of the cluster except `machine`. */
  others(machine: FaultyMachine): readonly FaultyMachine[] {
    return [...this.machines.values()].filter((other) => other !== machine);
  }

  /**
   * Cuts all links between two groups of hosts in both directions, or restores them if `change` is
   * "heal".
   */
  partition(
    groupA: readonly Host[],
    groupB: readonly Host[],
    change: "cut" | "heal" = "cut",
  ): void {
    for (const { host: from } of groupA)
      for (const { host: to } of groupB) {
        this.network[change](from, to);
        this.network[change](to, from);
      }
  }

  /**
   * Adds a machine that shares the network but is not part of this cluster. It can belong to
   * another cluster or duplicate a node ID of this one.
   *
   * The invariants do not check this machine. Only an exit because of a bug is reported.
   *
   * @param onStep - Called after every event of the new machine's process.
   */
  addOutsider(
    id: NodeId,
    host: string,
    key: ClusterKey,
    onStep: (machine: FaultyMachine) => void = () => {},
  ): FaultyMachine {
    const options = this.machineOptions(id, host, key);
    const outsider = this.createMachine({
      ...options,
      observer: {
        onExit(machine, exit) {
          if (exit.type === "bug") options.observer.onExit?.(machine, exit);
        },
        onStep,
      },
    });
    this.outsiders.push(outsider);
    return outsider;
  }

  override shutDown(): void {
    for (const outsider of this.outsiders) outsider.kill();
    super.shutDown();
  }

  protected override createMachine(options: MachineOptions): FaultyMachine {
    const { plan } = this;
    const { id } = options.node;
    // A minority of the nodes start their log at index 1, even if the logs of the others start
    // later. Those nodes then need a snapshot before they can receive entries.
    const limits = id * 2 > plan.nodes + 1 ? { ...plan.limits, firstIndex: 1 } : plan.limits;
    const machine: FaultyMachine = new FaultyMachine(
      { ...options, limits },
      {
        onSync: (path) => {
          if (this.machines.get(id) === machine) this.#observer.onSync?.(machine, path);
        },
        onSlowSync: () => this.recordFault("slow sync"),
      },
    );
    machine.diskQuality = plan.disk;
    if (plan.forbidsCommitFile === true) machine.forbiddenFile = STORED_COMMIT_FILE;
    if (plan.store || plan.locks) expectStoreService(machine);
    return machine;
  }
}
