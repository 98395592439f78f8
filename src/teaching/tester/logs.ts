/** Compares and formats the logs that a program reports. */

import { printable } from "../../base/text.ts";
import type { LogIndex, Term } from "../../base/types.ts";
import type { ReportedEntry, Log } from "./protocol.ts";

/** The longest command that a story shows in full, in characters. */
const MAX_COMMAND_LENGTH = 20;

/** Checks whether two entries exist, and have the same term and command. */
export function isSameEntry(a: ReportedEntry | undefined, b: ReportedEntry | undefined): boolean {
  if (a === undefined || b === undefined || a[0] !== b[0]) return false;
  return a[1] === b[1] || JSON.stringify(a[1]) === JSON.stringify(b[1]);
}

/** Returns the last index up to which two logs are equal, or 0 if they differ from the start. */
export function commonIndexOf(a: Log, b: Log): LogIndex {
  let index = 0;
  while (isSameEntry(a[index], b[index])) index++;
  return index;
}

/** Returns the term of the last entry, or 0 for an empty log. */
export function lastTermOf(log: Log): Term {
  return log.at(-1)?.[0] ?? 0;
}

/** Compares two logs as §5.4.1 does. The result is positive if `a` is more up to date than `b`. */
export function compareLogs(a: Log, b: Log): number {
  return lastTermOf(a) - lastTermOf(b) || a.length - b.length;
}

/** Formats the command of an entry: "x1" or "no-op". */
export function formatCommand([, command]: ReportedEntry): string {
  if (command === null) return "no-op";
  const text = typeof command === "string" ? command : JSON.stringify(command);
  return printable(text.slice(0, MAX_COMMAND_LENGTH));
}

/** Formats an entry for a sentence: "x1 of term 2", or "no entry" if it does not exist. */
export function formatEntry(entry: ReportedEntry | undefined): string {
  if (entry === undefined) return "no entry";
  return `${entry[1] === null ? "a " : ""}${formatCommand(entry)} of term ${entry[0]}`;
}
