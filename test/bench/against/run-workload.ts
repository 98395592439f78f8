/** Divides a workload among client processes and combines their results. */
import { spawn } from "node:child_process";
import { fileURLToPath } from "node:url";
import { RunningProcess } from "../../support/e2e/running-process.ts";
import { measurement, type RunResult } from "../scenario.ts";
import type { DriverResult, DriverRequest } from "./driver.ts";
import type { Workload, MeasurementOptions } from "./scenarios.ts";
import type { Servers } from "./system.ts";

const script = fileURLToPath(new URL("driver.ts", import.meta.url));
/** The time that a client process may take in addition to the measurement itself. */
const TIMEOUT_MARGIN_MS = 40_000;

/**
 * The number of connections above which clients share connections, except over HTTP. More
 * connections slowed the other systems down: etcd lost a fifth of its throughput with 10, and two
 * fifths with 100.
 */
const MAX_CONNECTIONS = 10;

/**
 * Runs one workload. With several client processes, reports the highest of their latencies.
 *
 * @param drivers - The client processes that are already running. This function adds more if the
 *   workload needs them, and the caller must stop them all.
 */
export async function runWorkload(
  drivers: RunningProcess[],
  { pids, target }: Servers,
  workload: Workload,
  options: MeasurementOptions,
): Promise<RunResult> {
  while (drivers.length < workload.processes) {
    drivers.push(new RunningProcess(spawn(process.execPath, [script], { stdio: "pipe" })));
  }
  const maxConnections = target.system.endsWith("HTTP") ? workload.clients : MAX_CONNECTIONS;
  const connections = Math.ceil(Math.min(workload.clients, maxConnections) / workload.processes);
  const clientsPerConnection = Math.ceil(workload.clients / workload.processes / connections);
  const outstanding = Math.ceil(workload.outstanding / workload.processes);
  const request = {
    ...options,
    target,
    pids,
    outstanding,
    connections,
    clientsPerConnection,
  };
  const results = await Promise.all(
    drivers.slice(0, workload.processes).map((driver) => sendRequest(driver, request)),
  );
  const valuesOf = (key: keyof DriverResult) => results.map((item) => item[key]);
  const total = (values: readonly number[]) => values.reduce((sum, value) => sum + value, 0);
  const measurements = [
    measurement("entries/s", total(valuesOf("entriesPerSecond")), ""),
    measurement("p50 ms", Math.max(...valuesOf("p50Ms")), ""),
    measurement("p99 ms", Math.max(...valuesOf("p99Ms")), ""),
    measurement("server cores", valuesOf("serverCores")[0] ?? NaN, ""),
    measurement("client cores", total(valuesOf("clientCores")), ""),
  ].map((item) => ({ ...item, workload: workload.name }));
  return { measurements, verified: total(valuesOf("verified")) };
}

async function sendRequest(driver: RunningProcess, request: DriverRequest): Promise<DriverResult> {
  const from = driver.lines.length;
  driver.write(`${JSON.stringify(request)}\n`);
  const [line] = await driver.waitForLine(
    /^\{.*\}$/,
    request.seconds * 1_000 + TIMEOUT_MARGIN_MS,
    from,
  );
  return JSON.parse(line) as DriverResult;
}
