/** The form of the project rules that `test/project/tidy.test.ts` enforces. */

/** The text of each file, by its path from the project root with forward slashes. */
export type Files = Readonly<Record<string, string>>;

/** A rule about the project's files, with examples that test the rule itself. */
export interface Rule {
  /** The rule as a statement. It becomes the title of the tests. */
  readonly title: string;
  /** Returns one message for each violation of the rule. */
  readonly check: (files: Files) => string[];
  /** Examples that the rule must reject. They reveal a rule that no longer detects anything. */
  readonly invalid: readonly Files[];
  /** Similar examples that the rule must accept. */
  readonly valid: readonly Files[];
}

/** Returns a check that applies `checkFile` to each file whose path matches `paths`. */
export function forEachFile(
  paths: RegExp,
  checkFile: (text: string, path: string, files: Files) => string[],
): Rule["check"] {
  return (files) =>
    Object.entries(files)
      .filter(([path]) => paths.test(path))
      .flatMap(([path, text]) => checkFile(text, path, files).map((each) => `${path}: ${each}`));
}
