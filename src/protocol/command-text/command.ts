/** Formats the command of a state machine as one line of text. */

import { MAX_LABEL_BYTES } from "../../trace/events.ts";
import {
  byteArrayIn,
  PREFIX_BYTES,
  readPrefix,
  RESERVED_NAME,
  type StateMachineRow,
} from "../state-machines.ts";
import { formatStoreCommand } from "./store-command.ts";

/** The default limit on the text of a command, in UTF-16 code units. */
const MAX_COMMAND_LENGTH = 1_000;

/**
 * Formats the payload of a command, without the name of its state machine.
 *
 * @param name - The name of the state machine, or null if it is unknown.
 * @param maxLength - The limit in UTF-16 code units. A longer text is cut, and ends with "…".
 * @returns Null if the part of the command that would be shown cannot be decoded.
 */
export function formatCommand(
  payload: Uint8Array,
  name: string | null,
  maxLength = MAX_COMMAND_LENGTH,
): string | null {
  const content = payload.subarray(PREFIX_BYTES);
  const encoded = name === RESERVED_NAME ? byteArrayIn(content) : null;
  const text = encoded === null ? null : formatStoreCommand(encoded, maxLength);
  return text === null ? null : shorten(text, maxLength);
}

/**
 * Formats the payload of a command for the web page: `put color = blue`.
 *
 * @param rows - The known state machines. If the command's state machine is not among them, the
 *   label shows its ID instead of its name.
 * @param maxLength - The maximum length of the label, in UTF-16 code units.
 */
export function formatCommandLabel(
  payload: Uint8Array,
  rows: readonly Pick<StateMachineRow, "id" | "name">[],
  maxLength = MAX_LABEL_BYTES,
): string {
  const prefix = readPrefix(payload, 0, payload.length);
  if (prefix === null) return "malformed command";
  const name = rows.find(({ id }) => id === prefix.id)?.name ?? null;
  const text = formatCommand(payload, name, maxLength) ?? "unreadable command";
  if (name === RESERVED_NAME) return text;
  return shorten(`${name ?? `state machine ${prefix.id}`}: ${text}`, maxLength);
}

function shorten(text: string, maxLength: number): string {
  if (text.length <= maxLength) return text;
  // Do not leave half of a surrogate pair.
  return `${text.slice(0, maxLength - 1).replace(/[\ud800-\udbff]$/, "")}…`;
}
