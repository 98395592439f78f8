/** Finds the third-party programs that tests and benchmarks run, and writes their scripts. */
import { execFileSync } from "node:child_process";
import { rmSync, writeFileSync } from "node:fs";
import { delimiter } from "node:path";

/**
 * Returns a message that names the Debian package to install, or null if `command` is installed.
 */
export function checkInstalled(command: string, debianPackage: string): string | null {
  return findCommand(command) === null
    ? `${command} is not installed; run 'apt-get install ${debianPackage}'`
    : null;
}

/** Runs `command --version` and returns the first capture group of `pattern` in the output. */
export function versionOf(command: string, pattern: RegExp): string {
  const output = execFileSync(findCommand(command) ?? command, ["--version"], { encoding: "utf8" });
  return pattern.exec(output)?.[1] ?? "unknown";
}

/**
 * Returns the path of a command, or null if it is not installed. Also searches the `sbin` directory
 * next to each `bin` in PATH, because a regular user's PATH omits them.
 */
export function findCommand(command: string): string | null {
  const folders = (process.env["PATH"] ?? "").split(delimiter);
  const all = folders.flatMap((folder) => [folder, folder.replace(/bin\/?$/, "sbin")]);
  return Bun.which(command, { PATH: all.join(delimiter) });
}

/**
 * Writes a file that a test will execute. A child process writes it, because a process that another
 * test's thread forks would inherit our open descriptor, and the file would fail with ETXTBSY.
 */
export function writeExecutable(path: string, contents: string | Uint8Array): void {
  const source = `${path}.contents`;
  writeFileSync(source, contents);
  execFileSync("install", ["-m", "755", source, path]);
  rmSync(source);
}
