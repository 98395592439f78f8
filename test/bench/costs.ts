/** Measures the CPU time, packets and system calls that a load costs. README.md defines them. */
import { spawn, spawnSync } from "node:child_process";
import { RunningProcess } from "../support/e2e/running-process.ts";
import { sleep } from "../support/e2e/wait.ts";
import { checkInstalled } from "../support/programs.ts";
import { type BenchHost, countPackets } from "./network.ts";
import { processUse } from "./process-use.ts";

const PERF_ARGS = ["stat", "--field-separator=,", "--event=raw_syscalls:sys_enter"];
/** perf fails if a thread exits while perf attaches to its process. */
const MAX_PERF_ATTEMPTS = 3;
const IDLE_SAMPLE_MS = 50;
/** Processes count as idle if together they use less than this fraction of one core. */
const MAX_IDLE_CORES = 0.5;
const MAX_IDLE_SAMPLES = 10;

/** The reason why system calls cannot be counted on this machine, or null if they can. */
export const noSyscallsReason =
  checkInstalled("perf", "linux-perf") ??
  (spawnSync("perf", [...PERF_ARGS, "true"]).status === 0
    ? null
    : "perf cannot read the kernel's tracepoints, which usually needs root");

/** Adds up numbers. */
export function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}

/**
 * Runs a load, and returns its result, the CPU seconds of each of `pids`, and the packets on the
 * LAN. The costs include the work that remains after the last response, such as a follower's.
 */
export async function measureCosts<Result>(
  pids: readonly number[],
  hosts: readonly BenchHost[],
  load: () => Promise<Result>,
): Promise<{ result: Result; cpuSeconds: readonly number[]; packets: number }> {
  const [packetsBefore, cpuBefore] = [countPackets(hosts), cpuSecondsOf(pids)];
  const result = await load();
  await waitUntilIdle(pids);
  const cpuSeconds = cpuSecondsOf(pids).map((seconds, i) => seconds - cpuBefore[i]!);
  return { result, cpuSeconds, packets: countPackets(hosts) - packetsBefore };
}

/**
 * Runs a load, and returns the system calls per operation of all threads of `pids`. Counting slows
 * down every system call on the machine, so the caller must not report the speed of this load.
 *
 * @param load - Returns the number of its operations.
 * @returns NaN, without running the load, if there is a `noSyscallsReason`.
 */
export async function measureSyscalls(
  pids: readonly number[],
  load: () => Promise<number>,
): Promise<number> {
  if (noSyscallsReason !== null) return NaN;
  const perf = await startPerf(pids);
  let operations: number;
  try {
    operations = await load();
    await waitUntilIdle(pids);
  } finally {
    perf.end();
  }
  await perf.exited;
  const [, count] = await perf.waitForLine(/^(\d+),.*sys_enter/);
  return Number(count) / operations;
}

/** Resolves once perf is counting. It prints the count when its standard input ends. */
async function startPerf(pids: readonly number[]): Promise<RunningProcess> {
  for (let attempt = 1; ; attempt++) {
    const perf = new RunningProcess(
      spawn("perf", [...PERF_ARGS, `--pid=${pids.join()}`, "sh", "-c", "echo counting; cat"]),
    );
    try {
      await perf.waitForLine(/^counting$/);
      return perf;
    } catch (error) {
      perf.end();
      if (attempt === MAX_PERF_ATTEMPTS) throw error;
    }
  }
}

function cpuSecondsOf(pids: readonly number[]): readonly number[] {
  return pids.map((pid) => processUse(pid).cpuSeconds);
}

async function waitUntilIdle(pids: readonly number[]): Promise<void> {
  for (let sample = 0; sample < MAX_IDLE_SAMPLES; sample++) {
    const before = sum(cpuSecondsOf(pids));
    await sleep(IDLE_SAMPLE_MS);
    if (1_000 * (sum(cpuSecondsOf(pids)) - before) < MAX_IDLE_CORES * IDLE_SAMPLE_MS) return;
  }
}
