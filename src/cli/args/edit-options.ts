/** Changes the options of a command line, for a suggested command or a child process. */

import { parseArgs } from "node:util";

/** Changes to the options before `--`. The arguments after it are the user's text or program. */
export interface OptionEdits {
  /** The names of long options to remove with their values, such as "data-dir". */
  readonly remove?: readonly string[];
  /** The flags to remove, which take no value, by name. The alias "d" turns `-dv` into `-v`. */
  readonly removeFlags?: Readonly<Record<string, { readonly alias?: string }>>;
  /** The values of long options to add, by name, unless the line already has that option. */
  readonly ensure?: Readonly<Record<string, string>>;
  /** The arguments to add after all other options. */
  readonly add?: readonly string[];
}

/** Returns a valid command line with `edits` applied. All other arguments keep their spelling. */
export function editOptions(
  argv: readonly string[],
  { remove = [], removeFlags = {}, ensure = {}, add = [] }: OptionEdits,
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
  const isRemovedFlag = (option: { readonly name: string }): boolean =>
    Object.entries(removeFlags).some(([name, { alias }]) => [name, alias].includes(option.name));
  const remaining = argv.slice(0, end).flatMap((argument, index) => {
    if (removedIndexes.includes(index)) return [];
    // One argument can combine several short options.
    const combined = options.filter((option) => option.index === index);
    if (!combined.some(isRemovedFlag)) return [argument];
    const letters = combined.filter((option) => !isRemovedFlag(option)).map(({ name }) => name);
    return letters.length === 0 ? [] : [`-${letters.join("")}`];
  });
  return [...remaining, ...missing, ...add, ...argv.slice(end)];
}
