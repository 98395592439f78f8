/** Reports speed figures that a test measures in passing. */

/**
 * Prints a note in the test report if `measured` exceeds `aim`.
 *
 * This never fails the test, because a speed figure depends on the machine and on whatever else it
 * is running. Use `npm run bench` to compare the speed of two builds.
 *
 * @param what - The name of the figure, with its unit.
 */
export function noteIfSlow(what: string, measured: number, aim: number): void {
  if (measured > aim) console.warn(`slow: ${what} was ${measured.toFixed(1)}; the aim is ${aim}`);
}
