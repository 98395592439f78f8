/**
 * Runs three NATS servers on the loopback interface, with a file-backed JetStream stream of three
 * replicas. By default, NATS acknowledges an entry once a majority has it in memory, and syncs it
 * to disk minutes later.
 */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { until } from "../../support/e2e/wait.ts";
import { checkInstalled, versionOf } from "../../support/programs.ts";
import { freePorts } from "../free-ports.ts";
import { NatsClient } from "./nats-client.ts";
import { type Servers, type ComparedSystem, startServers } from "./system.ts";

const READY_TIMEOUT_MS = 30_000;
/**
 * The timeout for creating the stream. The servers do not respond at all until they have a leader.
 */
const RESPONSE_TIMEOUT_MS = 2_000;

/** The NATS cluster with default settings, which acknowledges entries before syncing them. */
export const nats: ComparedSystem = {
  name: "nats",
  description:
    "JetStream with 3 file-backed replicas, default settings: NOT synced before each acknowledgment",
  unavailableReason: () => checkInstalled("nats-server", "nats-server"),
  version: () => versionOf("nats-server", /v([\d.]+)/),
  start: (directory) => startNats(directory, []),
};

/** The NATS cluster with `sync_interval: always`, which gives the same durability as raft. */
export const natsSynced: ComparedSystem = {
  ...nats,
  name: "nats-sync",
  description:
    "JetStream with 3 file-backed replicas, sync_interval: always (synced before each acknowledgment)",
  unavailableReason: () =>
    nats.unavailableReason() ??
    (isAtLeast(nats.version(), MIN_SYNC_VERSION) ? null : VERSION_TOO_OLD_MESSAGE),
  start: (directory) => startNats(directory, ["sync_interval: always"]),
};

/** The first NATS version that supports `sync_interval`. Debian 12 has an older version. */
const MIN_SYNC_VERSION = "2.10";
const VERSION_TOO_OLD_MESSAGE = `nats-sync needs nats-server ${MIN_SYNC_VERSION} or newer; use --against nats with the installed version`;

function isAtLeast(version: string, minVersion: string): boolean {
  return version.localeCompare(minVersion, "en", { numeric: true }) >= 0;
}

async function startNats(directory: string, extraSettings: readonly string[]): Promise<Servers> {
  const ports = await freePorts(6);
  const routes = ports.slice(3).map((port) => `nats://127.0.0.1:${port}`);
  const argumentsOf = (id: number, serverDirectory: string) => {
    const file = join(serverDirectory, "server.conf");
    const lines = [
      `server_name: s${id}`,
      `listen: "127.0.0.1:${ports[id - 1]}"`,
      `jetstream { ${[`store_dir: "${join(serverDirectory, "store")}"`, ...extraSettings].join(", ")} }`,
      `cluster { name: bench, listen: "127.0.0.1:${ports[id + 2]}", routes: ${JSON.stringify(routes)} }`,
    ];
    writeFileSync(file, `${lines.join("\n")}\n`);
    return ["-c", file];
  };
  return startServers("nats-server", directory, argumentsOf, async () => {
    const findLeader = () => createStream(ports[0] ?? 0);
    const leader = await until("NATS creates the stream", findLeader, READY_TIMEOUT_MS);
    return { system: "nats", port: ports[Number(leader.slice(1)) - 1] ?? 0 };
  });
}

/**
 * Creates the stream unless it exists. Returns the name of its leader, or null if the stream does
 * not yet have a leader and two up-to-date followers.
 */
async function createStream(port: number): Promise<string | null> {
  const client = new NatsClient(port);
  const timer = setTimeout(() => client.close(), RESPONSE_TIMEOUT_MS);
  try {
    const { cluster } = await client.createStream();
    const followers = cluster?.replicas ?? [];
    const isReady = followers.length === 2 && followers.every(({ current }) => current);
    return isReady ? (cluster?.leader ?? null) : null;
  } catch {
    return null;
  } finally {
    clearTimeout(timer);
    client.close();
  }
}
