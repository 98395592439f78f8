/**
 * Decides how long a call waits before its next attempt. Performs no I/O.
 *
 * Every retry uses exponential backoff with jitter. The first delay is the time that a response
 * normally takes if a request is in flight, and 10 ms otherwise. The delay doubles with each
 * retry, up to 250 ms. In addition, the delay is at least half of the time since the call began, up
 * to 500 ms, so that thousands of waiting clients leave a struggling cluster time to recover.
 */

import type { Random } from "../base/random.ts";
import { RttEstimator } from "../base/rtt-estimator.ts";
import type { Request } from "../formats/requests.ts";

/** The shortest delay between two attempts of a call. */
export const MIN_RETRY_DELAY_MS = 10;
/** The limit of the exponential backoff. */
const MAX_BACKOFF_MS = 250;
/** The limit of the delay that the age of a call imposes. */
const MAX_AGE_DELAY_MS = 500;
/** The assumed response time until the client has measured one. */
const INITIAL_RESPONSE_TIMEOUT_MS = 100;
/**
 * The margin of the response timeout, in mean deviations. It is twice the value in RFC 6298,
 * because the event loop of a node can stall.
 */
const MARGIN_DEVIATIONS = 8;
/** The smallest margin of the response timeout, for response times that hardly vary. */
const MIN_MARGIN_MS = 2 * MIN_RETRY_DELAY_MS;
/** The assumed speed (2 MB/s) at which a large request crosses a slow or shared link. */
const UPLOAD_BYTES_PER_MS = 2_000;

/** Computes the retry delays of one client from the response times that the client measures. */
export class RetryPolicy {
  readonly #random: Random;
  /**
   * The response times of appends, which are slower than other requests because they must commit.
   */
  readonly #appendRtt = new RttEstimator();
  readonly #otherRtt = new RttEstimator();

  /** @param random - The source of jitter. */
  constructor(random: Random) {
    this.#random = random;
  }

  /** Records the time from one attempt to its response. Ignores long polls, which a node delays. */
  recordResponseTime(request: Request, elapsedMs: number): void {
    if (longPollMs(request) === 0) this.#estimatorFor(request).addSample(elapsedMs);
  }

  /**
   * Returns the time within which a response normally arrives, or null if none was measured yet.
   */
  responseTimeoutMs(request: Request): number | null {
    return this.#estimatorFor(request).timeoutMs(MARGIN_DEVIATIONS, MIN_MARGIN_MS);
  }

  /**
   * Returns the delay before the next attempt of a call that was rejected or could not be sent.
   *
   * @param retries - The number of times to double the delay.
   * @param ageMs - The time since the call started.
   */
  backoffMs(request: Request, retries: number, ageMs: number): number {
    return this.#delayMs(request, MIN_RETRY_DELAY_MS, retries, ageMs);
  }

  /**
   * Returns how long to wait for a response before the client retransmits a request.
   *
   * @param retries - The number of retransmissions since the last response.
   * @param ageMs - The time since the call started.
   * @param bodyBytes - The size of the encoded request.
   * @param rttMs - The network round-trip time to the node, or null if it is unknown.
   */
  retransmitDelayMs(
    request: Request,
    retries: number,
    ageMs: number,
    bodyBytes: number,
    rttMs: number | null,
  ): number {
    // The caller gives a long poll additional time to arrive, so a long poll needs only the margin.
    const initialMs = longPollMs(request) > 0 ? MIN_MARGIN_MS : INITIAL_RESPONSE_TIMEOUT_MS;
    const baseMs = this.responseTimeoutMs(request) ?? Math.max(initialMs, 3 * (rttMs ?? 0));
    return this.#delayMs(request, baseMs, retries, ageMs) + bodyBytes / UPLOAD_BYTES_PER_MS;
  }

  #delayMs(request: Request, baseMs: number, retries: number, ageMs: number): number {
    const jitter = 1 + this.#random() / 2;
    const backoffMs = Math.min(MAX_BACKOFF_MS, baseMs * 2 ** retries * jitter);
    // A long poll does not age while the node is allowed to hold it.
    const ageDelayMs = Math.min(MAX_AGE_DELAY_MS, (ageMs - longPollMs(request)) / 2);
    return Math.max(backoffMs, ageDelayMs);
  }

  #estimatorFor(request: Request): RttEstimator {
    return "payloads" in request ? this.#appendRtt : this.#otherRtt;
  }
}

/** Returns how long a node may hold a request before it responds. 0 if it is not a long poll. */
export function longPollMs(request: Request): number {
  return "waitMs" in request ? request.waitMs : 0;
}
