/** Provides a logarithm that gives the same result in every JavaScript runtime. */

/**
 * Returns the natural logarithm of a positive number, using only basic arithmetic. JavaScript
 * runtimes differ in the last bit of `Math.log`, which would make the same seed produce different
 * runs.
 */
export function ln(value: number): number {
  let mantissa = value;
  let exponent = 0;
  for (; mantissa < 0.75; exponent--) mantissa *= 2;
  for (; mantissa >= 1.5; exponent++) mantissa /= 2;
  // Use the series for ln m = 2 artanh((m - 1) / (m + 1)). The argument is at most 0.2 in
  // magnitude.
  const argument = (mantissa - 1) / (mantissa + 1);
  let sum = 0;
  let power = argument;
  for (let n = 1; n <= 25; n += 2) {
    sum += power / n;
    power *= argument * argument;
  }
  return 2 * sum + exponent * Math.LN2;
}
