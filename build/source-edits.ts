/**
 * Edits source code while Bun loads it, without changing any file. The playground's switches and
 * the mutation tests both use this.
 */
import { readFileSync } from "node:fs";
import {
  type Edit,
  editsOfRule,
  RULE_NAMES,
  type RuleName,
} from "../src/teaching/playground/rules.ts";

/** The module that defines the edits of the rules. */
export const RULES_MODULE = "src/teaching/playground/rules.ts";

/** The module that says which rules are off. Only edited files and the bundler refer to it. */
const SWITCHES_MODULE = "src/web/worker/adapter/switches.ts";

/**
 * Returns `source` with the given edits, in their order.
 *
 * @param definedIn - The file that defines the edits, which the error tells the reader to update.
 * @throws {Error} If the code that an edit replaces does not occur exactly once.
 */
export function applyEdits(source: string, edits: readonly Edit[], definedIn: string): string {
  return edits.reduce((text, { file, find, replace }) => {
    const parts = text.split(find);
    if (parts.length === 2) return parts.join(replace);
    throw new Error(
      `${definedIn} quotes this code, which occurs ${parts.length - 1} times in ${file} instead of once:\n${find}\n` +
        `If you have changed that code, update "find" and "replace" in ${definedIn}.`,
    );
  }, source);
}

/** Returns a plugin that replaces the text of each of `files` with the result of `edit`. */
export function editingPlugin(
  files: readonly string[],
  edit: (source: string, file: string) => string,
): Bun.BunPlugin {
  return {
    name: "source edits",
    setup(build) {
      for (const file of new Set(files)) {
        build.onLoad({ filter: new RegExp(`${file.replaceAll("/", "[\\\\/]")}$`) }, ({ path }) => ({
          loader: "ts",
          contents: edit(readFileSync(path, "utf8"), file),
        }));
      }
    },
  };
}

/** The files into which `insertSwitches` inserts a switch. */
export const SWITCHED_FILES: readonly string[] = [
  ...new Set(RULE_NAMES.flatMap(editsOfRule).map(({ file }) => file)),
];

/** Returns the source of `file` with each edit of a rule as a choice at run time. */
export function insertSwitches(source: string, file: string): string {
  const edits = RULE_NAMES.flatMap((name) =>
    editsOfRule(name)
      .filter((edit) => edit.file === file)
      .map((edit) => ({ ...edit, replace: formatChoice(name, edit) })),
  );
  const toRoot = "../".repeat(file.split("/").length - 1);
  return `import { isRuleOff } from "${toRoot}${SWITCHES_MODULE}";\n${applyEdits(source, edits, RULES_MODULE)}`;
}

function formatChoice(name: RuleName, { find, replace }: Edit): string {
  const isOff = `isRuleOff("${name}")`;
  const [real, edited] = [find, replace].map((code) => /^( *const \w+ =) (.+);$/.exec(code));
  // A block would hide a constant from the lines after it.
  if (real && edited) return `${real[1]} ${isOff} ? (${edited[2]}) : (${real[2]});`;
  return `if (${isOff}) {\n${replace}\n} else {\n${find}\n}`;
}
