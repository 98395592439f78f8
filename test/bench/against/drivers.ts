/** Divides a workload among client processes and combines their results. */
import { spawn } from "node:child_process";
import { fileURLToPath } from "node:url";
import { RunningProcess } from "../../support/e2e/running-process.ts";
import { figure, type RunResult } from "../scenario.ts";
import type { DriverResult, DriverWork } from "./driver.ts";
import type { Servers } from "./side.ts";
import type { Level, Measure } from "./turns.ts";

const script = fileURLToPath(new URL("driver.ts", import.meta.url));
/** The time that a client process may take in addition to the measurement itself. */
const PATIENCE_MS = 40_000;

/**
 * The number of connections above which clients share connections, except over HTTP. More
 * connections slowed the other systems down: etcd lost a fifth of its throughput with 10, and two
 * fifths with 100.
 */
const CONNECTIONS_MAX = 10;

/**
 * Runs one workload. With several client processes, reports the highest of their latencies.
 *
 * @param drivers - The client processes that are already running. This function adds more if the
 *   workload needs them, and the caller must stop them all.
 */
export async function runLevel(
  drivers: RunningProcess[],
  { pids, target }: Servers,
  level: Level,
  measure: Measure,
): Promise<RunResult> {
  while (drivers.length < level.processes) {
    drivers.push(new RunningProcess(spawn(process.execPath, [script], { stdio: "pipe" })));
  }
  const most = target.side.endsWith("HTTP") ? level.clients : CONNECTIONS_MAX;
  const connections = Math.ceil(Math.min(level.clients, most) / level.processes);
  const clientsEach = Math.ceil(level.clients / level.processes / connections);
  const outstanding = Math.ceil(level.outstanding / level.processes);
  const work = { ...measure, target, pids, outstanding, connections, clientsEach };
  const results = await Promise.all(
    drivers.slice(0, level.processes).map((driver) => ask(driver, work)),
  );
  const all = (key: keyof DriverResult) => results.map((one) => one[key]);
  const total = (values: readonly number[]) => values.reduce((sum, value) => sum + value, 0);
  const figures = [
    figure("entries/s", total(all("entriesPerSecond")), ""),
    figure("p50 ms", Math.max(...all("p50Ms")), ""),
    figure("p99 ms", Math.max(...all("p99Ms")), ""),
    figure("server cores", all("serverCores")[0] ?? NaN, ""),
    figure("client cores", total(all("clientCores")), ""),
  ].map((one) => ({ ...one, load: level.name }));
  return { figures, verified: total(all("verified")) };
}

async function ask(driver: RunningProcess, work: DriverWork): Promise<DriverResult> {
  const from = driver.lines.length;
  driver.write(`${JSON.stringify(work)}\n`);
  const [line] = await driver.waitForLine(/^\{.*\}$/, work.seconds * 1_000 + PATIENCE_MS, from);
  return JSON.parse(line) as DriverResult;
}
