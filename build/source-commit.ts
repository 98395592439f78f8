/** Finds the commit that `raft version` names. */

/**
 * The Git pathspecs of the files from which the executable is built. They list whole folders with
 * exceptions, so that a new file counts unless it is known to be irrelevant.
 */
const INPUTS = [
  "src",
  "build",
  "LICENSE",
  "package.json",
  "package-lock.json",
  "tsconfig.json",
  // Internal documents have uppercase names. The guides, which are compiled in, do not.
  ":(exclude,glob)**/[A-Z]*.md",
  ":(exclude)src/docs/examples",
  // The subfolders of `build` only package the finished executable.
  ":(exclude,glob)build/*/**",
];

/**
 * Returns the last commit that changed an input of the executable, followed by `+` if an input has
 * uncommitted changes. Returns "unknown" outside a Git repository.
 *
 * @param root - The root directory of the project.
 */
export function sourceCommit(root: string): string {
  const git = (...args: string[]) => {
    try {
      const run = Bun.spawnSync(["git", ...args, "--", ...INPUTS], { cwd: root, stderr: "ignore" });
      return run.exitCode === 0 ? run.stdout.toString().trim() : "";
    } catch {
      return "";
    }
  };
  const last = git("log", "-1", "--format=%h");
  return last === "" ? "unknown" : last + (git("status", "--porcelain") === "" ? "" : "+");
}
