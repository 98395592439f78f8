/**
 * Collects prom-client's process metrics for this process. Import this module on the first scrape.
 * A node sends the text to its gateway, which is another process.
 *
 * `collectDefaultMetrics` is not used, because it starts a timer that fires every 10 ms, and
 * because on Bun its other collectors report nothing (handles, requests, garbage collections) or
 * block the event loop for milliseconds (heap sizes).
 */

import registerMemory from "prom-client/lib/metrics/osMemoryHeap.js";
import registerCpu from "prom-client/lib/metrics/processCpuTotal.js";
import registerMaxFds from "prom-client/lib/metrics/processMaxFileDescriptors.js";
import registerOpenFds from "prom-client/lib/metrics/processOpenFileDescriptors.js";
import registerStartTime from "prom-client/lib/metrics/processStartTime.js";
import { type Counter, Registry } from "prom-client";

const registry = new Registry();
const { user, system } = process.cpuUsage();
const collectors = [
  registerCpu,
  registerStartTime,
  registerMemory,
  registerOpenFds,
  registerMaxFds,
];
for (const register of collectors) register(registry);

// prom-client counts CPU time from the registration, so the time used before it has to be added.
for (const [name, microseconds] of [
  ["process_cpu_user_seconds_total", user],
  ["process_cpu_system_seconds_total", system],
  ["process_cpu_seconds_total", user + system],
] as const)
  (registry.getSingleMetric(name) as Counter).inc(microseconds / 1e6);

// Remove the heap metric, which is misleading. It measures the data segment, in which Bun reserves
// gigabytes that it never uses.
registry.removeSingleMetric("process_heap_bytes");

/** Returns the current CPU, memory and file descriptor metrics in the Prometheus text format. */
export function formatProcessMetrics(): Promise<string> {
  return registry.metrics();
}
