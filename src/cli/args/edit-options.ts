/** Changes the options of a command line, for a command that a message suggests. */

import { parseArgs } from "node:util";

/** Changes to the options before `--`. The arguments after it are the user's text or program. */
export interface OptionEdits {
  /** The names of long options to remove with their values, such as "data-dir". */
  readonly remove?: readonly string[];
  /** The values of long options to add, by name, unless the line already has that option. */
  readonly ensure?: Readonly<Record<string, string>>;
  /** The arguments to add after all other options. */
  readonly add?: readonly string[];
}

/** Returns a valid command line with `edits` applied. All other arguments keep their spelling. */
export function editOptions(
  argv: readonly string[],
  { remove = [], ensure = {}, add = [] }: OptionEdits,
): readonly string[] {
  const names = [...remove, ...Object.keys(ensure)];
  const { tokens } = parseArgs({
    args: [...argv],
    options: Object.fromEntries(names.map((name) => [name, { type: "string" }])),
    strict: false,
    tokens: true,
  });
  const options = tokens.filter((token) => token.kind === "option");
  const removedIndexes = options
    .filter(({ name }) => remove.includes(name))
    .flatMap(({ index, inlineValue }) => (inlineValue === true ? [index] : [index, index + 1]));
  const missing = Object.entries(ensure)
    .filter(([name]) => !options.some((option) => option.name === name))
    .flatMap(([name, value]) => [`--${name}`, value]);
  const end = argv.includes("--") ? argv.indexOf("--") : argv.length;
  const remaining = argv.slice(0, end).filter((_, index) => !removedIndexes.includes(index));
  return [...remaining, ...missing, ...add, ...argv.slice(end)];
}
