/** Damage is noticed and repaired with the help of the other members. */

import { buggify } from "../../base/buggify.ts";
import type { LogIndex, MonotonicMs } from "../../base/types.ts";
import type { Frame } from "../../protocol/frames.ts";
import type { Core } from "../../raft/core.ts";
import type { LogStore } from "../../storage/log/store.ts";
import type { Connection } from "../../transport/types.ts";

/** One question a second: damage is rare and repair is not in a hurry. */
const REQUEST_INTERVAL_MS = 1_000;
/** One answer; the rest is asked for again. */
const MAX_RESPONSE_BYTES = 1 << 20;

/** Asks the other members for the records that this disk lost, one after another, and takes them
 *  only if the chain closes on both sides (the log checks that). Any member may supply them. */
export class PeerRepair {
  readonly #log: LogStore;
  #nextRequestMs: MonotonicMs = 0;
  #requestCount = 0;

  constructor(log: LogStore) {
    this.#log = log;
  }

  /** Whom to ask for what now, or null. `peers` are live connections to members. */
  nextRequest(
    peers: readonly Connection[],
    nowMs: MonotonicMs,
  ): { readonly connection: Connection; readonly frame: Frame } | null {
    const range = this.#log.repair.corruptRanges[0];
    if (range === undefined || nowMs < this.#nextRequestMs || peers.length === 0) return null;
    this.#nextRequestMs = nowMs + REQUEST_INTERVAL_MS;
    const connection = peers[this.#requestCount++ % peers.length];
    if (connection === undefined) return null;
    return { connection, frame: { type: "repairRequest", from: range.from, to: range.to } };
  }

  /** Records that another member asked for, as far as this log has them. Of what was let go: the
   *  head that the log begins with. */
  handleRequest(frame: Extract<Frame, { type: "repairRequest" }>): Frame | null {
    const { baseIndex, firstEntry } = this.#log;
    if (frame.from <= baseIndex && baseIndex < firstEntry) {
      const bytes = this.#log.readSnapshot();
      return bytes === null ? null : { type: "repairResponse", firstIndex: baseIndex + 1, bytes };
    }
    const read = this.#log.read(frame.from, buggify("small append") ? 1 : MAX_RESPONSE_BYTES);
    if (read === null) return null;
    return { type: "repairResponse", firstIndex: read.firstIndex, bytes: read.bytes };
  }

  /** `onRepaired`: the range that these records closed is whole again. */
  handleResponse(
    frame: Extract<Frame, { type: "repairResponse" }>,
    onRepaired: (from: LogIndex, to: LogIndex) => void,
  ): void {
    const [range] = this.#log.repair.corruptRanges;
    if (range === undefined) return;
    this.#log.repair.handleData(new Uint8Array(frame.bytes), () => {
      this.#nextRequestMs = 0;
      onRepaired(range.from, range.to);
    });
    // Records that brought nothing are nowhere yet, or wait for the disk: no hurry to ask again.
    if ((this.#log.repair.corruptRanges[0]?.from ?? 0) > range.from) this.#nextRequestMs = 0;
  }

  nextDeadlineMs(): MonotonicMs {
    return this.#log.repair.corruptRanges.length === 0 ? Infinity : this.#nextRequestMs;
  }
}
