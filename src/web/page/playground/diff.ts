/** Turns the edit of a rule into the lines of a diff. */

import type { Edit } from "../../../teaching/playground/rules.ts";

/** One line of a diff. */
export interface DiffLine {
  readonly change: "removed" | "added" | "kept";
  /** The line, without the indentation that all lines of the edit share. */
  readonly text: string;
}

/** Returns the lines of an edit. Equal lines at its beginning and at its end appear only once. */
export function diffOf({ find, replace }: Pick<Edit, "find" | "replace">): DiffLine[] {
  const removed = find.split("\n");
  const added = replace === "" ? [] : replace.split("\n");
  const indents = [...removed, ...added].map((line) => line.search(/\S/));
  const indent = Math.min(...indents.filter((column) => column >= 0));
  const before: string[] = [];
  const after: string[] = [];
  while (added.length > 0 && added[0] === removed[0]) {
    before.push(added.shift()!);
    removed.shift();
  }
  while (added.length > 0 && added.at(-1) === removed.at(-1)) {
    after.unshift(added.pop()!);
    removed.pop();
  }
  const lines = (change: DiffLine["change"], texts: readonly string[]) =>
    texts.map((text) => ({ change, text: text.slice(indent) }));
  return [
    ...lines("kept", before),
    ...lines("removed", removed),
    ...lines("added", added),
    ...lines("kept", after),
  ];
}
