/** Limits the memory that the bodies of HTTP requests and responses can occupy. */

import type { CertifiedClient } from "../../service/tls/clients.ts";
import { Problem } from "./problem.ts";

/** The maximum total size of the request and response bodies that are in transit. */
const MAX_TRANSFER_BYTES = 64 << 20;
/**
 * The size up to which a body does not count against the transfer budget. Slow clients therefore
 * cannot lock out small requests.
 */
export const SMALL_BODY_BYTES = 16 << 10;
/**
 * The idle timeout for large transfers while the budget is exhausted, in seconds. Bun checks its
 * timeouts every 4 s.
 */
const STALL_TIMEOUT_S = 5;
/** The default idle timeout of a connection, in seconds. */
export const IDLE_TIMEOUT_S = 20;

/** The controls for the connection that carries one HTTP request and its response. */
export interface HttpExchange {
  /** Returns false once the response has been sent or the connection has been closed. */
  readonly isActive: () => boolean;
  /** Closes the connection after this many seconds without traffic; 0 disables the timeout. */
  readonly setIdleTimeout: (seconds: number) => void;
  /**
   * Rejects with a 403 if the client's user may not use the data. It is absent if the client has a
   * credential. A request that waits must call it again, because the cluster may have got a key.
   */
  readonly checkUser?: (() => Promise<void>) | undefined;
  /** The client as its certificate describes it. Absent if the port has no TLS. */
  readonly certified?: CertifiedClient | undefined;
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
   * Counts `bytes` against the budget until `release` is called or the exchange ends.
   *
   * @throws {Problem} 503 if the budget has too little space left.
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

  /**
   * Counts further `bytes` against the budget, even if that exceeds the limit. Use this method for
   * the response to a request that has already been accepted.
   */
  track(exchange: HttpExchange, bytes: number): void {
    if (bytes <= SMALL_BODY_BYTES) return;
    const earlierBytes = this.#transfers.get(exchange)?.bytes ?? 0;
    this.#transfers.set(exchange, { bytes: earlierBytes + bytes, hasStallTimeout: false });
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
   * Releases the exchanges that have ended. If the budget still has no space for `neededBytes`,
   * shortens the idle timeout of the remaining exchanges, which disconnects the stalled ones.
   *
   * @returns True if the budget has space for `neededBytes`.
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
