/** What members tell each other of their machines, when they meet and once a second, and what a
 *  leader concludes.
 *
 *  A node has room while a part of its disk stays free (`diskReserveBytes`). How far the log may grow
 *  there it says as a size of the log itself, so its word stays right however old it is, and
 *  whatever it still lacks of the log counts as written.
 *
 *  A log has its leader's time, unless that is far from the middle one of the voters' clocks. Of
 *  two in the middle the earlier one counts, for one entry from a later year would make all behind
 *  it look new; unless it is earlier than the log, for then new entries would look old. */

import type { Incarnation, MonotonicMs, NodeId, WallMs } from "../../base/types.ts";
import type { Frame } from "../../protocol/frames.ts";
import { majorityOf, majorityValue, votersOf } from "../../raft/membership.ts";
import type { MemberParts } from "./replica.ts";

/** Further apart than this a clock is set wrongly: one that is ahead would make all entries old. */
const CLOCKS_APART_MS = 3_600_000;
/** One that was set just now, as after a start, may be set right soon. */
const STEADY_MS = 3_600_000;
/** Whoever has not said a word for so long holds up nothing, and helps nobody. */
export const SILENT_MS = 3_000;
/** In place of a size: below all of them. */
const SILENT = -1;

type MachineFrame = Extract<Frame, { type: "resourceReport" }>;

type Parts = Pick<MemberParts, "core" | "log" | "directory" | "clock" | "self">;

interface Word {
  readonly heardMs: MonotonicMs;
  /** How far its clock is ahead of this process's monotonic one. */
  readonly aheadMs: number;
  readonly fullAtBytes: number;
}

export class Machines {
  readonly #parts: Parts;
  readonly #words = new Map<Incarnation, Word>();
  /** How far the log's time is ahead of the monotonic one. */
  #aheadMs: number;
  /** When this node started, or the log's time last jumped by more than `CLOCKS_APART_MS`. */
  #steadyMs: MonotonicMs;
  /** The size of the log at which no majority has room any more. */
  #fullAtBytes = Infinity;

  constructor(parts: Parts) {
    this.#parts = parts;
    const { clock } = parts;
    this.#steadyMs = clock.monotonicMs();
    this.#aheadMs = clock.wallMs() - this.#steadyMs;
  }

  /** The log's time, for a record that is written now. */
  timeMs(): WallMs {
    return Math.floor(this.#parts.clock.monotonicMs() + this.#aheadMs);
  }

  /** What this node says of its own. */
  own(): MachineFrame {
    const { clock, log, directory } = this.#parts;
    const fullAtBytes = Math.floor(log.grownBytes + directory.roomBytes);
    return {
      type: "resourceReport",
      wallMs: clock.wallMs(),
      fullAtBytes: Math.min(fullAtBytes, Number.MAX_SAFE_INTEGER),
    };
  }

  /** A member's word. Others are not listened to. */
  heard(incarnation: Incarnation, { wallMs, fullAtBytes }: MachineFrame, nowMs: MonotonicMs): void {
    const { members } = this.#parts.core.configuration;
    if (!members.some((member) => member.incarnation === incarnation)) return;
    this.#words.set(incarnation, { heardMs: nowMs, aheadMs: wallMs - nowMs, fullAtBytes });
    this.look(nowMs);
  }

  /** Counts who has room, and compares the clocks. Call once a second. */
  look(nowMs: MonotonicMs): void {
    const { configuration } = this.#parts.core;
    const aheadMs = this.#commonAheadMs(nowMs);
    if (Math.abs(aheadMs - this.#aheadMs) > CLOCKS_APART_MS) this.#steadyMs = nowMs;
    this.#aheadMs = aheadMs;
    const fullAtBytes = majorityValue(configuration, ({ incarnation }) => {
      return this.#fullAt(incarnation, nowMs) ?? SILENT;
    });
    // Where too few voters answer their disks are not the trouble.
    this.#fullAtBytes = fullAtBytes === SILENT ? Infinity : fullAtBytes;
  }

  /** True when fewer than a majority of the voters have room for another entry. */
  isShort(): boolean {
    return this.#parts.log.grownBytes >= this.#fullAtBytes;
  }

  /** The other voters that have room. */
  withRoom(nowMs: MonotonicMs): readonly NodeId[] {
    const { core, log, self } = this.#parts;
    const others = votersOf(core.configuration).filter(({ id }) => id !== self.id);
    return others
      .filter(({ incarnation }) => (this.#fullAt(incarnation, nowMs) ?? 0) > log.grownBytes)
      .map(({ id }) => id);
  }

  /** The log's time if a majority of the voters has about the same, else null. */
  agreedTimeMs(): WallMs | null {
    const voters = votersOf(this.#parts.core.configuration);
    const alike = voters.filter(({ incarnation }) => {
      return Math.abs(this.#aheadOf(incarnation) - this.#aheadMs) <= CLOCKS_APART_MS;
    });
    return alike.length >= majorityOf(voters.length) ? this.timeMs() : null;
  }

  /**
   * Returns the agreed time if it is safe to delete entries by it, and null otherwise.
   *
   * It is not safe for an hour after the time has jumped or this node has started. Agreement does
   * not prove the time right, because the voters may share a machine, a hypervisor or a time
   * server. If `ageMs` is shorter than an hour, the wait ends after `ageMs`, because all earlier
   * entries have expired by then on any clock.
   */
  steadyTimeMs(nowMs: MonotonicMs, ageMs: number): WallMs | null {
    return nowMs - this.#steadyMs < Math.min(STEADY_MS, ageMs) ? null : this.agreedTimeMs();
  }

  #commonAheadMs(nowMs: MonotonicMs): number {
    const { core, log, self } = this.#parts;
    const ownMs = this.#aheadOf(self.incarnation);
    const all = votersOf(core.configuration)
      .map((voter) => this.#aheadOf(voter.incarnation))
      .filter(Number.isFinite)
      .toSorted((a, b) => a - b);
    // One that is in the middle, or two.
    const [lowMs = ownMs, highMs = ownMs] = [all[(all.length - 1) >> 1], all[all.length >> 1]];
    const isBehind = nowMs + lowMs + CLOCKS_APART_MS < log.summary.newestTimeMs;
    const middleMs = isBehind ? highMs : lowMs;
    return Math.abs(middleMs - ownMs) > CLOCKS_APART_MS ? middleMs : ownMs;
  }

  /** Infinity: it has not told its time. */
  #aheadOf(incarnation: Incarnation): number {
    const { clock, self } = this.#parts;
    if (incarnation === self.incarnation) return clock.wallMs() - clock.monotonicMs();
    return this.#words.get(incarnation)?.aheadMs ?? Infinity;
  }

  /** The size of the log at which that member has no room any more; null: it is silent. */
  #fullAt(incarnation: Incarnation, nowMs: MonotonicMs): number | null {
    if (incarnation === this.#parts.self.incarnation) return this.own().fullAtBytes;
    const word = this.#words.get(incarnation);
    return word === undefined || nowMs - word.heardMs > SILENT_MS ? null : word.fullAtBytes;
  }
}
