/**
 * Describes the conditions of a benchmark: the machine, the commit, the executable and the
 * workload. A reader needs these to decide whether two reports are comparable.
 */
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { readFileSync, statfsSync } from "node:fs";
import { cpus, release, totalmem, type } from "node:os";
import { noSyscallsReason } from "./costs.ts";
import { formatNetwork } from "./network.ts";
import type { Scenario } from "./scenario.ts";

/** The conditions under which a benchmark ran. */
export interface BenchConditions {
  readonly machine: string;
  readonly network: string;
  /** The output of `raft version`, which includes the commit that the executable was built from. */
  readonly version: string;
  /** The commit of the checkout that provided the benchmark scripts and scenarios. */
  readonly commit: string;
  /** The first hex digits of the executable's SHA-256 hash. */
  readonly executable: string;
  /**
   * A hash of the scenarios, duration and seed. Two reports with the same hash ran the same
   * workload.
   */
  readonly workloadHash: string;
}

const HASH_DIGITS = 12;
/** The size of the socket buffers that a node requests (udp-socket.ts). */
const REQUESTED_BUFFER_BYTES = 4 << 20;

/** Collects the conditions under which the given scenarios are about to run. */
export function collectConditions(options: {
  readonly directory: string;
  readonly executable: string;
  readonly scenarios: readonly Scenario[];
  readonly seconds: number;
  readonly seed: number;
}): BenchConditions {
  const { directory, executable, seconds, seed } = options;
  const scenarios = options.scenarios.map(({ name, settings }) => ({ name, settings }));
  const local = options.scenarios.flatMap(({ name, usesLoopback }) =>
    usesLoopback === true ? name : [],
  );
  return {
    machine: `${formatMachine()}, ${fileSystemOf(directory)}`,
    network: formatNetwork() + (local.length === 0 ? "" : `; loopback for ${local.join(", ")}`),
    version: execFileSync(executable, ["version"], { encoding: "utf8" }).trim(),
    commit: currentCommit(),
    executable: digest(readFileSync(executable)),
    workloadHash: digest(JSON.stringify({ scenarios, seconds, seed })),
  };
}

/** Formats the first lines of a report, which identify the machine and the executable. */
export function formatConditions(conditions: BenchConditions): readonly string[] {
  const { machine, network, version, executable, commit } = conditions;
  return [
    `machine:    ${machine}`,
    `network:    ${network}`,
    ...(noSyscallsReason === null
      ? []
      : [`warning:    system calls are not counted: ${noSyscallsReason}`]),
    `executable: ${version}, SHA-256 ${executable}...; benchmark scripts from commit ${commit}`,
  ];
}

/**
 * Describes the processors, memory, operating system and Bun version of this machine in one line.
 */
export function formatMachine(): string {
  const processors = cpus();
  const model = processors[0]?.model.trim() ?? "unknown processor";
  const gib = Math.round(totalmem() / 2 ** 30);
  return `${processors.length} x ${model}, ${gib} GiB, ${type()} ${release()}, Bun ${Bun.version}`;
}

/**
 * Describes the socket buffers that a node gets. It asks for them as a node does, because the
 * kernel's settings would not show a limit that a preloaded library imitates.
 */
export async function formatSocketBuffers(): Promise<string> {
  const socket = createSocket("udp4").bind(0, "127.0.0.1");
  await once(socket, "listening");
  try {
    socket.setRecvBufferSize(REQUESTED_BUFFER_BYTES);
    socket.setSendBufferSize(REQUESTED_BUFFER_BYTES);
  } catch {
    // If the kernel rejects the request, the socket keeps its default sizes.
  }
  // Linux reports twice the size that it has accepted (socket(7)).
  const factor = process.platform === "linux" ? 2 : 1;
  const [receive, send] = [socket.getRecvBufferSize(), socket.getSendBufferSize()].map((bytes) =>
    (bytes / factor).toLocaleString("en"),
  );
  socket.close();
  return `limited to ${receive} bytes for receiving, and ${send} for sending`;
}

/** Returns the type of the Linux file system that contains `directory`, such as "ext4". */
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
  const magicNumber = statfsSync(directory).type;
  return names[magicNumber] ?? `0x${magicNumber.toString(16)}`;
}

/**
 * Returns the short hash of the current commit, followed by "+" if tracked files have been
 * modified.
 */
export function currentCommit(): string {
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
