/** Tests the lock that allows only one process to use a data directory. */

import { spawn } from "node:child_process";
import { existsSync, mkdirSync, rmSync, writeFileSync } from "node:fs";
import { hostname } from "node:os";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { openRealDisk } from "../../../../src/base/os/real-disk.ts";
import type { LockHolder } from "../../../../src/storage/directory/lock-holder.ts";
import {
  acquireLock,
  type DirectoryLock,
  lockHolder,
} from "../../../../src/storage/directory/lock.ts";
import { temporaryDirectory } from "../../../support/temporary-directory.ts";

const HOLDER: LockHolder = {
  user: "ana",
  host: hostname(),
  pid: process.pid,
  address: "",
  machineBootId: null,
  sinceMs: 5,
};

const LOCK_MODULE = join(import.meta.dirname, "../../../../src/storage/directory/lock.ts");

const POLL_OPTIONS = { timeout: 20_000, interval: 5 };

/** Acquires the lock on `directory`, and throws if the directory is already locked. */
function mustAcquireLock(directory: string, holder = HOLDER): DirectoryLock {
  const result = acquireLock(directory, holder);
  if (!result.ok) throw new Error("the directory is already locked");
  return result.lock;
}

/**
 * Runs `script` in a child process in which `directory`, `acquireLock`, `lockHolder` and `Database`
 * are defined.
 *
 * @returns A live view of the child's output and of whether the child has exited.
 */
function runInChildProcess(
  directory: string,
  script: string,
): { readonly output: string; hasExited: boolean } {
  const file = join(temporaryDirectory("identity"), "script.ts");
  const preamble = [
    `import { acquireLock, lockHolder } from ${JSON.stringify(LOCK_MODULE)};`,
    `import { Database } from "bun:sqlite";`,
    `const directory = ${JSON.stringify(directory)};`,
  ];
  writeFileSync(file, [...preamble, script].join("\n"));
  const child = spawn(process.execPath, [file], { stdio: ["ignore", "pipe", "inherit"] });
  onTestFinished(() => void child.kill("SIGKILL"));
  const state = { output: "", hasExited: false };
  child.stdout.on("data", (chunk: Buffer) => (state.output += chunk.toString()));
  child.once("close", () => (state.hasExited = true));
  return state;
}

describe("acquireLock on a data directory", () => {
  it("fails and names the holder if the directory is already locked", () => {
    const directory = temporaryDirectory("identity");
    expect(lockHolder(directory)).toBeNull();
    const lock = mustAcquireLock(directory);
    expect(acquireLock(directory, { ...HOLDER, user: "bob" })).toEqual({
      ok: false,
      holder: HOLDER,
    });
    expect(lockHolder(directory)).toEqual({ holder: HOLDER });
    const holder = { ...HOLDER, address: "10.0.0.7:7401" };
    lock.updateHolder(holder);
    expect(lockHolder(directory)).toEqual({ holder });
    lock.release();
    expect(lockHolder(directory)).toBeNull();
    mustAcquireLock(directory).release();
  });

  it("escapes terminal control characters in the description of the holder", () => {
    const directory = temporaryDirectory("identity");
    const evil = "a\u001b[8m\n\u202e";
    const lock = mustAcquireLock(directory, { ...HOLDER, user: evil, host: evil, address: evil });
    const shown = "a\\x1b[8m\\n\\u202e";
    const holder = { user: shown, host: shown, address: shown };
    expect(lockHolder(directory)).toMatchObject({ holder });
    lock.release();
  });

  it("can remove the files and the directory that it created when the lock is released", () => {
    const directory = join(temporaryDirectory("identity"), "4");
    mustAcquireLock(directory).release(true);
    expect(existsSync(directory)).toBe(false);
    mkdirSync(directory);
    mustAcquireLock(directory).release(true);
    expect(openRealDisk(directory, false).list()).toEqual([]);
  });

  it("admits only one holder if the lock file is deleted while another process waits", async () => {
    const directory = temporaryDirectory("identity");
    const first = mustAcquireLock(directory);
    const other = runInChildProcess(
      directory,
      `console.log("waiting");
      console.log(acquireLock(directory, ${JSON.stringify(HOLDER)}).ok);
      setTimeout(() => {}, 10_000);`,
    );
    await expect.poll(() => other.output, POLL_OPTIONS).toContain("waiting");
    await new Promise((resolve) => setTimeout(resolve, 50));
    first.release(true);
    const second = acquireLock(directory, HOLDER);
    await expect.poll(() => other.output, POLL_OPTIONS).toMatch(/true|false/);
    if (second.ok) second.lock.release();
    expect(other.output.includes("true")).toBe(!second.ok);
  });

  it("releases the lock even if the file that names the holder cannot be deleted", () => {
    const directory = temporaryDirectory("identity");
    const lock = mustAcquireLock(directory);
    // Replace the file with a directory, which not even root can unlink.
    rmSync(join(directory, "lock.holder"));
    mkdirSync(join(directory, "lock.holder"));
    lock.release();
    expect(lockHolder(directory)).toBeNull();
  });
});

describe("lockHolder (checks who has locked a data directory)", () => {
  /** Returns a script that calls `lockHolder` repeatedly and prints how often it found a holder. */
  const checkingScript = (count: number): string =>
    `let held = 0;
    for (let i = 0; i < ${count}; i++) if (lockHolder(directory) !== null) held++;
    console.log(held);`;

  it("reports an unused directory as unlocked even while other processes run the same check", async () => {
    const directory = temporaryDirectory("identity");
    mustAcquireLock(directory).release();
    const checkers = [1, 2, 3].map(() => runInChildProcess(directory, checkingScript(2_000)));
    await expect.poll(() => checkers.every(({ hasExited }) => hasExited), POLL_OPTIONS).toBe(true);
    expect(checkers.map(({ output }) => output)).toEqual(["0\n", "0\n", "0\n"]);
  });

  it("lets a starting node acquire the lock even if the check stalls for a second", async () => {
    const directory = temporaryDirectory("identity");
    mustAcquireLock(directory).release();
    const other = runInChildProcess(
      directory,
      `const database = new Database(directory + "/lock", { readonly: true });
      database.run("BEGIN");
      database.query("SELECT count(*) FROM sqlite_master").get();
      console.log("checking");
      setTimeout(() => database.run("COMMIT"), 1_000);`,
    );
    await expect.poll(() => other.output, POLL_OPTIONS).toContain("checking");
    mustAcquireLock(directory).release();
  });

  it("lets a node acquire the lock even if another process runs the check in a tight loop", async () => {
    const directory = temporaryDirectory("identity");
    mustAcquireLock(directory).release();
    const checker = runInChildProcess(
      directory,
      `console.log("checking"); for (;;) lockHolder(directory);`,
    );
    await expect.poll(() => checker.output, POLL_OPTIONS).toContain("checking");
    for (let start = 0; start < 50; start++) {
      mustAcquireLock(directory).release();
      await new Promise((resolve) => setTimeout(resolve, 1));
    }
    expect(checker.hasExited).toBe(false);
  });
});
