/** Describes what `checkStateMachine` has found, with the likely cause and the remedy. */

import { printable } from "../base/text.ts";
import type { ValueDifference } from "./value-tree.ts";

/** The length at which a message cuts off a value, in characters. */
const MAX_SHOWN_LENGTH = 200;

/** The likely causes of a difference between two replicas, each with its remedy. */
export const CAUSES = {
  global: (call: string) =>
    `the state machine calls ${call}. Put the value into the command, or derive it from the third argument of apply(), which has index and timeMs.`,
  initial:
    "initial() returns a different state on each call. Create IDs and timestamps in a command.",
  sharedInitial:
    "initial() returns an object that apply() has changed. Create every object inside initial().",
  outside:
    "apply() uses something other than its arguments, such as a module-level variable or a random ID. Move it into the state or the command.",
  restore:
    "a snapshot loses or changes this part of the state. Check snapshot() and restore(). If the part may differ, as a cache may, omit it with the option select.",
  afterRestore:
    "apply() depends on something that a snapshot does not restore, such as a field of a class, the order of a Map, an object that two values share, or a module-level variable.",
  mutatedSnapshot:
    "snapshot() returns objects that apply() mutates. A large snapshot is encoded while further commands are applied, so return copies.",
} as const;

/** Formats a difference between the two named replicas, on several lines. */
export function formatDifference(
  { path, values }: ValueDifference,
  names: readonly [string, string],
  cause: string,
): string {
  const [a, b] = values;
  let common = 0;
  while (common < a.length && a[common] === b[common]) common++;
  // Skip a long common beginning, so that the part that differs is visible.
  const start = common < MAX_SHOWN_LENGTH ? 0 : common - MAX_SHOWN_LENGTH / 2;
  const end = start + MAX_SHOWN_LENGTH;
  const shorten = (text: string): string =>
    `${start > 0 ? "..." : ""}${printable(text.slice(start, end))}${text.length > end ? "..." : ""}`;
  return [
    `  path: ${path}`,
    `  ${names[0]}: ${shorten(a)}`,
    `  ${names[1]}: ${shorten(b)}`,
    `Likely cause: ${cause}`,
  ].join("\n");
}

/** Returns the error of a failed check, which ends with the options that repeat the run. */
export function checkFailedError(
  { message, cause }: Pick<Error, "message" | "cause">,
  seed: number,
  commands: number,
): Error {
  const advice = `To repeat this run, pass { seed: ${seed}, commands: ${commands} }.`;
  return new Error(`${message}\n${advice}`, cause === undefined ? {} : { cause });
}
