/** Serves one LeaseKeepAlive call. */

import type { ResponseStream, StreamHandler } from "../api.ts";
import type { LeaseId, LeaseIdRequest, LeaseTtlResponse } from "../../../formats/kv/messages.ts";

/** The number of unanswered renewals at which a stream stops reading requests. */
export const MAX_PENDING_RENEWALS = 1_000;

/**
 * Renews leases concurrently, and responds in the order of the requests. As in etcd, a renewal that
 * fails ends the stream, and the client opens a new one.
 */
export class KeepAliveStream implements StreamHandler<LeaseIdRequest> {
  readonly #stream: ResponseStream<LeaseTtlResponse>;
  readonly #renew: (id: LeaseId) => Promise<LeaseTtlResponse>;
  readonly #hasRoom: () => boolean;
  /** Resolves when all requests so far have been answered. */
  #answered: Promise<void> = Promise.resolve();
  #pendingCount = 0;
  #isBlocked = false;
  #isPaused = false;

  /**
   * @param hasRoom - Reports whether the server has room for a further renewal of this client. If
   *   not, the stream renews one lease at a time.
   */
  constructor(
    stream: ResponseStream<LeaseTtlResponse>,
    renew: (id: LeaseId) => Promise<LeaseTtlResponse>,
    hasRoom: () => boolean,
  ) {
    this.#hasRoom = hasRoom;
    this.#stream = stream;
    this.#renew = renew;
  }

  handleRequest({ id }: LeaseIdRequest): void {
    const outcome = this.#renew(id).catch((error: Error) => error);
    this.#answered = this.#answered.then(async () => this.#respond(await outcome));
    this.#pendingCount++;
    this.#updatePause();
  }

  handleRequestsEnd(): void {
    void this.#answered.then(() => this.#stream.end());
  }

  handleDrain(): void {
    this.#isBlocked = false;
    this.#updatePause();
  }

  handleClose(): void {
    // The pending renewals still take effect, and the stream ignores their responses.
  }

  #respond(outcome: LeaseTtlResponse | Error): void {
    if (outcome instanceof Error) return this.#stream.end(outcome);
    if (!this.#stream.send(outcome)) this.#isBlocked = true;
    this.#pendingCount--;
    this.#updatePause();
  }

  #updatePause(): void {
    const isPaused =
      this.#isBlocked ||
      this.#pendingCount >= MAX_PENDING_RENEWALS ||
      (this.#pendingCount > 0 && !this.#hasRoom());
    if (isPaused === this.#isPaused) return;
    this.#isPaused = isPaused;
    this.#stream.setPaused(isPaused);
  }
}
