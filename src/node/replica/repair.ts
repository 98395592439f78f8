/**
 * Fetches intact copies of corrupt records from the other members, and serves their repair
 * requests.
 *
 * Any member can supply the records. The log (storage/log/repair.ts) accepts them only if
 * their chained checksums fit the local records before and after the corrupt range.
 */

import { buggify } from "../../base/buggify.ts";
import type { LogIndex, MonotonicMs } from "../../base/types.ts";
import type { Frame } from "../../formats/frames.ts";
import type { DiskLog } from "../../storage/log/disk-log.ts";
import type { Endpoint } from "../../network/transport/endpoint.ts";
import type { Connection } from "../../network/transport/types.ts";

/**
 * The interval between repair requests that make no progress. Corruption is rare, and its repair is
 * not urgent.
 */
const REQUEST_INTERVAL_MS = 1_000;
/** The size limit for the records in one repair response. The peer requests the rest separately. */
const MAX_RESPONSE_BYTES = 1 << 20;
/** The longest wait for a response that may be arriving. The largest needs it at 1 Mbit/s. */
const MAX_DOWNLOAD_MS = 10_000;

/** Builds the repair requests and responses that members exchange. The caller sends them. */
export class PeerRepair {
  readonly #log: DiskLog;
  readonly #endpoint: Pick<Endpoint, "isReceiving">;
  /** The latest request, until a response arrives. */
  #pending: { readonly to: Connection; readonly sentMs: MonotonicMs } | null = null;
  #nextRequestMs: MonotonicMs = 0;
  #requestCount = 0;

  constructor(log: DiskLog, endpoint: Pick<Endpoint, "isReceiving">) {
    this.#endpoint = endpoint;
    this.#log = log;
  }

  /**
   * Returns a repair request for the first corrupt range and the member to send it to, or null if
   * no request is due.
   *
   * @param peers - The connections to the other members, which are asked in rotation.
   */
  nextRequest(
    peers: readonly Connection[],
    nowMs: MonotonicMs,
  ): { readonly connection: Connection; readonly frame: Frame } | null {
    const range = this.#log.repair.corruptRanges[0];
    if (range === undefined || nowMs < this.#nextRequestMs || peers.length === 0) return null;
    this.#nextRequestMs = nowMs + REQUEST_INTERVAL_MS;
    if (this.#mayBeDownloading(nowMs)) return null;
    const connection = peers[this.#requestCount++ % peers.length];
    if (connection === undefined) return null;
    this.#pending = { to: connection, sentMs: nowMs };
    return { connection, frame: { type: "repairRequest", from: range.from, to: range.to } };
  }

  /**
   * Reports whether the response may be arriving over a slow link, where a second one would delay
   * it. The wait is limited, because the arriving data may be other traffic.
   */
  #mayBeDownloading(nowMs: MonotonicMs): boolean {
    if (this.#pending === null) return false;
    const { to, sentMs } = this.#pending;
    return nowMs - sentMs < MAX_DOWNLOAD_MS && this.#endpoint.isReceiving(to, nowMs);
  }

  /**
   * Builds the response to another member's repair request. If the requested records have been
   * trimmed, the response contains the snapshot instead. Returns null if nothing can be read.
   */
  handleRequest(frame: Extract<Frame, { type: "repairRequest" }>): Frame | null {
    const { baseIndex, firstReadableIndex } = this.#log;
    if (frame.from <= baseIndex && baseIndex < firstReadableIndex) {
      const bytes = this.#log.readSnapshot();
      return bytes === null ? null : { type: "repairResponse", firstIndex: baseIndex + 1, bytes };
    }
    const read = this.#log.read(frame.from, buggify("small append") ? 1 : MAX_RESPONSE_BYTES);
    if (read === null) return null;
    return { type: "repairResponse", firstIndex: read.firstIndex, bytes: read.bytes };
  }

  /**
   * Passes the records in a repair response to the log.
   *
   * @param onRepaired - Called with the corrupt range once it has been repaired completely.
   */
  handleResponse(
    frame: Extract<Frame, { type: "repairResponse" }>,
    onRepaired: (from: LogIndex, to: LogIndex) => void,
  ): void {
    this.#pending = null;
    const [range] = this.#log.repair.corruptRanges;
    if (range === undefined) return;
    this.#log.repair.handleData(new Uint8Array(frame.bytes), () => {
      this.#nextRequestMs = 0;
      onRepaired(range.from, range.to);
    });
    // Request more records immediately only if the repair has advanced. Otherwise the records are
    // not available yet or are waiting for the disk, and another request would not help.
    if ((this.#log.repair.corruptRanges[0]?.from ?? 0) > range.from) this.#nextRequestMs = 0;
  }

  /** Returns the time at which the next repair request is due, or Infinity if the log is intact. */
  nextDeadlineMs(): MonotonicMs {
    return this.#log.repair.corruptRanges.length === 0 ? Infinity : this.#nextRequestMs;
  }
}
