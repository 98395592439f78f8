/** Damage is noticed and repaired with the help of the other members. */

import { buggify } from "../../base/buggify.ts";
import type { LogIndex, MonotonicMs, NodeId, WallMs } from "../../base/types.ts";
import type { Clock } from "../../os/clock.ts";
import type { Frame } from "../../protocol/frames.ts";
import type { Core } from "../../raft/types.ts";
import type { LogStore } from "../../storage/log/store.ts";
import type { Connection } from "../../transport/types.ts";
import { assertTermHeld } from "./replication.ts";

/** One question a second: damage is rare and repair is not in a hurry. */
const ASK_AGAIN_MS = 1_000;
/** One answer; the rest is asked for again. */
const ANSWER_BYTES_MAX = 1 << 20;

/** Asks the other members for the records that this disk lost, one after another, and takes them
 *  only if the chain closes on both sides (the log checks that). Any member may supply them. */
export class Repair {
  readonly #log: LogStore;
  #nextAskMs: MonotonicMs = 0;
  #turn = 0;

  constructor(log: LogStore) {
    this.#log = log;
  }

  /** Whom to ask for what now, or null. `peers` are live connections to members. */
  ask(
    peers: readonly Connection[],
    nowMs: MonotonicMs,
  ): { readonly connection: Connection; readonly frame: Frame } | null {
    const range = this.#log.damage[0];
    if (range === undefined || nowMs < this.#nextAskMs || peers.length === 0) return null;
    this.#nextAskMs = nowMs + ASK_AGAIN_MS;
    const connection = peers[this.#turn++ % peers.length];
    if (connection === undefined) return null;
    return { connection, frame: { type: "needRecords", from: range.from, to: range.to } };
  }

  /** Records that another member asked for, as far as this log has them. Of what was let go: the
   *  head that the log begins with. */
  supply(frame: Extract<Frame, { type: "needRecords" }>): Frame | null {
    const { baseIndex, firstEntry } = this.#log;
    if (frame.from <= baseIndex && baseIndex < firstEntry) {
      const bytes = this.#log.snapshotHead();
      return bytes === null ? null : { type: "heal", firstIndex: baseIndex + 1, bytes };
    }
    const read = this.#log.read(frame.from, buggify("small append") ? 1 : ANSWER_BYTES_MAX);
    if (read === null) return null;
    return { type: "heal", firstIndex: read.firstIndex, bytes: read.bytes };
  }

  /** `repaired`: the range that these records closed is whole again. */
  take(
    frame: Extract<Frame, { type: "heal" }>,
    repaired: (from: LogIndex, to: LogIndex) => void,
  ): void {
    const [range] = this.#log.damage;
    if (range === undefined) return;
    this.#log.fillGap(new Uint8Array(frame.bytes), () => {
      this.#nextAskMs = 0;
      repaired(range.from, range.to);
    });
    // Records that brought nothing are nowhere yet, or wait for the disk: no hurry to ask again.
    if ((this.#log.damage[0]?.from ?? 0) > range.from) this.#nextAskMs = 0;
  }

  nextDeadlineMs(): MonotonicMs {
    return this.#log.damage.length === 0 ? Infinity : this.#nextAskMs;
  }
}

/** Two members compare (index, term, chain) where both know the index committed. A difference is
 *  divergence: one of the two disks, or a bug, has changed what was agreed on. It is shown and
 *  nothing is truncated. */
export class ChainCheck {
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
      const chain = this.#log.chainAt(index);
      if (index === 0 || term === undefined || chain?.lastIndex !== index) continue;
      assertTermHeld(this.#core, this.#log, index);
      checks.push({ to, frame: { type: "check", index, term, chain: chain.chain } });
      const { firstEntry } = this.#log;
      if (firstEntry > 1) checks.push({ to, frame: { type: "first", firstEntry } });
    }
    return checks;
  }

  /** True when a member's (index, term, chain) contradicts this log where both know it
   *  committed. */
  differs(check: Extract<Frame, { type: "check" }>): boolean {
    if (check.index > this.#core.commitIndex) return false;
    const term = this.#core.termAt(check.index);
    const here = this.#log.chainAt(check.index);
    if (term === undefined || here === undefined) return false;
    if (term !== check.term) assertTermHeld(this.#core, this.#log, check.index);
    if (term !== check.term || here.chain !== check.chain) return true;
    this.#sameTo = Math.max(this.#sameTo, check.index);
    return false;
  }

  /** What a leader keeps no more goes here, too, as far as its log is known to be this one. A full
   *  disk may have no room for the record that says so. */
  letGo(firstEntry: LogIndex): void {
    this.#log.letGo(Math.min(firstEntry, this.#sameTo));
  }
}

// ---------------------------------------------------------------------------------------------
// Looks for rot: reads all old entries from the disk, slowly, and again every day. What has
// changed there, or cannot be read, is damage from then on, and repaired like all other damage. The
// first round is of what the start found: what was written since would come from the kernel's
// cache.

const ROUND_MS = 86_400_000;
/** A start is work enough for a machine. */
const FIRST_MS = 5_000;
/** Of records, in one step. */
const STEP_BYTES = 131_072;
/** It rests for so many times as long as a step took: with the turn around it, that is less than 2%
 *  of a core. */
const REST_TIMES = 70;
const REST_MS_MIN = 50;

export class Scrub {
  readonly #log: LogStore;
  readonly #clock: Clock;
  #beganMs: MonotonicMs;
  #stepAtMs: MonotonicMs;
  /** What is left of this round. */
  #next: LogIndex = 1;
  #last: LogIndex;
  /** When the last round ended; null: none has since the start. */
  endedMs: WallMs | null = null;

  constructor(log: LogStore, clock: Clock) {
    this.#log = log;
    this.#clock = clock;
    this.#beganMs = this.#stepAtMs = clock.monotonicMs() + FIRST_MS;
    this.#last = log.closedSegments.at(-1)?.lastIndex ?? 0;
  }

  nextDeadlineMs(): MonotonicMs {
    return this.#stepAtMs;
  }

  /** One step. Call at nextDeadlineMs. */
  tick(): void {
    const startMs = this.#clock.monotonicMs();
    // The first round was laid out at the start.
    if (this.#next > this.#last && this.endedMs !== null) {
      this.#beganMs = startMs;
      this.#next = 1;
      // This includes the active segment, which in a quiet log may never be closed.
      this.#last = this.#log.durableIndex;
    }
    if (this.#next <= this.#last) this.#next = this.#readOn(this.#next);
    const endMs = this.#clock.monotonicMs();
    this.#stepAtMs = endMs + Math.max(REST_MS_MIN, REST_TIMES * (endMs - startMs));
    if (this.#next <= this.#last) return;
    this.endedMs = this.#clock.wallMs();
    this.#stepAtMs = Math.max(this.#stepAtMs, this.#beganMs + ROUND_MS);
  }

  /** Gives the next index to read. */
  #readOn(next: LogIndex): LogIndex {
    const index = Math.max(next, this.#log.baseIndex + 1);
    // A truncation may have ended it earlier.
    if (index > this.#log.durableIndex) return Infinity;
    const read = this.#log.readStored(index, STEP_BYTES);
    if (read !== null) return read.lastIndex + 1;
    if (this.#log.isSought(index)) return index;
    const damaged = this.#log.damage.find(({ from, to }) => from <= index && index <= to);
    return (damaged?.to ?? index) + 1;
  }
}
