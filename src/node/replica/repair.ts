/** Damage is noticed and repaired with the help of the other members. */

import { buggify } from "../../base/buggify.ts";
import type { LogIndex, MonotonicMs } from "../../base/types.ts";
import type { Frame } from "../../protocol/frames.ts";
import type { Core } from "../../raft/core.ts";
import type { LogStore } from "../../storage/log/store.ts";
import type { Connection } from "../../transport/types.ts";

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
    const range = this.#log.repair.corruptRanges[0];
    if (range === undefined || nowMs < this.#nextAskMs || peers.length === 0) return null;
    this.#nextAskMs = nowMs + ASK_AGAIN_MS;
    const connection = peers[this.#turn++ % peers.length];
    if (connection === undefined) return null;
    return { connection, frame: { type: "repairRequest", from: range.from, to: range.to } };
  }

  /** Records that another member asked for, as far as this log has them. Of what was let go: the
   *  head that the log begins with. */
  supply(frame: Extract<Frame, { type: "repairRequest" }>): Frame | null {
    const { baseIndex, firstEntry } = this.#log;
    if (frame.from <= baseIndex && baseIndex < firstEntry) {
      const bytes = this.#log.readSnapshot();
      return bytes === null ? null : { type: "repairResponse", firstIndex: baseIndex + 1, bytes };
    }
    const read = this.#log.read(frame.from, buggify("small append") ? 1 : ANSWER_BYTES_MAX);
    if (read === null) return null;
    return { type: "repairResponse", firstIndex: read.firstIndex, bytes: read.bytes };
  }

  /** `repaired`: the range that these records closed is whole again. */
  take(
    frame: Extract<Frame, { type: "repairResponse" }>,
    repaired: (from: LogIndex, to: LogIndex) => void,
  ): void {
    const [range] = this.#log.repair.corruptRanges;
    if (range === undefined) return;
    this.#log.repair.handleData(new Uint8Array(frame.bytes), () => {
      this.#nextAskMs = 0;
      repaired(range.from, range.to);
    });
    // Records that brought nothing are nowhere yet, or wait for the disk: no hurry to ask again.
    if ((this.#log.repair.corruptRanges[0]?.from ?? 0) > range.from) this.#nextAskMs = 0;
  }

  nextDeadlineMs(): MonotonicMs {
    return this.#log.repair.corruptRanges.length === 0 ? Infinity : this.#nextAskMs;
  }
}
