/** Detects members whose committed entries differ. */

import type { LogIndex, NodeId } from "../../base/types.ts";
import type { Frame } from "../../protocol/frames.ts";
import type { Core } from "../../raft/core.ts";
import type { LogStore } from "../../storage/log/store.ts";
import { assertStoredTermMatches } from "./term-check.ts";

/** Two members compare (index, term, chain) where both know the index committed. A difference is
 *  divergence: one of the two disks, or a bug, has changed what was agreed on. It is shown and
 *  nothing is truncated. */
export class DivergenceCheck {
  readonly #core: Core;
  readonly #log: LogStore;
  /** What followers said they know committed, this leadership or an earlier one: committed stays
   *  committed. */
  readonly #peerCommitIndexes = new Map<NodeId, LogIndex>();
  /** Up to there another member's log was found to be this one. */
  #verifiedIndex: LogIndex = 0;

  constructor(core: Core, log: LogStore) {
    this.#core = core;
    this.#log = log;
  }

  recordPeerCommit(id: NodeId, commitIndex: LogIndex): void {
    this.#peerCommitIndexes.set(id, commitIndex);
  }

  /** The comparisons that a leader sends now. Each reads one record from disk at most: once a
   *  second that costs nothing. */
  framesToSend(): { readonly to: NodeId; readonly frame: Frame }[] {
    const frames: { to: NodeId; frame: Frame }[] = [];
    for (const [to, peerCommitIndex] of this.#peerCommitIndexes) {
      const index = Math.min(peerCommitIndex, this.#core.commitIndex);
      const term = this.#core.termAt(index);
      const local = this.#log.checksumAt(index);
      if (index === 0 || term === undefined || local?.lastIndex !== index) continue;
      assertStoredTermMatches(this.#core, this.#log, index);
      frames.push({ to, frame: { type: "logChecksum", index, term, checksum: local.checksum } });
      const { firstEntry } = this.#log;
      if (firstEntry > 1) frames.push({ to, frame: { type: "trimNotice", firstEntry } });
    }
    return frames;
  }

  /** True when a member's (index, term, chain) contradicts this log where both know it
   *  committed. */
  isDivergent(frame: Extract<Frame, { type: "logChecksum" }>): boolean {
    if (frame.index > this.#core.commitIndex) return false;
    const term = this.#core.termAt(frame.index);
    const local = this.#log.checksumAt(frame.index);
    if (term === undefined || local === undefined) return false;
    if (term !== frame.term) assertStoredTermMatches(this.#core, this.#log, frame.index);
    if (term !== frame.term || local.checksum !== frame.checksum) return true;
    this.#verifiedIndex = Math.max(this.#verifiedIndex, frame.index);
    return false;
  }

  /** What a leader keeps no more goes here, too, as far as its log is known to be this one. A full
   *  disk may have no room for the record that says so. */
  handleTrimNotice(firstEntry: LogIndex): void {
    this.#log.trimBefore(Math.min(firstEntry, this.#verifiedIndex));
  }
}
