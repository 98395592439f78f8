/** Reads the recorded comparisons, and selects the measurements for the table and the chart. */
import { readDocument } from "../../support/guides.ts";
import { type Api, APIS, MAX_CONNECTIONS } from "../against/plan.ts";
import type { Sample } from "../against/rounds.ts";
import type { ComparisonReport } from "../against/side-by-side.ts";
import type { BenchReport } from "../report.ts";

/** The numbers of writes in flight that the table of writes shows. */
export const SHOWN_IN_FLIGHT = [1, 64, 1_000] as const;

/** The load of many clients, each with one write in flight. It is measured only for the log. */
export const MANY_CLIENTS = 1_000;

/** The writes to one system through one API, which are a row in RESULTS.md. */
export interface ShownWrites {
  readonly label: string;
  readonly system: string;
  readonly api: Api;
  /** The rounds that were measured for each number in `SHOWN_IN_FLIGHT`. */
  readonly samples: readonly (readonly Sample[])[];
  /** The rounds with `MANY_CLIENTS`, or null if that load was not measured. */
  readonly manyClients: readonly Sample[] | null;
  /** The rounds with as many writes in flight from `MAX_CONNECTIONS` clients, or null. */
  readonly fewClients: readonly Sample[] | null;
}

/** Reads one of the two comparisons in this folder. */
export function readReport(name: "comparison" | "growth"): ComparisonReport {
  return JSON.parse(readDocument(`test/bench/figures/${name}.json`));
}

/** Reads the reports of the store's scenarios. */
export function readStoreReports(): readonly BenchReport[] {
  return readLines("store") as BenchReport[];
}

/** Reads the comparisons that ran with Linux's usual limit on socket buffers. */
export function readSmallBufferReports(): readonly ComparisonReport[] {
  return readLines("small-buffers") as ComparisonReport[];
}

/** Reads a file in this folder that has one report per line. */
function readLines(name: string): unknown[] {
  const lines = readDocument(`test/bench/figures/${name}.jsonl`).split("\n");
  return lines.filter((line) => line !== "").map((line) => JSON.parse(line));
}

/**
 * Returns the measured writes for each of raft's APIs that the comparison has rows for,
 * and for each other system. A label names the runtime of the client.
 *
 * @throws If one of these measurements failed or is missing from the report.
 */
export function selectWrites({ results, versions }: ComparisonReport): readonly ShownWrites[] {
  const select = (name: string, system: string, api: Api): ShownWrites => {
    const label = `${name} (${APIS[api].runtime} client)`;
    const series = results.filter((each) => each.system === system && each.failure === null);
    const samples = SHOWN_IN_FLIGHT.map((outstanding) => {
      const load = { call: "put", outstanding, clients: 1, connections: 1 };
      const found = series.find(({ rows }) =>
        rows.some((row) => row.api === api && Bun.deepEquals(row.load, load)),
      );
      if (found === undefined)
        throw new Error(`the report has no result for "${label}" with ${outstanding} in flight`);
      return found.samples;
    });
    // Another system has only one API, whichever of raft's APIs its row is compared with.
    const withClients = (clients: number) =>
      series.find(({ rows }) =>
        rows.some((row) => row.load.clients === clients && (system !== "raft" || row.api === api)),
      )?.samples ?? null;
    const [manyClients, fewClients] = [withClients(MANY_CLIENTS), withClients(MAX_CONNECTIONS)];
    return { label, system, api, samples, manyClients, fewClients };
  };
  const measured = new Set(results.flatMap(({ rows }) => rows.map(({ api }) => api)));
  const apis = (Object.keys(APIS) as Api[]).filter((api) => measured.has(api));
  return [
    ...apis.map((api) => {
      const { label, data } = APIS[api];
      return select(data === "store" ? `raft: store, ${label}` : `raft: ${label}`, "raft", api);
    }),
    select(`etcd ${versions["etcd"]}`, "etcd", "etcd"),
    select(`NATS ${versions["nats-sync"]}, synced`, "nats-sync", "log"),
    select(`NATS ${versions["nats"]}, not synced`, "nats", "log"),
  ];
}

/** Formats a measurement with two significant digits, because further digits would be noise. */
export function formatRounded(value: number): string {
  return value.toLocaleString("en", { maximumSignificantDigits: 2 });
}
