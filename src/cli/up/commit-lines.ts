/**
 * Tells the user at a node's terminal about newly committed user entries. It polls the node, so
 * that the output adds no work to a write.
 */

import { type Clock, sleep } from "../../base/os/clock.ts";
import type { NodeHandle } from "../../node/types.ts";
import type { Logger } from "../output/logger.ts";

/** The interval between two checks for new entries, and thus the shortest between two lines. */
const POLL_INTERVAL_MS = 500;
/** The time without a new entry that ends a burst of entries. */
const BURST_GAP_MS = 1_500;
/** The number of lines at the start of a burst that are logged without a delay. */
const MAX_IMMEDIATE_LINES = 3;
/** The interval between the later lines of a burst, which would otherwise bury other messages. */
const BURST_LINE_INTERVAL_MS = 5_000;

/**
 * Logs the index of the node's last committed user entry when it grows, until `signal` is aborted.
 * Under lasting load, a line covers several seconds. A last line follows when the load ends.
 */
export async function logCommits(
  node: Pick<NodeHandle, "lastClientIndex">,
  log: Logger,
  clock: Clock,
  signal: AbortSignal,
): Promise<void> {
  let seen = { index: 0, atMs: -Infinity };
  let logged = seen;
  let burstLineCount = 0;
  while (!signal.aborted) {
    const [index, atMs] = [node.lastClientIndex() ?? 0, clock.monotonicMs()];
    if (index > seen.index) seen = { index, atMs };
    if (atMs - seen.atMs >= BURST_GAP_MS) burstLineCount = 0;
    const isDue =
      burstLineCount < MAX_IMMEDIATE_LINES || atMs - logged.atMs >= BURST_LINE_INTERVAL_MS;
    if (index > logged.index && isDue) {
      log({ event: "log.committed", message: `committed up to entry ${index}` });
      logged = { index, atMs };
      burstLineCount++;
    }
    await sleep(clock, POLL_INTERVAL_MS, signal);
  }
}

/**
 * Returns a logger that omits the lines of {@link logCommits}. The nodes of `raft up --local`
 * always send those lines, because only their parent process knows whether the output is a
 * terminal.
 */
export function withoutCommits(log: Logger): Logger {
  return (record) => {
    if (record.event !== "log.committed") log(record);
  };
}
