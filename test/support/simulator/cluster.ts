/** A cluster that can be troubled: its machines have disks that fail, and strangers share its
 *  network. */

import type { NodeId, Term } from "../../../src/base/types.ts";
import type { NodeEvent } from "../../../src/node/events.ts";
import { Cluster as CalmCluster, type ClusterWatcher } from "../../../src/sim/cluster.ts";
import type { MachineOptions, ProcessEnd } from "../../../src/sim/machine.ts";
import type { ClusterKey } from "../../../src/transport/key.ts";
import { Machine } from "./host.ts";
import type { Plan } from "./plan.ts";

export type { SimClient } from "../../../src/sim/cluster.ts";

type Host = Pick<Machine, "host">;

/** It leads, and what it committed is of its own term. */
export function leads({ process }: Machine): boolean {
  const core = process?.replica?.core;
  return core?.role === "leader" && core.termAt(core.commitIndex) === core.term;
}

/** What looks on while a cluster runs. */
interface Watcher extends ClusterWatcher {
  onEvent?(machine: Machine, event: NodeEvent): void;
  onEnd?(machine: Machine, end: ProcessEnd): void;
  onTurn?(machine: Machine): void;
  /** A file of a machine, or its directory ("."), became durable. */
  onSync?(machine: Machine, path: string): void;
}

export class Cluster extends CalmCluster {
  declare readonly plan: Plan;
  declare readonly machines: Map<NodeId, Machine>;
  readonly strangers: Machine[] = [];
  /** Invariants are looking: whatever they ask a node for is answered at once. */
  isWatched = false;
  /** What somebody without a key has achieved, as a sentence. */
  breach: string | null = null;
  readonly #watcher: Watcher;

  constructor(plan: Plan, watcher: Watcher = {}) {
    super(plan, watcher);
    this.#watcher = watcher;
  }

  /** The longest election timeout, in the world's ms: the unit in which faults and patience are
   *  measured. */
  get electionMs(): number {
    return this.plan.timings.electionMaxMs;
  }

  /** Machines whose nodes hold themselves for the leader, the earliest term first. */
  leaders(): readonly Machine[] {
    const termOf = ({ process }: Machine): Term => process?.replica?.core.term ?? 0;
    return [...this.machines.values()]
      .filter(({ process }) => process?.replica?.core.role === "leader")
      .toSorted((a, b) => termOf(a) - termOf(b));
  }

  /** A line on each node, for people. */
  describe(): string {
    const nodes = [...this.machines.values()].map(({ id, running, process, ended }) => {
      const core = process?.replica?.core;
      const end = ended === null ? "" : ` ended: ${JSON.stringify(ended)}`;
      if (core === undefined) return `node ${id} ${running ? "is no member" : "is down"}${end}`;
      const {
        role,
        term,
        leader,
        commitIndex,
        lastIndex,
        votingDisabledReason: mute,
      } = core.status();
      const says = mute === null ? "" : ` mute: ${mute}`;
      return `node ${id} ${role} term ${term} leader ${leader} commit ${commitIndex}/${lastIndex}${says}`;
    });
    return nodes.join("; ");
  }

  others(machine: Machine): readonly Machine[] {
    return [...this.machines.values()].filter((other) => other !== machine);
  }

  /** Between these and those nothing comes through any more, or all does again. */
  part(some: readonly Host[], others: readonly Host[], change: "cut" | "mend" = "cut"): void {
    for (const { host: one } of some)
      for (const { host: other } of others) {
        this.network[change](one, other);
        this.network[change](other, one);
      }
  }

  /** A machine that is none of this cluster's, on the same network: of another cluster, or a second
   *  one with an id of this. Nothing of it is watched but that it does not end by a bug, and what
   *  `onTurn` looks at. */
  addStranger(
    id: NodeId,
    host: string,
    key: ClusterKey,
    onTurn: (machine: Machine) => void = () => {},
  ): Machine {
    const options = this.machineOptions(id, host, key);
    const stranger = this.makeMachine({
      ...options,
      watcher: {
        onEnd(from, end) {
          if (end.type === "bug") options.watcher.onEnd?.(from, end);
        },
        onTurn,
      },
    });
    this.strangers.push(stranger);
    return stranger;
  }

  override end(): void {
    for (const stranger of this.strangers) stranger.kill();
    super.end();
  }

  protected override makeMachine(options: MachineOptions): Machine {
    const { plan } = this;
    const { id } = options.node;
    // Fewer than half begin at 1 whatever the others do: these need a snapshot first.
    const limits = id * 2 > plan.nodes + 1 ? { ...plan.limits, firstIndex: 1 } : plan.limits;
    const machine: Machine = new Machine(
      { ...options, limits },
      {
        onSync: (path) => {
          if (this.machines.get(id) === machine) this.#watcher.onSync?.(machine, path);
        },
        onSlow: () => this.count("slow sync"),
      },
    );
    machine.diskQuality = plan.disk;
    return machine;
  }
}
