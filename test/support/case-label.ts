/** Identifies the failing case in a test that loops over many cases. */

/**
 * Calls `run` and returns its result. If `run` throws, rethrows the error with `label` at the start
 * of the message.
 */
export function withCaseLabel<T>(label: string, run: () => T): T {
  try {
    return run();
  } catch (error) {
    throw new Error(`${label}: ${String(error)}`, { cause: error });
  }
}
