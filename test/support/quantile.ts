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
export function quantile(values: readonly number[], part: number): number {
  const sorted = values.toSorted((a, b) => a - b);
  const at = (sorted.length - 1) * part;
  const below = sorted[Math.floor(at)] ?? NaN;
  const above = sorted[Math.ceil(at)] ?? NaN;
  return below === above ? below : below + (above - below) * (at - Math.floor(at));
}
