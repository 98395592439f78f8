/** Client processes, and one load that is shared out among them. */
import { spawn } from "node:child_process";
import { fileURLToPath } from "node:url";
import { RunningProcess } from "../../support/e2e/running-process.ts";
import { figure, type RunResult } from "../scenario.ts";
import type { DriverResult, DriverWork } from "./driver.ts";
import type { Servers } from "./side.ts";
import type { Level, Measure } from "./turns.ts";

const script = fileURLToPath(new URL("driver.ts", import.meta.url));
/** Longer than it measures, a client may need this long. */
const PATIENCE_MS = 40_000;

/** Beyond this number clients share connections, except over HTTP. With more of them the servers
 *  of others were slower here: etcd by a fifth at 10, by two fifths at 100. */
const CONNECTIONS_MAX = 10;

/** `drivers`: the clients of one start of a side; those that the level needs more are added, and
 *  the caller ends them. Latencies of several processes are the worst of them. */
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
    figure("cores: servers", all("serverCores")[0] ?? NaN, ""),
    figure("clients", total(all("clientCores")), ""),
  ].map((one) => ({ ...one, load: level.name }));
  return { figures, verified: total(all("verified")) };
}

async function ask(driver: RunningProcess, work: DriverWork): Promise<DriverResult> {
  const from = driver.lines.length;
  driver.write(`${JSON.stringify(work)}\n`);
  const [line] = await driver.waitForLine(/^\{.*\}$/, work.seconds * 1_000 + PATIENCE_MS, from);
  return JSON.parse(line) as DriverResult;
}
