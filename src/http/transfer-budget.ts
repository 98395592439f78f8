/** Limits the memory that the bodies of HTTP requests and responses can occupy. */

import { describeShortage, Pool, type PoolUser, poolUserOf } from "../service/pool.ts";
import type { CertifiedClient } from "../service/tls/clients.ts";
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
  /** The client's IP address. Absent if the client is on loopback, or the port has TLS. */
  readonly remoteHost?: string | undefined;
  /** The client as its certificate describes it. Absent if the port has no TLS. */
  readonly certified?: CertifiedClient | undefined;
}

interface Transfer {
  readonly user: PoolUser;
  readonly bytes: number;
  /** The page of which the exchange is sending a chunk, if it is larger than the chunk. */
  page: ArrayBufferLike | undefined;
  hasStallTimeout: boolean;
}

/**
 * Bounds the memory held by unfinished uploads and unread responses. While the budget is exhausted,
 * new large transfers are rejected and stalled ones are disconnected. The same happens to the name
 * of a limited certificate if it has used up its share.
 */
export class TransferBudget {
  readonly #transfers = new Map<HttpExchange, Transfer>();
  readonly #pool = new Pool(MAX_TRANSFER_BYTES, "bytes of requests and unread responses");
  /** The number of exchanges that are sending each page, by the label of their user. */
  readonly #senders = new WeakMap<ArrayBufferLike, Map<string, number>>();

  /**
   * Counts `bytes` against the budget until `release` is called or the exchange ends.
   *
   * @throws {Problem} 503 if the budget has too little space left.
   */
  reserve(exchange: HttpExchange, bytes: number): void {
    if (bytes <= SMALL_BODY_BYTES) return;
    this.#requireRoom(userOf(exchange), bytes);
    this.track(exchange, bytes);
  }

  /**
   * Counts the first chunk of a stream as `trackChunk` does, but admits a page that the user is not
   * sending yet only if there is room for it.
   *
   * @throws {Problem} 503 if the budget has too little space left.
   */
  reservePage(exchange: HttpExchange, chunk: Uint8Array): void {
    const user = userOf(exchange);
    const senders = this.#senders.get(chunk.buffer)?.get(user.label) ?? 0;
    if (senders === 0) this.#requireRoom(user, chunk.buffer.byteLength);
    this.trackChunk(exchange, chunk);
  }

  /**
   * Counts further `bytes` against the budget, even if that exceeds the limit. Use this method for
   * the response to a request that has already been accepted.
   */
  track(exchange: HttpExchange, bytes: number): void {
    if (bytes > SMALL_BODY_BYTES) this.#add(exchange, bytes);
  }

  /**
   * Counts a chunk of a stream as `track` does, and also the page that the chunk keeps in memory.
   * Followers share their pages, so a page counts only once for each user. Call `release` before
   * the next chunk.
   */
  trackChunk(exchange: HttpExchange, { buffer, length }: Uint8Array): void {
    if (buffer.byteLength <= SMALL_BODY_BYTES) return;
    const transfer = this.#add(exchange, length);
    if (buffer.byteLength === length) return;
    transfer.page = buffer;
    if (this.#countSenders(buffer, transfer.user, 1) === 1)
      this.#pool.add(transfer.user, buffer.byteLength);
  }

  /** Stops counting the exchange, and restores its idle timeout if `reclaim` shortened it. */
  release(exchange: HttpExchange): void {
    const transfer = this.#transfers.get(exchange);
    if (transfer === undefined) return;
    this.#transfers.delete(exchange);
    const { user, bytes, page } = transfer;
    this.#pool.remove(user, bytes);
    if (page !== undefined && this.#countSenders(page, user, -1) === 0)
      this.#pool.remove(user, page.byteLength);
    if (transfer.hasStallTimeout) exchange.setIdleTimeout(IDLE_TIMEOUT_S);
  }

  /**
   * Releases the exchanges that have ended. If the budget or a share still has no space, shortens
   * the idle timeout of its remaining exchanges, which disconnects the stalled ones.
   *
   * @param neededBytes - The space that `user` needs in addition.
   */
  reclaim(neededBytes = 0, user?: PoolUser): void {
    for (const exchange of this.#transfers.keys()) if (!exchange.isActive()) this.release(exchange);
    const isFull = this.#pool.findExceeded(user, neededBytes) === "pool";
    for (const [exchange, transfer] of this.#transfers) {
      const ownBytes = transfer.user.label === user?.label ? neededBytes : 0;
      if (!isFull && this.#pool.findExceeded(transfer.user, ownBytes) === null) continue;
      // Setting the timeout again would restart it.
      if (!transfer.hasStallTimeout) exchange.setIdleTimeout(STALL_TIMEOUT_S);
      transfer.hasStallTimeout = true;
    }
  }

  #requireRoom(user: PoolUser, bytes: number): void {
    if (this.#pool.findExceeded(user, bytes) !== null) this.reclaim(bytes, user);
    if (this.#pool.hasRoom(user, bytes)) return;
    throw new Problem(
      503,
      "The HTTP gateway is overloaded, because too many large requests and responses are in flight. This request had no effect, so it is safe to retry.",
    );
  }

  #add(exchange: HttpExchange, bytes: number): Transfer {
    const {
      user = userOf(exchange),
      bytes: earlierBytes = 0,
      page,
    } = this.#transfers.get(exchange) ?? {};
    const transfer: Transfer = { user, bytes: earlierBytes + bytes, page, hasStallTimeout: false };
    this.#transfers.set(exchange, transfer);
    this.#pool.add(user, bytes);
    return transfer;
  }

  /**
   * Changes the number of a user's exchanges that are sending a page, and returns the new number.
   */
  #countSenders(page: ArrayBufferLike, { label }: PoolUser, change: 1 | -1): number {
    const counts = this.#senders.get(page) ?? new Map<string, number>();
    const count = (counts.get(label) ?? 0) + change;
    this.#senders.set(page, counts.set(label, count));
    return count;
  }
}

/** Only certificates have shares, so all clients without one count as a single user. */
function userOf({ certified }: HttpExchange): PoolUser {
  return poolUserOf(certified ?? null, "of any client", (shortage) =>
    certified?.report("refused", "transfer", () => describeShortage(shortage)),
  );
}
