/** Formats a command of the key-value store as one line of text. */

import { MAX_LABEL_BYTES } from "../trace/events.ts";
import { formatStoreCommand } from "./store-command.ts";

/** The default limit on the text of a command, in UTF-16 code units. */
const MAX_COMMAND_LENGTH = 1_000;

/**
 * Formats the payload of a command: `put color = blue`.
 *
 * @param maxLength - The limit in UTF-16 code units. A longer text is cut, and ends with "…".
 * @returns Null if the part of the command that would be shown cannot be decoded.
 */
export function formatCommand(payload: Uint8Array, maxLength = MAX_COMMAND_LENGTH): string | null {
  const text = formatStoreCommand(payload, maxLength);
  if (text === null || text.length <= maxLength) return text;
  // Do not leave half of a surrogate pair.
  return `${text.slice(0, maxLength - 1).replace(/[\ud800-\udbff]$/, "")}…`;
}

/** Formats the payload of a command for the web page, in up to `MAX_LABEL_BYTES` code units. */
export function formatCommandLabel(payload: Uint8Array): string {
  return formatCommand(payload, MAX_LABEL_BYTES) ?? "unreadable command";
}
