/** Limits the memory that the bodies of HTTP requests and responses can occupy. */

import { Problem } from "./problem.ts";

/** The total size of the request and response bodies that may be in transit. */
const MAX_TRANSFER_BYTES = 64 << 20;
/** Bodies up to this size are not counted, so that slow clients cannot lock out small requests. */
export const SMALL_BODY_BYTES = 16 << 10;
/** The idle timeout for large transfers while the budget is exhausted. Bun checks every 4 s. */
const STALL_TIMEOUT_S = 5;
/** The default idle timeout of a connection. */
export const IDLE_TIMEOUT_S = 20;

/** One request and its response, as the HTTP server sees them. */
export interface HttpExchange {
  /** Returns false once the response has been sent or the connection has been closed. */
  readonly isActive: () => boolean;
  /** Closes the connection after this many seconds without traffic; 0 disables the timeout. */
  readonly setIdleTimeout: (seconds: number) => void;
}

/**
 * Bounds the memory held by unfinished uploads and unread responses. While the budget is exhausted,
 * new large transfers are rejected and stalled ones are disconnected.
 */
export class TransferBudget {
  readonly #transfers = new Map<
    HttpExchange,
    { readonly bytes: number; hasStallTimeout: boolean }
  >();
  #bytes = 0;

  /**
   * Counts `bytes` until `release` is called or the exchange ends.
   *
   * @throws {Problem} 503 if they do not fit.
   */
  reserve(exchange: HttpExchange, bytes: number): void {
    if (bytes <= SMALL_BODY_BYTES) return;
    if (this.#bytes + bytes > MAX_TRANSFER_BYTES && !this.reclaim(bytes)) {
      throw new Problem(
        503,
        "The HTTP gateway is overloaded, because too many large requests and responses are in flight. This request had no effect, so it is safe to retry.",
      );
    }
    this.track(exchange, bytes);
  }

  /** Like `reserve`, but never fails. For responses to requests that were accepted earlier. */
  track(exchange: HttpExchange, bytes: number): void {
    if (bytes <= SMALL_BODY_BYTES) return;
    this.#transfers.set(exchange, { bytes, hasStallTimeout: false });
    this.#bytes += bytes;
  }

  /** Stops counting the exchange, and restores its idle timeout if `reclaim` shortened it. */
  release(exchange: HttpExchange): void {
    const transfer = this.#transfers.get(exchange);
    if (transfer === undefined) return;
    this.#transfers.delete(exchange);
    this.#bytes -= transfer.bytes;
    if (transfer.hasStallTimeout) exchange.setIdleTimeout(IDLE_TIMEOUT_S);
  }

  /**
   * Releases the exchanges that have ended, and returns whether `neededBytes` more fit. If not,
   * shortens the idle timeout of the others, which disconnects those that make no progress.
   */
  reclaim(neededBytes = 0): boolean {
    for (const exchange of this.#transfers.keys()) if (!exchange.isActive()) this.release(exchange);
    if (this.#bytes + neededBytes <= MAX_TRANSFER_BYTES) return true;
    for (const [exchange, transfer] of this.#transfers) {
      // Setting the timeout again would restart it.
      if (!transfer.hasStallTimeout) exchange.setIdleTimeout(STALL_TIMEOUT_S);
      transfer.hasStallTimeout = true;
    }
    return false;
  }
}
