/** Waits for a condition with a deadline, or for a fixed time. */

/** The default timeout for a command or for a wait on a condition. */
export const DEFAULT_TIMEOUT_MS = 30_000;

/** The error for a condition that did not become true in time. */
export class WaitTimeout extends Error {}

/**
 * Polls `condition` until it returns a value other than false, null or undefined, and returns that
 * value.
 *
 * @throws {WaitTimeout} If the timeout expires. The message contains `description`.
 */
export async function until<T>(
  description: string | (() => string),
  condition: () => T | Promise<T>,
  timeoutMs = DEFAULT_TIMEOUT_MS,
  intervalMs = 50,
): Promise<NonNullable<Exclude<T, false>>> {
  const deadlineMs = performance.now() + timeoutMs;
  for (;;) {
    const value = await condition();
    if (value !== false && value !== null && value !== undefined) {
      return value as NonNullable<Exclude<T, false>>;
    }
    if (performance.now() > deadlineMs) {
      const text = typeof description === "string" ? description : description();
      throw new WaitTimeout(`not within ${timeoutMs} ms: ${text}`);
    }
    await sleep(intervalMs);
  }
}

/** Resolves after `ms` milliseconds. To wait for a condition, use `until` instead. */
export function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => void setTimeout(resolve, ms));
}
