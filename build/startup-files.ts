/**
 * Checks which files the compiled executable opens at startup.
 *
 * Users start the executable in arbitrary directories. It must never load a `.env` file, a
 * `bunfig.toml`, a `node_modules` directory or a native add-on from there.
 */
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";

const FORBIDDEN_PATH = /(^|\/)(node_modules|prebuilds|\.env[^/]*|bunfig\.toml|[^/]*\.node)(\/|$)/;

const TIMEOUT_MS = 30_000;

/**
 * Runs `file version` under strace in a directory that contains untrusted files.
 *
 * @returns Null if the check passed, or a sentence that says why it was skipped.
 * @throws {Error} If the executable accessed one of the untrusted files, or failed to run.
 */
export function checkStartupFiles(file: string): string | null {
  const strace = Bun.which("strace");
  if (strace === null)
    return "Skipped the check of files opened at startup, because strace is not installed.";
  // TMPDIR can name a directory that is gone, and no other step of the build needs one.
  const parent = existsSync(tmpdir()) ? tmpdir() : dirname(file);
  const directory = mkdtempSync(join(parent, "raft-bait-"));
  try {
    createUntrustedFiles(directory);
    const trace = join(directory, "trace");
    const command = [strace, "-f", "-e", "trace=file", "-o", trace, file, "version"];
    const run = Bun.spawnSync(command, { cwd: directory, timeout: TIMEOUT_MS, stdin: "ignore" });
    const output = `${run.stdout}${run.stderr}`;
    if (/PTRACE|ptrace/.test(output))
      return "Skipped the check of files opened at startup, because tracing is not permitted.";
    if (run.exitCode !== 0)
      throw new Error(
        `the executable fails in a directory that contains untrusted files:\n${output}`,
      );
    const paths = parseAccessedPaths(readFileSync(trace, "utf8"));
    if (paths.length === 0)
      throw new Error("the check does not work, because strace recorded no opened file");
    const forbiddenPaths = paths.filter((path) =>
      FORBIDDEN_PATH.test(path.slice(path.startsWith(file) ? file.length : 0)),
    );
    if (forbiddenPaths.length === 0) return null;
    throw new Error(
      `the executable accesses files that it must not trust: ${forbiddenPaths.join(", ")}`,
    );
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

/** Returns the distinct paths in the output of `strace -e trace=file`. */
function parseAccessedPaths(trace: string): string[] {
  const paths = [...trace.matchAll(/"((?:[^"\\]|\\.)*)"/g)].map((match) => match[1] ?? "");
  return [...new Set(paths.filter((path) => path !== ""))];
}

function createUntrustedFiles(directory: string): void {
  for (const name of ["node_modules/msgpackr-extract", "prebuilds/linux-x64"]) {
    mkdirSync(join(directory, name), { recursive: true });
    writeFileSync(join(directory, name, "index.node"), "bait");
  }
  writeFileSync(join(directory, ".env"), "RAFT_BAIT=1\n");
  writeFileSync(join(directory, "bunfig.toml"), 'preload = ["./bait.ts"]\n');
  writeFileSync(join(directory, "bait.ts"), "throw new Error('bait taken');\n");
}
