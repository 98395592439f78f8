/**
 * Nemeses that put other hosts on the network, such as a second cluster, a node with a duplicate
 * ID, or a source of random datagrams.
 */

import { type Address, DISCOVERY_PORT } from "../../../../src/base/hosts.ts";
import type { Random } from "../../../../src/base/random.ts";
import { between, entropyOf, pick } from "../../../../src/teaching/simulator/random-streams.ts";
import { WIRE_VERSION } from "../../../../src/network/transport/datagram.ts";
import { generateKey, unauthenticatedKey } from "../../../../src/network/transport/key.ts";
import type { FaultyCluster } from "../faulty-cluster.ts";
import type { FaultyMachine } from "../faulty-machine.ts";
import { faultBudgetOf } from "./fault-budget.ts";
import type { Nemesis } from "./nemesis.ts";
import { isBootstrapped } from "./operator.ts";

/**
 * Runs a second cluster of three nodes on the same network for a while. That cluster has either a
 * different name, or the same name and a different key.
 */
export const foreignCluster: Nemesis = {
  name: "foreign cluster",
  meanIntervalElections: 60,
  inject(cluster, random) {
    if (cluster.outsiders.some(({ running }) => running)) return;
    const hasSameName = random() < 0.5;
    const key = hasSameName
      ? generateKey(cluster.key.cluster, entropyOf(random))
      : unauthenticatedKey("other");
    const subnet = `10.1.${cluster.outsiders.length}`;
    const outsiders = [1, 2, 3].map((id) => cluster.addOutsider(id, `${subnet}.${id}`, key));
    cluster.recordFault(
      hasSameName ? "same name, other key" : "foreign cluster",
      "another cluster starts on the same network",
    );
    for (const outsider of outsiders) outsider.start();
    killLater(cluster, random, outsiders);
  },
  heal: killOutsiders,
};

/**
 * Starts a second machine with the ID of an existing node, and with either an empty data directory
 * or a copy of that node's directory.
 */
export const duplicateId: Nemesis = {
  name: "doubled id",
  meanIntervalElections: 50,
  inject(cluster, random) {
    if (cluster.outsiders.some(({ running }) => running)) return;
    const machine = pick(random, [...cluster.machines.values()]);
    const { id } = machine;
    // Take the ID from the fault budget, so that no operator adds the duplicate to the cluster by
    // mistake.
    if (
      id > cluster.plan.nodes ||
      !isBootstrapped(cluster) ||
      !faultBudgetOf(cluster).tryAcquire(id, "duplicate ID")
    )
      return;
    const duplicate = cluster.addOutsider(
      id,
      `10.2.0.${cluster.outsiders.length + 1}`,
      cluster.key,
    );
    const copied = random() < 0.5;
    if (copied) duplicate.copyDisk(machine);
    cluster.recordFault(
      copied ? "copied directory" : "duplicate ID",
      `a second machine starts with ID ${id}`,
    );
    duplicate.start();
    killLater(cluster, random, [duplicate], () => faultBudgetOf(cluster).release(id));
  },
  heal: killOutsiders,
};

/** Sends datagrams with random contents to the data and discovery ports of a random machine. */
export const garbage: Nemesis = {
  name: "garbage",
  meanIntervalElections: 10,
  inject(cluster, random) {
    const { network } = cluster;
    const hosts = [...cluster.machines.values()].map(({ host }) => host);
    const from = { host: pick(random, hosts), port: DISCOVERY_PORT + between(random, 0, 10) };
    const host = pick(random, hosts);
    const targets: Address[] = [
      ...network.listeningAddresses(host),
      { host, port: DISCOVERY_PORT },
    ];
    for (let count = between(random, 1, 20); count > 0; count--) {
      const bytes = entropyOf(random)(between(random, 0, pick(random, [40, 1_200])));
      // Give half of the datagrams a valid prefix, so that they get past the first check of the
      // parser.
      if (random() < 0.5 && bytes.length > 2) bytes.set(pick(random, MAGIC_PREFIXES));
      network.inject(from, pick(random, targets), bytes);
    }
    cluster.recordFault("garbage", `random datagrams are sent to ${host}`);
  },
};

/**
 * The first bytes of a transport datagram (network/transport/datagram.ts) and of a discovery beacon
 * (network/discovery/beacon.ts).
 */
const MAGIC_PREFIXES = [
  [0x72, 0x46, WIRE_VERSION],
  [0x72, 0x42, 2],
] as const;

function killLater(
  cluster: FaultyCluster,
  random: Random,
  outsiders: readonly FaultyMachine[],
  onKilled: () => void = () => {},
): void {
  cluster.scheduler.at(cluster.nowMs + cluster.electionTimeoutMs * (2 + random() * 30), () => {
    for (const outsider of outsiders) outsider.kill();
    onKilled();
  });
}

function killOutsiders(cluster: FaultyCluster): void {
  for (const outsider of cluster.outsiders) outsider.kill();
}
