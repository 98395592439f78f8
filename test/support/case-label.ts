/** For tests that try many cases in one. */

/** What `run` gives; what it throws begins with `which` case that was. */
export function naming<T>(which: string, run: () => T): T {
  try {
    return run();
  } catch (error) {
    throw new Error(`${which}: ${String(error)}`, { cause: error });
  }
}
