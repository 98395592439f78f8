/**
 * Defines the only failure after which CI runs a test or campaign once more: its cluster did not
 * start in time, so nothing was tested. A later timeout is never retried, because many tests check
 * a safety property by waiting, for example until a command that has lost its lock is killed.
 */
import { WaitTimeout } from "../support/e2e/wait.ts";

/** Matches the message of an error from `setUp`, and the start of its stack trace. */
export const SETUP_FAILURE = /^(Error: )?the set-up timed out: /;

/** Waits for a step that only prepares a test, and marks its timeout as a `SETUP_FAILURE`. */
export async function setUp<T>(step: Promise<T>): Promise<T> {
  try {
    return await step;
  } catch (error) {
    if (!(error instanceof WaitTimeout)) throw error;
    throw new Error(`the set-up timed out: ${error.message}`, { cause: error });
  }
}
