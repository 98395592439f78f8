/** Defines the error for a list that `raft kv import` refuses, and the parts of its messages. */

import { truncateToWidth } from "../../../diagnostics/terminal-width.ts";
import { fromKeyString, type KeyString } from "../../../formats/kv/keys.ts";
import { formatBytes } from "../../../cli/output/entries.ts";

/** The number of terminal columns of a key or a field's name that an error message repeats. */
export const MAX_SHOWN_COLUMNS = 60;

const EXAMPLE = '{"keys": [{"key": "color", "value": "blue"}]}';
const FOREIGN_LISTS = "The output of 'consul kv export' and of 'etcdctl get -w json'";

/**
 * The remedy for a list of the wrong form. It names the other programs, because a user who reshapes
 * their output to match the example would store its base64 as text.
 */
export const LIST_FORM: string = `A list has the form ${EXAMPLE}, with plain text.\n${FOREIGN_LISTS} has base64 instead. Import it unchanged, with all its fields.`;

/** The remedy for a bare array. The warning comes first, because such an array often has base64. */
export const BARE_LIST_REMEDY: string = `${FOREIGN_LISTS} has base64. Import it unchanged, with all its fields.\nOnly if the values are plain text, give the list the form ${EXAMPLE}.`;

/** The reason why a list cannot be imported. */
export class KeyListError extends Error {
  readonly code: "INVALID_LIST" | "TOO_LARGE" | "KEY_LEASED";
  /** What the user can do about it, as a sentence. */
  readonly remedy: string;

  constructor(message: string, remedy: string, code: KeyListError["code"] = "INVALID_LIST") {
    super(message);
    this.remedy = remedy;
    this.code = code;
  }
}

/** Formats the start of a key for an error message, in quotes. */
export function formatKey(key: KeyString): string {
  const start = fromKeyString(key.slice(0, 4 * MAX_SHOWN_COLUMNS));
  return `"${truncateToWidth(formatBytes(start), MAX_SHOWN_COLUMNS)}"`;
}
