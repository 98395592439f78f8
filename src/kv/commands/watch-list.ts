/** Implements `raft kv watch --list`. */

import { sleep } from "../../base/os/clock.ts";
import { isRaftError } from "../../client/errors.ts";
import { isOutage } from "../../client/kv/errors.ts";
import { hashList, MIN_LIST_INTERVAL_MS, waitForListChange } from "../../client/kv/list-changes.ts";
import type { KvClient } from "../../client/kv/types.ts";
import type { CommandContext } from "../../cli/command.ts";
import { EXIT, type ExitCode } from "../../cli/exit-codes.ts";
import { printKeys } from "./list.ts";
import type { WatchRequest } from "./watch.ts";

/**
 * Prints the keys with a prefix now and whenever their keys or values differ, until the user
 * interrupts it or `request.count` is reached. Reports each outage on standard error.
 *
 * @throws {RaftError} If the first list cannot be read, or if the cluster has been replaced.
 */
export async function watchList(
  request: WatchRequest,
  kv: KvClient,
  context: CommandContext,
): Promise<ExitCode> {
  const { key: prefix, format } = request;
  const { clock, signal, terminal } = context;
  let remaining = request.count;
  let printedHash: string | null = null;
  let isWaiting = false;
  while (!signal.aborted) {
    const nextMs = clock.monotonicMs() + MIN_LIST_INTERVAL_MS;
    try {
      const pages = await Array.fromAsync(kv.listPages({ prefix }, { signal }));
      const { revision } = pages[0]!;
      if (isWaiting) terminal.printMessage(`Resumed at revision ${revision}.`);
      isWaiting = false;
      const hash = hashList(pages.flatMap(({ entries }) => entries));
      if (hash !== printedHash) {
        printedHash = hash;
        await printKeys(request, pages, context);
        if (format === "text") await terminal.writeOutput("\n");
        if (--remaining === 0) return EXIT.success;
      }
      await waitForListChange(kv, prefix, revision, signal);
    } catch (error) {
      if (signal.aborted) break;
      // After a compaction between two pages, the next read simply starts at a later revision.
      if (!isRaftError(error, "COMPACTED")) {
        if (printedHash === null || !isOutage(error)) throw error;
        if (!isWaiting) terminal.printMessage(`The watch is waiting: ${error.summary}`);
        isWaiting = true;
      }
    }
    await sleep(clock, Math.max(0, nextMs - clock.monotonicMs()), signal);
  }
  return EXIT.interrupted;
}
