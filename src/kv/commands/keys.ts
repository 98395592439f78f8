/** Formats values for the text output of `raft kv`. */

import { formatSize } from "../../diagnostics/format.ts";
import { truncateToWidth } from "../../diagnostics/terminal-width.ts";
import { formatBytes } from "../../cli/output/entries.ts";
import type { Terminal } from "../../cli/output/terminal.ts";

/** The size of the largest value that a terminal shows in full. It fills half of a small screen. */
const MAX_SHOWN_VALUE_BYTES = 1_000;
/** The number of terminal columns that remain of a larger value. */
const SHORTENED_VALUE_COLUMNS = 60;

/**
 * Formats a value for one line of `list` or `watch`. Shortens a large value if the output is a
 * terminal, where it would push the other keys off the screen.
 */
export function formatListedValue(bytes: Uint8Array, { stdoutIsTerminal }: Terminal): string {
  const text = formatBytes(bytes);
  if (!stdoutIsTerminal || bytes.length <= MAX_SHOWN_VALUE_BYTES) return text;
  // Limit the length as well as the width, because some characters take no column.
  const start = truncateToWidth(text.slice(0, MAX_SHOWN_VALUE_BYTES), SHORTENED_VALUE_COLUMNS);
  return `${start} (shortened from ${formatSize(bytes.length)}; --json shows all)`;
}
