/** Detects members whose committed entries differ. */

import type { LogIndex, NodeId } from "../../base/types.ts";
import type { Frame } from "../../protocol/frames.ts";
import type { Core } from "../../raft/core.ts";
import type { LogStore } from "../../storage/log/store.ts";
import { assertTermHeld } from "./term-check.ts";

/** Two members compare (index, term, chain) where both know the index committed. A difference is
 *  divergence: one of the two disks, or a bug, has changed what was agreed on. It is shown and
 *  nothing is truncated. */
export class DivergenceCheck {
  readonly #core: Core;
  readonly #log: LogStore;
  /** What followers said they know committed, this leadership or an earlier one: committed stays
   *  committed. */
  readonly #peerCommitted = new Map<NodeId, LogIndex>();
  /** Up to there another member's log was found to be this one. */
  #sameTo: LogIndex = 0;

  constructor(core: Core, log: LogStore) {
    this.#core = core;
    this.#log = log;
  }

  peerCommitted(id: NodeId, commitIndex: LogIndex): void {
    this.#peerCommitted.set(id, commitIndex);
  }

  /** The comparisons that a leader sends now. Each reads one record from disk at most: once a
   *  second that costs nothing. */
  due(): { readonly to: NodeId; readonly frame: Frame }[] {
    const checks: { to: NodeId; frame: Frame }[] = [];
    for (const [to, theirs] of this.#peerCommitted) {
      const index = Math.min(theirs, this.#core.commitIndex);
      const term = this.#core.termAt(index);
      const chain = this.#log.checksumAt(index);
      if (index === 0 || term === undefined || chain?.lastIndex !== index) continue;
      assertTermHeld(this.#core, this.#log, index);
      checks.push({ to, frame: { type: "logChecksum", index, term, checksum: chain.checksum } });
      const { firstEntry } = this.#log;
      if (firstEntry > 1) checks.push({ to, frame: { type: "trimNotice", firstEntry } });
    }
    return checks;
  }

  /** True when a member's (index, term, chain) contradicts this log where both know it
   *  committed. */
  differs(check: Extract<Frame, { type: "logChecksum" }>): boolean {
    if (check.index > this.#core.commitIndex) return false;
    const term = this.#core.termAt(check.index);
    const here = this.#log.checksumAt(check.index);
    if (term === undefined || here === undefined) return false;
    if (term !== check.term) assertTermHeld(this.#core, this.#log, check.index);
    if (term !== check.term || here.checksum !== check.checksum) return true;
    this.#sameTo = Math.max(this.#sameTo, check.index);
    return false;
  }

  /** What a leader keeps no more goes here, too, as far as its log is known to be this one. A full
   *  disk may have no room for the record that says so. */
  letGo(firstEntry: LogIndex): void {
    this.#log.trimBefore(Math.min(firstEntry, this.#sameTo));
  }
}
