/**
 * Detects divergence, which means that two members have different entries at a committed index.
 *
 * Once a second, the leader sends each follower the term and checksum at an index that both know to
 * be committed. The checksums are chained, so one comparison covers all earlier entries. A
 * difference means that a disk or a bug has changed committed data. The follower reports the
 * difference and truncates nothing.
 */

import type { LogIndex, NodeId } from "../../base/types.ts";
import type { Frame } from "../../formats/frames.ts";
import type { Core } from "../../raft/core.ts";
import type { DiskLog } from "../../storage/log/disk-log.ts";
import { assertStoredTermMatches } from "./term-check.ts";

/** Compares the committed part of the local log with the logs of other members. */
export class DivergenceCheck {
  readonly #core: Core;
  readonly #log: DiskLog;
  /**
   * The commit index that each follower last reported. Values from earlier terms remain valid,
   * because a committed entry stays committed.
   */
  readonly #peerCommitIndexes = new Map<NodeId, LogIndex>();
  /** The highest index up to which the local log was found to equal a leader's log. */
  #verifiedIndex: LogIndex = 0;

  constructor(core: Core, log: DiskLog) {
    this.#core = core;
    this.#log = log;
  }

  /** Records the commit index that a follower has reported in a heartbeat reply. */
  recordPeerCommit(id: NodeId, commitIndex: LogIndex): void {
    this.#peerCommitIndexes.set(id, commitIndex);
  }

  /**
   * Returns the frames that the leader sends to its followers once a second: a checksum to compare,
   * and the first retained index if the log has been trimmed. Each comparison reads at most one
   * record from disk.
   */
  framesToSend(): { readonly to: NodeId; readonly frame: Frame }[] {
    const frames: { to: NodeId; frame: Frame }[] = [];
    for (const [to, peerCommitIndex] of this.#peerCommitIndexes) {
      const index = Math.min(peerCommitIndex, this.#core.commitIndex);
      const term = this.#core.termAt(index);
      const local = this.#log.checksumAt(index);
      if (index === 0 || term === undefined || local?.lastIndex !== index) continue;
      assertStoredTermMatches(this.#core, this.#log, index);
      frames.push({ to, frame: { type: "logChecksum", index, term, checksum: local.checksum } });
      const { firstReadableIndex } = this.#log;
      if (firstReadableIndex > 1)
        frames.push({ to, frame: { type: "trimNotice", firstEntry: firstReadableIndex } });
    }
    return frames;
  }

  /**
   * Reports whether another member's term or checksum at a committed index differs from the local
   * log. Returns false if the local entry is not known to be committed or cannot be read.
   */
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

  /**
   * Trims the entries that the leader has trimmed, as far as the two logs are known to be equal. A
   * follower needs this notice if its disk is too full to store the trim entry itself. Any other
   * follower waits for that entry, because a cleaning must first bring it the copies of the user
   * entries.
   */
  handleTrimNotice(firstEntry: LogIndex): void {
    if (this.#log.acceptsEntries) return;
    this.#log.trimBefore(Math.min(firstEntry, this.#verifiedIndex));
  }
}
