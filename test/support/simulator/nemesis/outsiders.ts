/** Others on the same network: another cluster, one of the same name under another key, a second
 *  machine with an id of this cluster, and noise. */

import { type Address, DISCOVERY_PORT } from "../../../../src/base/hosts.ts";
import type { Random } from "../../../../src/base/random.ts";
import { between, entropyOf, pick } from "../../../../src/sim/random-streams.ts";
import { WIRE_VERSION } from "../../../../src/transport/datagram.ts";
import { generateKey, unauthenticatedKey } from "../../../../src/transport/key.ts";
import type { FaultyCluster } from "../faulty-cluster.ts";
import type { FaultyMachine } from "../faulty-machine.ts";
import { faultBudgetOf } from "./fault-budget.ts";
import type { Nemesis } from "./nemesis.ts";
import { isBootstrapped } from "./operator.ts";

/** A whole cluster of three that shares the wire and the group for a while. */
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
      "others share the network",
    );
    for (const outsider of outsiders) outsider.start();
    killLater(cluster, random, outsiders);
  },
  heal: killOutsiders,
};

/** A second machine claims an id: with an empty directory, or with a copy of the first one's. */
export const duplicateId: Nemesis = {
  name: "doubled id",
  meanIntervalElections: 50,
  inject(cluster, random) {
    if (cluster.outsiders.some(({ running }) => running)) return;
    const machine = pick(random, [...cluster.machines.values()]);
    const { id } = machine;
    // Nobody may be let in under this id meanwhile: it could be the other one.
    if (
      id > cluster.plan.nodes ||
      !isBootstrapped(cluster) ||
      !faultBudgetOf(cluster).tryAcquire(id, "doubled")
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
      copied ? "copied directory" : "doubled id",
      `a second machine claims id ${id}`,
    );
    duplicate.start();
    killLater(cluster, random, [duplicate], () => faultBudgetOf(cluster).release(id));
  },
  heal: killOutsiders,
};

/** Bytes that nobody made, or that somebody spoiled, at data and discovery ports. */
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
      // The magic of either kind of datagram, so that some of it gets further.
      if (random() < 0.5 && bytes.length > 2) bytes.set(pick(random, MAGIC_PREFIXES));
      network.inject(from, pick(random, targets), bytes);
    }
    cluster.recordFault("garbage", `garbage for ${host}`);
  },
};

/** How datagrams begin: transport/datagram.ts, discovery/beacon.ts. */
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
