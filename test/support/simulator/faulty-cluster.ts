/** A cluster that can be troubled: its machines have disks that fail, and strangers share its
 *  network. */

import type { NodeId, Term } from "../../../src/base/types.ts";
import type { NodeEvent } from "../../../src/node/events.ts";
import { SimCluster, type ClusterObserver } from "../../../src/sim/cluster.ts";
import type { MachineOptions, ProcessExit } from "../../../src/sim/machine.ts";
import type { ClusterKey } from "../../../src/transport/key.ts";
import { FaultyMachine } from "./faulty-machine.ts";
import type { RunPlan } from "./plan.ts";

type Host = Pick<FaultyMachine, "host">;

/** It leads, and what it committed is of its own term. */
export function isEstablishedLeader({ node }: FaultyMachine): boolean {
  const core = node?.replica?.core;
  return core?.role === "leader" && core.termAt(core.commitIndex) === core.term;
}

/** What looks on while a cluster runs. */
interface FaultyClusterObserver extends ClusterObserver {
  onEvent?(machine: FaultyMachine, event: NodeEvent): void;
  onExit?(machine: FaultyMachine, end: ProcessExit): void;
  onStep?(machine: FaultyMachine): void;
  /** A file of a machine, or its directory ("."), became durable. */
  onSync?(machine: FaultyMachine, path: string): void;
}

export class FaultyCluster extends SimCluster {
  declare readonly plan: RunPlan;
  declare readonly machines: Map<NodeId, FaultyMachine>;
  readonly outsiders: FaultyMachine[] = [];
  /** Invariants are looking: whatever they ask a node for is answered at once. */
  isCheckingInvariants = false;
  /** What somebody without a key has achieved, as a sentence. */
  securityBreach: string | null = null;
  readonly #observer: FaultyClusterObserver;

  constructor(plan: RunPlan, observer: FaultyClusterObserver = {}) {
    super(plan, observer);
    this.#observer = observer;
  }

  /** The longest election timeout, in the world's ms: the unit in which faults and patience are
   *  measured. */
  get electionTimeoutMs(): number {
    return this.plan.timings.electionMaxMs;
  }

  /** Machines whose nodes hold themselves for the leader, the earliest term first. */
  leaders(): readonly FaultyMachine[] {
    const termOf = ({ node }: FaultyMachine): Term => node?.replica?.core.term ?? 0;
    return [...this.machines.values()]
      .filter(({ node }) => node?.replica?.core.role === "leader")
      .toSorted((a, b) => termOf(a) - termOf(b));
  }

  /** A line on each node, for people. */
  describe(): string {
    const nodes = [...this.machines.values()].map(({ id, running, node, lastExit }) => {
      const core = node?.replica?.core;
      const end = lastExit === null ? "" : ` ended: ${JSON.stringify(lastExit)}`;
      if (core === undefined) return `node ${id} ${running ? "is no member" : "is down"}${end}`;
      const { role, term, leader, commitIndex, lastIndex, votingDisabledReason } = core.status();
      const votingNote = votingDisabledReason === null ? "" : ` mute: ${votingDisabledReason}`;
      return `node ${id} ${role} term ${term} leader ${leader} commit ${commitIndex}/${lastIndex}${votingNote}`;
    });
    return nodes.join("; ");
  }

  others(machine: FaultyMachine): readonly FaultyMachine[] {
    return [...this.machines.values()].filter((other) => other !== machine);
  }

  /** Between these and those nothing comes through any more, or all does again. */
  partition(
    groupA: readonly Host[],
    others: readonly Host[],
    change: "cut" | "heal" = "cut",
  ): void {
    for (const { host: from } of groupA)
      for (const { host: other } of others) {
        this.network[change](from, other);
        this.network[change](other, from);
      }
  }

  /** A machine that is none of this cluster's, on the same network: of another cluster, or a second
   *  one with an id of this. Nothing of it is watched but that it does not end by a bug, and what
   *  `onStep` looks at. */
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
        onExit(from, end) {
          if (end.type === "bug") options.observer.onExit?.(from, end);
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
    // Fewer than half begin at 1 whatever the others do: these need a snapshot first.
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
    return machine;
  }
}
