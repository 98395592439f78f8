/** What the figures were measured on and with: the machine, the commit, the executable, and a hash
 *  of the work, so that two reports can be told apart or compared. */
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { readFileSync, statfsSync } from "node:fs";
import { cpus, release, totalmem, type } from "node:os";
import type { Scenario } from "./scenario.ts";

export interface Setting {
  readonly machine: string;
  /** What the executable says of itself: its version, and the commit that it was built from. */
  readonly version: string;
  /** Of the sources, of the load and the scenarios that is. */
  readonly commit: string;
  /** First digits of the executable's SHA-256. */
  readonly executable: string;
  /** First digits of the SHA-256 of what was asked for: equal work has equal hashes. */
  readonly work: string;
}

const HASH_DIGITS = 12;

export function settingOf(options: {
  readonly directory: string;
  readonly executable: string;
  readonly scenarios: readonly Scenario[];
  readonly seconds: number;
  readonly seed: number;
}): Setting {
  const { directory, executable, seconds, seed } = options;
  const scenarios = options.scenarios.map(({ name, settings }) => ({ name, settings }));
  return {
    machine: `${machineText()}, ${fileSystemOf(directory)}`,
    version: execFileSync(executable, ["version"], { encoding: "utf8" }).trim(),
    commit: commitHere(),
    executable: digest(readFileSync(executable)),
    work: digest(JSON.stringify({ scenarios, seconds, seed })),
  };
}

/** The head of a report: on what it ran, and what ran. */
export function headLines(setting: Setting): readonly string[] {
  const { machine, version, executable, commit } = setting;
  return [
    `machine:    ${machine}`,
    `what ran:   ${version}, SHA-256 ${executable}...; measured by commit ${commit}`,
  ];
}

export function machineText(): string {
  const processors = cpus();
  const model = processors[0]?.model.trim() ?? "processor unknown";
  const gib = Math.round(totalmem() / 2 ** 30);
  return `${processors.length} x ${model}, ${gib} GiB, ${type()} ${release()}, Bun ${Bun.version}`;
}

/** Linux's number of a file system as a name. */
export function fileSystemOf(directory: string): string {
  const names: Record<number, string> = {
    0xef53: "ext4",
    0x9123683e: "btrfs",
    0x58465342: "xfs",
    0x01021994: "tmpfs",
    0x794c7630: "overlayfs",
    0x2fc12fc1: "zfs",
    0x6969: "nfs",
  };
  const number = statfsSync(directory).type;
  return names[number] ?? `0x${number.toString(16)}`;
}

/** What is checked out, with "+" when files differ from it. */
export function commitHere(): string {
  const git = (...args: string[]) =>
    execFileSync("git", args, { cwd: import.meta.dir, encoding: "utf8", stdio: "pipe" }).trim();
  try {
    const isChanged = git("status", "--porcelain", "--untracked-files=no") !== "";
    return git("rev-parse", "--short", "HEAD") + (isChanged ? "+" : "");
  } catch {
    return "unknown";
  }
}

function digest(bytes: string | Uint8Array): string {
  return createHash("sha256").update(bytes).digest("hex").slice(0, HASH_DIGITS);
}
