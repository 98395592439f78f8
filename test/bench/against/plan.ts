/** Decides which rows a comparison measures. Performs no I/O. */
import { formatCount, formatNumber } from "../report.ts";

/**
 * The ways to use raft. Each has its name in the report, the data that it works on, and the runtime
 * of its client.
 */
export const APIS = {
  log: { label: "log", data: "log", runtime: "Bun" },
  "log-node": { label: "log", data: "log", runtime: "Node.js" },
  kv: { label: "client.kv", data: "store", runtime: "Bun" },
  "kv-node": { label: "client.kv", data: "store", runtime: "Node.js" },
  etcd: { label: "etcd API", data: "store", runtime: "Go" },
  http: { label: "HTTP", data: "log", runtime: "Bun" },
} as const;

/** A way to use raft. */
export type Api = keyof typeof APIS;

/** The cluster and the data with which a system is measured. */
export interface Setup {
  readonly nodes: number;
  /** The number of keys that exist before the load. If it is 0, each put creates a new key. */
  readonly keys: number;
  /** The number of times that each key is written before the load. The default is 1. */
  readonly versions?: number;
  /** The number of watchers. Each watches one key, and they are spread evenly over the keys. */
  readonly watchers: number;
  /** The size of an entry or a value in bytes. */
  readonly size: number;
}

/** A closed-loop load. A put to a log is an append, and a range reads the first 100 keys. */
export interface Load {
  readonly call: "put" | "get" | "range";
  /** The number of operations in flight, which are divided among the clients. */
  readonly outstanding: number;
  readonly clients: number;
  /** The number of connections that the clients share. */
  readonly connections: number;
}

/** One row of the report. */
export interface Row {
  readonly setup: Setup;
  readonly api: Api;
  readonly load: Load;
}

/** The rows that the command line selects. */
export interface Selection {
  readonly apis: readonly Api[];
  readonly calls: readonly Load["call"][];
  readonly outstanding: readonly number[];
  /**
   * The number of clients in an additional row for the log in Bun, or 0 for no such row. A further
   * row has as many writes in flight from only one client for each connection.
   */
  readonly clients: number;
}

/** The setup that is measured unless an option changes it. */
export const DEFAULT_SETUP: Required<Setup> = {
  nodes: 3,
  keys: 1_000,
  versions: 1,
  watchers: 0,
  size: 100,
};

/** The changes to the setup that `--growth` measures, one at a time. Some have their own call. */
export const GROWTH_STEPS: readonly Partial<Setup & Pick<Load, "call">>[] = [
  {},
  { nodes: 5 },
  { watchers: 1_000 },
  { watchers: 1_000, keys: 1 },
  { keys: 1_000_000 },
  { keys: 100, size: 100_000 },
  { keys: 100, call: "range" },
  { keys: 100, versions: 1_000, call: "range" },
];

/**
 * The number of connections above which clients share connections, except over HTTP. More
 * connections slowed the other systems down: etcd lost a fifth of its throughput with 10, and two
 * fifths with 100.
 */
export const MAX_CONNECTIONS = 10;
/** The number of entries per request in the batched HTTP load. The limit of etcd is 128. */
const HTTP_BATCH_ENTRIES = 100;

/** Returns the selected rows that have a meaning in a setup. */
export function planRows(setup: Setup, selection: Selection): readonly Row[] {
  return selection.apis
    .flatMap((api) => loadsOf(api, selection).map((load) => ({ setup, api, load })))
    .filter(({ api, load }) => {
      // Only the Go client has watchers and ranges, and only puts cause events.
      if (setup.watchers > 0) return api === "etcd" && load.call === "put";
      if (load.call === "range") return api === "etcd";
      if (APIS[api].data === "store") return true;
      return load.call === "put" && setup.keys === DEFAULT_SETUP.keys;
    });
}

function loadsOf(api: Api, selection: Selection): readonly Load[] {
  return selection.calls.flatMap((call) => {
    const load = (outstanding: number, clients: number): Load => {
      const connections = api === "http" ? clients : Math.min(clients, MAX_CONNECTIONS);
      return { call, outstanding, clients, connections };
    };
    const loads = selection.outstanding.map((count) => load(count, api === "http" ? count : 1));
    if (api === "http") loads.push(load(HTTP_BATCH_ENTRIES, 1));
    if (api === "log" && selection.clients > MAX_CONNECTIONS)
      loads.push(load(selection.clients, MAX_CONNECTIONS));
    if (api === "log" && selection.clients > 0)
      loads.push(load(selection.clients, selection.clients));
    return loads;
  });
}

/** Formats a setup, such as "3 nodes, 1,000 keys". */
export function formatSetup({ nodes, keys, versions = 1, watchers, size }: Setup): string {
  const sized = size === DEFAULT_SETUP.size ? "" : ` of ${formatCount(size, "byte")}`;
  const history = versions === 1 ? "" : `, ${formatCount(versions, "version")} each`;
  const watching = watchers === 0 ? "" : `, ${formatCount(watchers, "watcher")}`;
  return `${formatCount(nodes, "node")}, ${formatCount(keys, "key")}${sized}${history}${watching}`;
}

/** Formats the work of a row, such as "client.kv put (Bun), 64 in flight". */
export function formatWork({ api, load }: Row): string {
  const call = APIS[api].data === "log" ? "append" : load.call;
  const amount = [
    ...(load.clients > 1 ? [formatCount(load.clients, "client")] : []),
    ...(load.clients === 1 || load.clients < load.outstanding
      ? [`${formatNumber(load.outstanding)} in flight`]
      : []),
  ].join(", ");
  return `${APIS[api].label} ${call} (${APIS[api].runtime}), ${amount}`;
}
