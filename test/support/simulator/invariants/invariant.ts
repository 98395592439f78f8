/** TODO */

import type { LogIndex } from "../../../../src/base/types.ts";
import type { Replica } from "../../../../src/node/replica/replica.ts";
import { type CommitAdvance, CommittedLog } from "../committed-log.ts";
import { DurableDisks } from "../durable-disks.ts";
import type { FaultyCluster } from "../faulty-cluster.ts";
import type { FaultyMachine } from "../faulty-machine.ts";

export interface Invariant {
  readonly name: string;
  readonly createCheck: (observations: Observations) => InvariantCheck;
}

/** One invariant's memory of one run. Each answers with a sentence when it is broken, else null. */
export interface InvariantCheck {
  /** After an event that changed a member's role, term, indexes or last chain. */
  readonly onStateChange?: (machine: FaultyMachine, replica: Replica) => string | null;
  /** A process knows more to be committed than before. Asked before `onStateChange`. */
  readonly onCommit?: (commit: CommitAdvance) => string | null;
  /** A file of a machine, or its directory, became durable. */
  readonly onSync?: (machine: FaultyMachine, path: string) => string | null;
  /** Now and then: for what costs more to look at. */
  readonly onSample?: (machine: FaultyMachine, replica: Replica) => string | null;
  /** At the end of the run, everything healed. */
  readonly onRunEnd?: () => string | null;
}

/** What checks look at: disks, cores, and what was committed. */
export interface Observations {
  readonly cluster: FaultyCluster;
  readonly disks: DurableDisks;
  readonly committed: CommittedLog;
}

/** Of an entry that a node counts on and cannot show. Null where damage that the node knows of
 *  hides something of its log, so that nothing can be compared; else that is a broken promise. */
export function checkUnreadableEntry(
  { id }: FaultyMachine,
  { repair: { corruptRanges }, baseIndex }: Replica["log"],
  index: LogIndex,
): string | null {
  if (corruptRanges.length > 0 || index <= baseIndex) return null;
  return `node ${id} counts on entry ${index}, cannot read it, and knows of no damage`;
}
