/** Computes the median and other quantiles of measurements. */

/**
 * Returns the median of `values`, or NaN if the list is empty. The median of an even number of
 * values is the mean of the two middle values.
 */
export function median(values: readonly number[]): number {
  return quantile(values, 0.5);
}

/**
 * Returns a quantile of `values`, or NaN if the list is empty. Interpolates linearly if the
 * quantile falls between two values.
 *
 * @param fraction - The quantile to compute, from 0 (the minimum) to 1 (the maximum).
 */
export function quantile(values: readonly number[], fraction: number): number {
  const sorted = values.toSorted((a, b) => a - b);
  const rank = (sorted.length - 1) * fraction;
  const below = sorted[Math.floor(rank)] ?? NaN;
  const above = sorted[Math.ceil(rank)] ?? NaN;
  return below === above ? below : below + (above - below) * (rank - Math.floor(rank));
}
