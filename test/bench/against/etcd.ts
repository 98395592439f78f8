/**
 * Runs three etcd members on the loopback interface with default settings. Like raft, etcd syncs
 * its log before it acknowledges a write. Unlike raft, it does not encrypt its traffic.
 */
import { MIN_BENCH_ENTRY_BYTES } from "../../../src/bench/entry-format.ts";
import type { LogIndex } from "../../../src/index.ts";
import { until } from "../../support/e2e/wait.ts";
import { freePorts } from "../free-ports.ts";
import {
  type Servers,
  type ComparedSystem,
  startServers,
  versionOf,
  checkInstalled,
} from "./system.ts";

const READY_TIMEOUT_MS = 30_000;
/**
 * The maximum number of entries to read per request. The response is a single JSON document, so its
 * size is limited too.
 */
const MAX_PAGE_ENTRIES = 5_000;
const MAX_PAGE_BYTES = 8 << 20;
/** The number of digits in the sequence number at the end of each key. */
const SEQUENCE_DIGITS = 10;

/** The etcd cluster, accessed over gRPC. */
export const etcd: ComparedSystem = {
  name: "etcd",
  description: "default settings: fdatasync before each acknowledgment, no encryption",
  unavailableReason: () => checkInstalled("etcd", "etcd-server"),
  version: () => versionOf("etcd", /etcd Version: (\S+)/),
  start: (directory) => startEtcd(directory, false),
};

/** The etcd cluster, accessed through its built-in JSON gateway. */
export const etcdOverHttp: ComparedSystem = {
  ...etcd,
  start: (directory) => startEtcd(directory, true),
};

async function startEtcd(directory: string, isHttp: boolean): Promise<Servers> {
  const ports = await freePorts(6);
  const client = (id: number) => `http://127.0.0.1:${ports[id - 1]}`;
  const peer = (id: number) => `http://127.0.0.1:${ports[id + 2]}`;
  const members = [1, 2, 3].map((id) => `m${id}=${peer(id)}`).join(",");
  const argumentsOf = (id: number, dataDir: string) => [
    ...["--name", `m${id}`, "--data-dir", dataDir, "--initial-cluster", members],
    ...["--listen-client-urls", client(id), "--advertise-client-urls", client(id)],
    ...["--listen-peer-urls", peer(id), "--initial-advertise-peer-urls", peer(id)],
  ];
  return startServers("etcd", directory, argumentsOf, async () => {
    const callGateway = () => leaderOf([1, 2, 3].map(client));
    const leader = await until("etcd elects a leader", callGateway, READY_TIMEOUT_MS);
    const port = Number(new URL(leader).port);
    return { system: isHttp ? "etcd over HTTP" : "etcd", port };
  });
}

/**
 * Returns the etcd key for an entry, which is the unique prefix with the run ID and sequence
 * number.
 */
export function keyOf(entry: string): string {
  return entry.slice(0, MIN_BENCH_ENTRY_BYTES);
}

/** Derives a log index from the sequence number of an entry, because etcd keys have no index. */
export function indexOf(entry: string): LogIndex {
  return Number(entry.slice(MIN_BENCH_ENTRY_BYTES - SEQUENCE_DIGITS, MIN_BENCH_ENTRY_BYTES)) + 1;
}

/** Reads all entries from etcd that belong to the same benchmark run as `entry`. */
export async function* readEtcd(port: number, entry: string) {
  const run = entry.slice(0, MIN_BENCH_ENTRY_BYTES - SEQUENCE_DIGITS);
  const limit = Math.max(1, Math.min(MAX_PAGE_ENTRIES, Math.floor(MAX_PAGE_BYTES / entry.length)));
  for (let from = run, more = true; more;) {
    // A colon sorts after every digit, so this range covers all sequence numbers.
    const request = { key: btoa(from), range_end: btoa(`${run}:`), limit };
    const page = (await callGateway(
      `http://127.0.0.1:${port}`,
      "kv/range",
      request,
    )) as Page | null;
    if (page === null) throw new Error("etcd did not respond");
    for (const { key, value } of page.kvs ?? []) {
      from = `${atob(key)}\0`;
      yield { index: indexOf(from), bytes: Buffer.from(value, "base64") };
    }
    more = page.more ?? false;
  }
}

interface Page {
  readonly kvs?: readonly { readonly key: string; readonly value: string }[];
  readonly more?: boolean;
}

/**
 * Returns the client address of the leader, or null if the members do not yet agree on a leader.
 */
async function leaderOf(addresses: readonly string[]): Promise<string | null> {
  const statuses = await Promise.all(
    addresses.map(async (address) => {
      const status = (await callGateway(address, "maintenance/status", {})) as Status | null;
      return { address, id: status?.header?.member_id, leader: status?.leader };
    }),
  );
  const leader = statuses[0]?.leader;
  if (leader === undefined || statuses.some((status) => status.leader !== leader)) return null;
  return statuses.find(({ id }) => id === leader)?.address ?? null;
}

interface Status {
  readonly header?: { readonly member_id?: string };
  readonly leader?: string;
}

/** Sends a request to etcd's JSON gateway. Returns the parsed response, or null on any error. */
async function callGateway(address: string, path: string, request: object): Promise<unknown> {
  try {
    const body = JSON.stringify(request);
    const response = await fetch(`${address}/v3/${path}`, { method: "POST", body });
    return response.ok ? await response.json() : null;
  } catch {
    return null;
  }
}
