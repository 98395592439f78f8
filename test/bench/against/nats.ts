/** Three servers of NATS with a JetStream stream of three replicas in files, on loopback. By
 *  default it does not sync: what it acknowledged is in the memory of a majority of the servers,
 *  and on their disks some minutes later. */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { until } from "../../support/e2e/wait.ts";
import { freePorts } from "../free-ports.ts";
import { NatsClient } from "./nats-client.ts";
import { type Servers, type Side, startServers, versionOf, whyMissing } from "./side.ts";

const READY_TIMEOUT_MS = 30_000;
/** While there is no leader nobody answers. */
const ANSWER_MS = 2_000;

export const nats: Side = {
  name: "nats",
  about:
    "JetStream, a stream of 3 replicas in files, defaults: NOT synced before an acknowledgement",
  unavailable: () => whyMissing("nats-server", "nats-server"),
  version: () => versionOf("nats-server", /v([\d.]+)/),
  start: (directory) => startNats(directory, []),
};

/** `sync_interval: always`: it promises what we do. */
export const natsSynced: Side = {
  ...nats,
  name: "nats-sync",
  about: "the same with sync_interval: always, synced before an acknowledgement",
  unavailable: () =>
    nats.unavailable() ?? (isAtLeast(nats.version(), SYNCS_SINCE) ? null : TOO_OLD),
  start: (directory) => startNats(directory, ["sync_interval: always"]),
};

/** The older one of Debian 12 refuses the setting. */
const SYNCS_SINCE = "2.10";
const TOO_OLD = `nats-sync needs nats-server ${SYNCS_SINCE} or newer; for this one: --against nats`;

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
    const leader = await until("NATS makes a stream", make, READY_TIMEOUT_MS);
    return { side: "nats", port: ports[Number(leader.slice(1)) - 1] ?? 0 };
  });
}

/** Makes the stream if it is not there; the name of the server that leads it, null while none
 *  does. */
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
