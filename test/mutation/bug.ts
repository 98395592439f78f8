/** Defines how mutation testing describes a bug. */

import type { Edit } from "../../src/teaching/playground/rules.ts";

/** A bug, together with the edit that inserts it into the source code. */
export interface Bug extends Edit {
  /** The name that selects this bug in `--only NAME`. */
  readonly name: string;
  /** One sentence that says how the patched program misbehaves. */
  readonly description: string;
  /** Further edits, if the bug needs more than one. */
  readonly extraEdits?: readonly Edit[];
  /**
   * The suites that must each detect the bug. A suite is the path of a test file, the simulator, or
   * the name of a campaign of `npm run chaos`.
   */
  readonly detectedBy: readonly string[];
}

/**
 * Returns the edit that disables an assertion on one line. A bug needs it to show that a suite's
 * own checks detect it, because the assertion would stop the node first.
 */
export function withoutAssertion(file: string, condition: string): Edit {
  return { file, find: `assert(${condition},`, replace: "assert(true," };
}

/** Returns all edits of a bug, in the order in which they must be applied. */
export function editsOf(bug: Bug): readonly Edit[] {
  return [bug, ...(bug.extraEdits ?? [])];
}
