/** Estimates a round-trip time (RTT) from measured samples, as TCP does (RFC 6298, section 2). */

/** The weight of a new sample in the smoothed RTT (alpha in RFC 6298). */
const SMOOTHING_GAIN = 1 / 8;
/** The weight of a new sample in the mean deviation (beta in RFC 6298). */
const DEVIATION_GAIN = 1 / 4;

/**
 * Maintains moving averages of a round-trip time and of its deviation. Reads no clock.
 *
 * The caller decides which samples are valid, and applies its own bounds and backoff to the
 * timeout.
 */
export class RttEstimator {
  #smoothedMs: number | null = null;
  #deviationMs = 0;

  /** The smoothed round-trip time in milliseconds (SRTT). Null before the first sample. */
  get smoothedMs(): number | null {
    return this.#smoothedMs;
  }

  /** Updates the estimate with one measured round trip, in milliseconds. */
  addSample(sampleMs: number): void {
    if (this.#smoothedMs === null) {
      this.#smoothedMs = sampleMs;
      this.#deviationMs = sampleMs / 2;
      return;
    }
    const errorMs = sampleMs - this.#smoothedMs;
    this.#smoothedMs += errorMs * SMOOTHING_GAIN;
    this.#deviationMs += (Math.abs(errorMs) - this.#deviationMs) * DEVIATION_GAIN;
  }

  /**
   * Returns how long to wait for a response: the smoothed round-trip time plus a safety margin.
   *
   * @param deviations - The margin as a multiple of the mean deviation (K in RFC 6298, which uses
   *   4).
   * @param minMarginMs - The smallest margin, for round trips that hardly vary (G in RFC 6298).
   * @returns The timeout in milliseconds, or null before the first sample.
   */
  timeoutMs(deviations: number, minMarginMs = 0): number | null {
    if (this.#smoothedMs === null) return null;
    return this.#smoothedMs + Math.max(minMarginMs, deviations * this.#deviationMs);
  }
}
