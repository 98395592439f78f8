/**
 * Runs NATS for a comparison, with a file-backed JetStream stream that has a replica on every
 * server. By default, NATS acknowledges an entry once a majority has it in memory, and syncs it
 * to disk minutes later.
 */

import { spawn } from "node:child_process";
import { mkdtempSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Address } from "../../../src/base/hosts.ts";
import { RunningProcess } from "../../support/e2e/running-process.ts";
import { until } from "../../support/e2e/wait.ts";
import { checkInstalled, findCommand, versionOf } from "../../support/programs.ts";
import { freePorts } from "../free-ports.ts";
import type { ScenarioContext } from "../scenario.ts";
import { DriverProcess } from "./driver-process.ts";
import { NatsClient } from "./nats-client.ts";
import type { Setup } from "./plan.ts";
import { type ComparedSystem, type Deployment, leaderFirst } from "./system.ts";

const READY_TIMEOUT_MS = 30_000;

/** The NATS cluster with default settings, which acknowledges entries before syncing them. */
export const nats: ComparedSystem = {
  name: "nats",
  description:
    "JetStream with file-backed replicas, default settings: NOT synced before each acknowledgment",
  unavailableReason: () => checkInstalled("nats-server", "nats-server"),
  version: () => versionOf("nats-server", /v([\d.]+)/),
  start: (context, setup) => startNats(context, setup, []),
};

/** The NATS cluster with `sync_interval: always`, which gives the same durability as raft. */
export const natsSynced: ComparedSystem = {
  ...nats,
  name: "nats-sync",
  description:
    "JetStream with file-backed replicas, sync_interval: always (synced before each acknowledgment)",
  unavailableReason: () =>
    nats.unavailableReason() ??
    (isAtLeast(nats.version(), MIN_SYNC_VERSION) ? null : VERSION_TOO_OLD_MESSAGE),
  start: (context, setup) => startNats(context, setup, ["sync_interval: always"]),
};

/** The first NATS version that supports `sync_interval`. Debian 12 has an older version. */
const MIN_SYNC_VERSION = "2.10";
const VERSION_TOO_OLD_MESSAGE = `nats-sync needs nats-server ${MIN_SYNC_VERSION} or newer; use --against nats with the installed version`;

function isAtLeast(version: string, minVersion: string): boolean {
  return version.localeCompare(minVersion, "en", { numeric: true }) >= 0;
}

async function startNats(
  context: ScenarioContext,
  setup: Setup,
  extraSettings: readonly string[],
): Promise<readonly Deployment[]> {
  const ports = await freePorts(2 * setup.nodes);
  const hosts = context.addHosts(setup.nodes);
  const addresses = hosts.map(({ address }, i) => ({ host: address, port: ports[i]! }));
  const peers = hosts.map(({ address }, i) => `${address}:${ports[setup.nodes + i]}`);
  const routes = JSON.stringify(peers.map((peer) => `nats://${peer}`));
  const servers = hosts.map(({ address, wrapper }, i) => {
    const directory = mkdtempSync(join(context.directory, "nats-"));
    const file = join(directory, "server.conf");
    const lines = [
      `server_name: s${i}`,
      `listen: "${address}:${ports[i]}"`,
      `jetstream { ${[`store_dir: "${directory}"`, ...extraSettings].join(", ")} }`,
      `cluster { name: bench, listen: "${peers[i]}", routes: ${routes} }`,
    ];
    writeFileSync(file, `${lines.join("\n")}\n`);
    const [program, ...args] = [...wrapper, findCommand("nats-server")!, "-c", file];
    return new RunningProcess(spawn(program, args));
  });
  context.defer(() => Promise.all(servers.map((server) => server.kill())));
  const describe = () => `NATS creates the stream:\n${servers[0]!.lines.slice(-5).join("\n")}`;
  const findLeader = () => createStream(addresses[0]!, setup.nodes);
  const leader = Number((await until(describe, findLeader, READY_TIMEOUT_MS)).slice(1));
  const driver = await DriverProcess.start(context, {
    ...setup,
    client: "nats",
    ...addresses[leader]!,
  });
  const pids = servers.map(({ pid }) => pid);
  return [{ apis: ["log", "log-node"], driver, hosts, pids: leaderFirst(pids, leader) }];
}

/**
 * Creates the stream unless it exists. Returns the name of its leader, or null if the stream does
 * not yet have a leader and up-to-date followers.
 */
async function createStream(address: Address, replicas: number): Promise<string | null> {
  const client = new NatsClient(address);
  try {
    const { cluster } = await client.createStream(replicas);
    const followers = cluster?.replicas ?? [];
    const isReady = followers.length === replicas - 1 && followers.every(({ current }) => current);
    return isReady ? (cluster?.leader ?? null) : null;
  } catch {
    return null;
  } finally {
    client.close();
  }
}
