/** Formats the numbers of the live view. */

const THREE_DIGITS = new Intl.NumberFormat("en-US", {
  notation: "compact",
  maximumSignificantDigits: 3,
});

/** Formats a measurement with at most three significant digits, such as "1.25" or "40.2K". */
export function formatMeasurement(value: number): string {
  return THREE_DIGITS.format(value);
}

/** Returns the smallest of 1, 2, 5, 10, 20, 50 and so on that is at least `value`. */
export function roundUpScale(value: number): number {
  const power = 10 ** Math.floor(Math.log10(Math.max(1, value)));
  return power * ([1, 2, 5].find((factor) => power * factor >= value) ?? 10);
}
