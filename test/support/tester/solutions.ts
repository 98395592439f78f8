/**
 * Two solutions for `raft test`, and the bugs that their authors have planted in them. The authors
 * had the guide and the paper, and have never seen the tester.
 */

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

/** A correct program. */
export interface Solution {
  readonly interpreter: string;
  /** The name of its file in this folder. */
  readonly file: string;
  readonly bugs: readonly PlantedBug[];
}

/** A mistake, as replacements in the text of a solution. */
export interface PlantedBug {
  readonly name: string;
  readonly mistake: string;
  readonly edits: readonly (readonly [old: string, replacement: string])[];
}

const read = (name: string) => readFileSync(fileURLToPath(new URL(name, import.meta.url)), "utf8");

/** Figure 2 in Python, written from the skeleton. */
export const PLAIN: Solution = {
  interpreter: "python3",
  file: "plain.py",
  bugs: JSON.parse(read("plain-bugs.json")) as PlantedBug[],
};

/** Functions in JavaScript, with a pre-vote, no-ops, pipelining and a fast way to back up. */
export const EXTENDED: Solution = {
  interpreter: "node",
  file: "extended.mjs",
  bugs: JSON.parse(read("extended-bugs.json")) as PlantedBug[],
};

/**
 * Writes a solution with `edits` into `directory`, and returns the command that starts it.
 *
 * @throws {Error} If the old text of an edit does not occur exactly once.
 */
export function writeProgram(
  directory: string,
  { interpreter, file }: Solution,
  edits: PlantedBug["edits"] = [],
): string[] {
  let text = read(file);
  for (const [old, replacement] of edits) {
    if (text.split(old).length !== 2) throw new Error(`${file} must contain this once: ${old}`);
    text = text.replace(old, () => replacement);
  }
  writeFileSync(join(directory, file), text);
  return [interpreter, join(directory, file)];
}
