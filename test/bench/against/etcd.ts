/** Three members of etcd on loopback, with the defaults of Debian's package. It syncs its log
 *  before it acknowledges, as we do; it seals nothing. */
import { ENTRY_BYTES_LEAST } from "../../../src/bench/entries.ts";
import type { LogIndex } from "../../../src/index.ts";
import { until } from "../../support/e2e/wait.ts";
import { freePorts } from "../free-ports.ts";
import { type Servers, type Side, startServers, versionOf, whyMissing } from "./side.ts";

const READY_TIMEOUT_MS = 30_000;
/** Entries read back at once, and bytes of them: an answer comes as one piece of JSON. */
const PAGE = 5_000;
const PAGE_BYTES = 8 << 20;
/** Of an entry's number, which end its key. */
const DIGITS = 10;

export const etcd: Side = {
  name: "etcd",
  about: "defaults: fdatasync before each acknowledgement; nothing sealed",
  unavailable: () => whyMissing("etcd", "etcd-server"),
  version: () => versionOf("etcd", /etcd Version: (\S+)/),
  start: (directory) => startEtcd(directory, false),
};

/** The same through the gateway from JSON to gRPC that each member has. */
export const etcdOverHttp: Side = { ...etcd, start: (directory) => startEtcd(directory, true) };

async function startEtcd(directory: string, isHttp: boolean): Promise<Servers> {
  const ports = await freePorts(6);
  const client = (id: number) => `http://127.0.0.1:${ports[id - 1]}`;
  const peer = (id: number) => `http://127.0.0.1:${ports[id + 2]}`;
  const members = [1, 2, 3].map((id) => `m${id}=${peer(id)}`).join(",");
  const argumentsOf = (id: number, own: string) => [
    ...["--name", `m${id}`, "--data-dir", own, "--initial-cluster", members],
    ...["--listen-client-urls", client(id), "--advertise-client-urls", client(id)],
    ...["--listen-peer-urls", peer(id), "--initial-advertise-peer-urls", peer(id)],
  ];
  return startServers("etcd", directory, argumentsOf, async () => {
    const ask = () => leaderOf([1, 2, 3].map(client));
    const leader = await until("etcd elects a leader", ask, READY_TIMEOUT_MS);
    const port = Number(new URL(leader).port);
    return { side: isHttp ? "etcd over HTTP" : "etcd", port };
  });
}

/** What tells an entry from all others: its run, then its number. */
export function keyOf(entry: string): string {
  return entry.slice(0, ENTRY_BYTES_LEAST);
}

/** Keys have no indexes: the entry's number stands for one. */
export function placeOf(entry: string): LogIndex {
  return Number(entry.slice(ENTRY_BYTES_LEAST - DIGITS, ENTRY_BYTES_LEAST)) + 1;
}

/** All that is there of the run of that entry. */
export async function* readEtcd(port: number, entry: string) {
  const run = entry.slice(0, ENTRY_BYTES_LEAST - DIGITS);
  const limit = Math.max(1, Math.min(PAGE, Math.floor(PAGE_BYTES / entry.length)));
  for (let from = run, more = true; more;) {
    // No digit stands behind a colon.
    const request = { key: btoa(from), range_end: btoa(`${run}:`), limit };
    const page = (await ask(`http://127.0.0.1:${port}`, "kv/range", request)) as Page | null;
    if (page === null) throw new Error("etcd does not answer");
    for (const { key, value } of page.kvs ?? []) {
      from = `${atob(key)}\0`;
      yield { index: placeOf(from), bytes: Buffer.from(value, "base64") };
    }
    more = page.more ?? false;
  }
}

interface Page {
  readonly kvs?: readonly { readonly key: string; readonly value: string }[];
  readonly more?: boolean;
}

/** The client address of the member that leads and whom all members know as the leader; null while
 *  there is none. */
async function leaderOf(addresses: readonly string[]): Promise<string | null> {
  const answers = await Promise.all(
    addresses.map(async (address) => {
      const status = (await ask(address, "maintenance/status", {})) as Status | null;
      return { address, id: status?.header?.member_id, leader: status?.leader };
    }),
  );
  const leader = answers[0]?.leader;
  if (leader === undefined || answers.some((answer) => answer.leader !== leader)) return null;
  return answers.find(({ id }) => id === leader)?.address ?? null;
}

interface Status {
  readonly header?: { readonly member_id?: string };
  readonly leader?: string;
}

/** Asks through that gateway. */
async function ask(address: string, path: string, request: object): Promise<unknown> {
  try {
    const body = JSON.stringify(request);
    const response = await fetch(`${address}/v3/${path}`, { method: "POST", body });
    return response.ok ? await response.json() : null;
  } catch {
    return null;
  }
}
