/** Reports timings that a test measures but must not assert on. */

/**
 * Prints a warning in the test report if `measured` exceeds `target`.
 *
 * This function never fails the test, because timings depend on the machine and its load. Use
 * `npm run bench` to compare the speed of two builds.
 *
 * @param label - The name of the measurement, with its unit.
 */
export function noteIfSlow(label: string, measured: number, target: number): void {
  if (measured > target)
    console.warn(`slow: ${label} was ${measured.toFixed(1)}; the target is ${target}`);
}
