/** Formats values for the output of `raft kv`. */

import { printableJson } from "../../base/text.ts";
import { formatSize } from "../../diagnostics/format.ts";
import { truncateToWidth } from "../../diagnostics/terminal-width.ts";
import type { CommandContext } from "../../cli/command.ts";
import { formatBytes } from "../../cli/output/entries.ts";
import type { Terminal } from "../../cli/output/terminal.ts";

/** The size of the largest value that a terminal shows in full. It fills half of a small screen. */
const MAX_SHOWN_VALUE_BYTES = 1_000;
/** The number of terminal columns that remain of a larger value. */
const SHORTENED_VALUE_COLUMNS = 60;

/**
 * Formats a value for one line of `list` or `watch`. Shortens a large value if the output is a
 * terminal, where it would push the other keys off the screen.
 *
 * @param text - The escaped form of the whole value.
 */
export function formatListedValue(
  bytes: Uint8Array,
  { stdoutIsTerminal }: Terminal,
  text: string = formatBytes(bytes),
): string {
  if (!stdoutIsTerminal || bytes.length <= MAX_SHOWN_VALUE_BYTES) return text;
  // Limit the length as well as the width, because some characters take no column.
  const start = truncateToWidth(text.slice(0, MAX_SHOWN_VALUE_BYTES), SHORTENED_VALUE_COLUMNS);
  return `${start} (shortened from ${formatSize(bytes.length)}; --json shows all)`;
}

/**
 * Encodes a part of a list that an import may read later. On Windows, escapes all but ASCII unless
 * the output is a terminal, because Windows PowerShell 5.1 decodes redirected output in the
 * console's code page, which garbles UTF-8.
 */
export function formatListJson(
  value: unknown,
  { machine, terminal }: Pick<CommandContext, "machine" | "terminal">,
): string {
  const json = printableJson(value);
  if (machine.platform !== "win32" || terminal.stdoutIsTerminal) return json;
  return json.replace(
    /[^ -~]/g,
    (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}
