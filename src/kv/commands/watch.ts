/** Implements `raft kv watch`. */

import { printableJson } from "../../base/text.ts";
import { eventJson } from "../../client/json.ts";
import type { KvClient, KvEvent } from "../../client/kv/types.ts";
import type { CommandContext } from "../../cli/command.ts";
import { EXIT, type ExitCode } from "../../cli/exit-codes.ts";
import { formatBytes } from "../../cli/output/entries.ts";
import type { Terminal } from "../../cli/output/terminal.ts";
import { formatListedValue } from "./keys.ts";
import { formatPrefixHint, type KvRequest, selectorOf } from "./request.ts";

/**
 * Prints the changes to a key or a prefix, until the user interrupts it or `request.count` is
 * reached. Reports the start and the end of each outage on standard error.
 *
 * @throws {RaftError} If the watch cannot start, or if changes would be missed.
 */
export async function watchKeys(
  request: KvRequest,
  kv: KvClient,
  { terminal, signal }: CommandContext,
): Promise<ExitCode> {
  const hint = formatPrefixHint(request);
  let isWaiting = false;
  const events = kv.watch(selectorOf(request), {
    from: request.fromRevision ?? undefined,
    signal,
    onStart(from) {
      if (terminal.stderrIsTerminal)
        terminal.printMessage(`Watching from revision ${from}. Press Ctrl-C to stop.${hint}`);
    },
    onUnavailable(reason, from) {
      if (reason === null) terminal.printMessage(`Resumed at revision ${from}.`);
      else if (!isWaiting) terminal.printMessage(`The watch is waiting: ${reason.summary}`);
      isWaiting = reason !== null;
    },
  });
  let remaining = request.count ?? Infinity;
  for await (const event of events) {
    await terminal.writeOutput(`${formatEvent(event, request, terminal)}\n`);
    if (--remaining === 0) return EXIT.success;
  }
  return EXIT.interrupted;
}

function formatEvent(event: KvEvent, { format }: KvRequest, terminal: Terminal): string {
  const { type, keyBytes, revision } = event;
  if (format === "json") return printableJson(eventJson(event));
  if (type === "delete") return `${revision}\tdelete\t${formatBytes(keyBytes)}`;
  return `${revision}\tput\t${formatBytes(keyBytes)}\t${formatListedValue(event.valueBytes, terminal)}`;
}
