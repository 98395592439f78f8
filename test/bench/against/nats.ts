/**
 * Runs three NATS servers on the loopback interface, with a file-backed JetStream stream of three
 * replicas. By default, NATS acknowledges an entry once a majority has it in memory, and syncs it
 * to disk minutes later.
 */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { until } from "../../support/e2e/wait.ts";
import { freePorts } from "../free-ports.ts";
import { NatsClient } from "./nats-client.ts";
import { type Servers, type Side, startServers, versionOf, whyMissing } from "./side.ts";

const READY_TIMEOUT_MS = 30_000;
/**
 * The timeout for creating the stream. The servers do not respond at all until they have a leader.
 */
const ANSWER_MS = 2_000;

/** The NATS cluster with default settings, which acknowledges entries before syncing them. */
export const nats: Side = {
  name: "nats",
  about:
    "JetStream with 3 file-backed replicas, default settings: NOT synced before each acknowledgment",
  unavailable: () => whyMissing("nats-server", "nats-server"),
  version: () => versionOf("nats-server", /v([\d.]+)/),
  start: (directory) => startNats(directory, []),
};

/** The NATS cluster with `sync_interval: always`, which gives the same durability as raft. */
export const natsSynced: Side = {
  ...nats,
  name: "nats-sync",
  about:
    "JetStream with 3 file-backed replicas, sync_interval: always (synced before each acknowledgment)",
  unavailable: () =>
    nats.unavailable() ?? (isAtLeast(nats.version(), SYNCS_SINCE) ? null : TOO_OLD),
  start: (directory) => startNats(directory, ["sync_interval: always"]),
};

/** The first NATS version that supports `sync_interval`. Debian 12 has an older version. */
const SYNCS_SINCE = "2.10";
const TOO_OLD = `nats-sync needs nats-server ${SYNCS_SINCE} or newer; use --against nats with the installed version`;

function isAtLeast(version: string, least: string): boolean {
  return version.localeCompare(least, "en", { numeric: true }) >= 0;
}

async function startNats(directory: string, more: readonly string[]): Promise<Servers> {
  const ports = await freePorts(6);
  const routes = ports.slice(3).map((port) => `nats://127.0.0.1:${port}`);
  const argumentsOf = (id: number, own: string) => {
    const file = join(own, "server.conf");
    const lines = [
      `server_name: s${id}`,
      `listen: "127.0.0.1:${ports[id - 1]}"`,
      `jetstream { ${[`store_dir: "${join(own, "store")}"`, ...more].join(", ")} }`,
      `cluster { name: bench, listen: "127.0.0.1:${ports[id + 2]}", routes: ${JSON.stringify(routes)} }`,
    ];
    writeFileSync(file, `${lines.join("\n")}\n`);
    return ["-c", file];
  };
  return startServers("nats-server", directory, argumentsOf, async () => {
    const make = () => makeStream(ports[0] ?? 0);
    const leader = await until("NATS creates the stream", make, READY_TIMEOUT_MS);
    return { side: "nats", port: ports[Number(leader.slice(1)) - 1] ?? 0 };
  });
}

/**
 * Creates the stream unless it exists. Returns the name of its leader, or null if the stream does
 * not yet have a leader and two up-to-date followers.
 */
async function makeStream(port: number): Promise<string | null> {
  const client = new NatsClient(port);
  const late = setTimeout(() => client.close(), ANSWER_MS);
  try {
    const { cluster } = await client.makeStream();
    const followers = cluster?.replicas ?? [];
    const isWhole = followers.length === 2 && followers.every(({ current }) => current);
    return isWhole ? (cluster?.leader ?? null) : null;
  } catch {
    return null;
  } finally {
    clearTimeout(late);
    client.close();
  }
}
