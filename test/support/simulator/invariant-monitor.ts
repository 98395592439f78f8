/** Every invariant looking on while a cluster runs. */

import type { LogIndex } from "../../../src/base/types.ts";
import type { Replica } from "../../../src/node/replica/replica.ts";
import type { Core } from "../../../src/raft/core.ts";
import type { Cluster } from "./cluster.ts";
import { type Commit, CommittedLog, DurableDisks } from "./durable-state.ts";
import type { Machine } from "./host.ts";

/** Events of a machine between two looks at what costs more. */
const SAMPLE_EVERY = 256;

/** What was there after a machine's last event. */
interface Glance {
  events: number;
  seen: readonly unknown[];
}

export class Watch {
  readonly evidence: Evidence;
  readonly #checks: readonly { readonly name: string; readonly check: Check }[];
  readonly #onViolation: (name: string, sentence: string) => void;
  readonly #glances = new Map<Machine, Glance>();

  constructor(
    cluster: Cluster,
    invariants: readonly Invariant[],
    onViolation: (name: string, sentence: string) => void,
  ) {
    const disks = new DurableDisks(cluster.machines);
    this.evidence = { cluster, disks, committed: new CommittedLog(disks) };
    this.#checks = invariants.map(({ name, watch }) => ({ name, check: watch(this.evidence) }));
    this.#onViolation = onViolation;
  }

  /** After each event of a machine's process. Reading the log must not use up a fault that is
   *  meant for the process, nor meet a nasty place. */
  turned(machine: Machine): void {
    if (this.#checks.length === 0) return;
    const { cluster } = this.evidence;
    cluster.isWatched = true;
    machine.disk.spare(() => this.#look(machine));
    cluster.isWatched = false;
  }

  #look(machine: Machine): void {
    const member = machine.process?.replica ?? null;
    if (member === null) return;
    const glance = this.#glances.get(machine) ?? { events: 0, seen: [] };
    this.#glances.set(machine, glance);
    glance.events += 1;
    if (glance.events % SAMPLE_EVERY === 0) this.#ask((check) => check.sampled?.(machine, member));
    if (!this.#hasChanged(glance, member)) return;
    const commit = this.evidence.committed.look(machine, member);
    if (commit !== null) this.#ask((check) => check.committed?.(commit));
    this.#ask((check) => check.turned?.(machine, member));
  }

  /** A file of a machine, or its directory ("."), became durable. */
  synced(machine: Machine, path: string): void {
    if (this.#checks.length === 0) return;
    this.evidence.disks.synced(machine, path);
    this.#ask((check) => check.synced?.(machine, path));
  }

  ended(): void {
    this.#ask((check) => check.ended?.());
  }

  #ask(judge: (check: Check) => string | null | undefined): void {
    for (const { name, check } of this.#checks) {
      const sentence = judge(check) ?? null;
      if (sentence !== null) this.#onViolation(name, sentence);
    }
  }

  /** Whether anything has changed since the last event. */
  #hasChanged(glance: Glance, { core, log }: Replica): boolean {
    const { role, term, commitIndex, durableIndex } = core;
    const matched = role === "leader" ? sumOfMatched(core) : 0;
    const { lastIndex, lastChecksum: lastChain } = log;
    const now = [core, role, term, commitIndex, durableIndex, lastIndex, lastChain, matched];
    const isSame = now.every((value, at) => value === glance.seen[at]);
    glance.seen = now;
    return !isSame;
  }
}

/** What a leader counts as matched. */
function sumOfMatched(core: Core): number {
  let sum = 0;
  for (const { id } of core.configuration.members) sum += core.matchIndexOf(id) ?? 0;
  return sum;
}

// ---------------------------------------------------------------------------------------------
// What an invariant is, and what it is given.

/** What checks look at: disks, cores, and what was committed. */
export interface Evidence {
  readonly cluster: Cluster;
  readonly disks: DurableDisks;
  readonly committed: CommittedLog;
}

/** One invariant's memory of one run. Each answers with a sentence when it is broken, else null. */
export interface Check {
  /** After an event that changed a member's role, term, indexes or last chain. */
  readonly turned?: (machine: Machine, member: Replica) => string | null;
  /** A process knows more to be committed than before. Asked before `turned`. */
  readonly committed?: (commit: Commit) => string | null;
  /** A file of a machine, or its directory, became durable. */
  readonly synced?: (machine: Machine, path: string) => string | null;
  /** Now and then: for what costs more to look at. */
  readonly sampled?: (machine: Machine, member: Replica) => string | null;
  /** At the end of the run, everything healed. */
  readonly ended?: () => string | null;
}

export interface Invariant {
  readonly name: string;
  readonly watch: (evidence: Evidence) => Check;
}

/** Of an entry that a node counts on and cannot show. Null where damage that the node knows of
 *  hides something of its log, so that nothing can be compared; else that is a broken promise. */
export function hiddenText(
  { id }: Machine,
  { repair: { corruptRanges: damage }, baseIndex }: Replica["log"],
  index: LogIndex,
): string | null {
  if (damage.length > 0 || index <= baseIndex) return null;
  return `node ${id} counts on entry ${index}, cannot read it, and knows of no damage`;
}
