/**
 * Checks that the writes of one client that succeed take effect in call order, while other writes
 * of that client time out or are aborted.
 */

import type { Random } from "../../../src/base/random.ts";
import type { SimClient } from "../../../src/teaching/simulator/client.ts";
import { between, pick } from "../../../src/teaching/simulator/random-streams.ts";

/** The options that decide when a write gives up. */
export interface WriteLimits {
  readonly timeoutMs: number;
  readonly signal?: AbortSignal;
}

/**
 * Starts one write before it returns. Resolves with the index or revision of the write, or with
 * null if the write has failed.
 */
type OrderedWrite = (limits: WriteLimits) => Promise<number | null>;

/** The timeout of a write that should outlast most faults, in election timeouts. */
const LONG_TIMEOUT_ELECTIONS = 8;
/** The longest times after which a write times out early or is aborted, in election timeouts. */
const SHORT_TIMEOUT_ELECTIONS = [0.002, 0.02, 0.3];
/** The longest pauses between two calls, in election timeouts. A pause of 0 merges them. */
const PAUSE_ELECTIONS = [0, 0.002, 0.02, 0.3];

/**
 * Makes several overlapping writes in `program`, of which some give up early, and waits for all.
 *
 * @returns A description of the violation, or null if the successful writes are in call order.
 */
export async function checkCallOrder(
  program: SimClient,
  random: Random,
  electionTimeoutMs: number,
  write: OrderedWrite,
): Promise<string | null> {
  const drawMs = (elections: readonly number[]): number =>
    electionTimeoutMs * pick(random, elections) * random();
  const drawLimits = (): WriteLimits => {
    const timeoutMs = electionTimeoutMs * LONG_TIMEOUT_ELECTIONS;
    const roll = random();
    if (roll < 0.6) return { timeoutMs };
    if (roll < 0.8) return { timeoutMs: drawMs(SHORT_TIMEOUT_ELECTIONS) };
    const controller = new AbortController();
    void program.sleep(drawMs(SHORT_TIMEOUT_ELECTIONS)).then(() => controller.abort());
    return { timeoutMs, signal: controller.signal };
  };
  const writes: Promise<number | null>[] = [];
  for (let left = between(random, 3, 6); left > 0; left--) {
    const pauseMs = drawMs(PAUSE_ELECTIONS);
    if (pauseMs > 0 && writes.length > 0) await program.sleep(pauseMs);
    const result = write(drawLimits());
    // An exception must wait for `Promise.all` below, instead of being an unhandled rejection.
    result.catch(() => {});
    writes.push(result);
  }
  const results = await Promise.all(writes);
  const positions = results.filter((position) => position !== null);
  if (positions.every((position, at) => at === 0 || position > positions[at - 1]!)) return null;
  const list = results.map((position) => position ?? "failed").join(", ");
  return `the writes of ${program.host} took effect out of call order: ${list}`;
}
