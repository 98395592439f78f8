/** Others on the same network: another cluster, one of the same name under another key, a second
 *  machine with an id of this cluster, and noise. */

import { type Address, DISCOVERY_PORT } from "../../../../src/base/hosts.ts";
import type { Random } from "../../../../src/base/random.ts";
import { between, entropyOf, pick } from "../../../../src/sim/random-streams.ts";
import { WIRE_VERSION } from "../../../../src/transport/datagram.ts";
import { generateKey, unauthenticatedKey } from "../../../../src/transport/key.ts";
import type { Cluster } from "../cluster.ts";
import type { Machine } from "../host.ts";
import { budgetOf } from "./budget.ts";
import type { Nemesis } from "./nemesis.ts";
import { isFounded } from "./operator.ts";

/** A whole cluster of three that shares the wire and the group for a while. */
export const foreignCluster: Nemesis = {
  name: "foreign cluster",
  everyElections: 60,
  strike(cluster, random) {
    if (cluster.strangers.some(({ running }) => running)) return;
    const secret = random() < 0.5;
    const key = secret
      ? generateKey(cluster.key.cluster, entropyOf(random))
      : unauthenticatedKey("other");
    const net = `10.1.${cluster.strangers.length}`;
    const strangers = [1, 2, 3].map((id) => cluster.addStranger(id, `${net}.${id}`, key));
    cluster.count(secret ? "same name, other key" : "foreign cluster", "others share the network");
    for (const stranger of strangers) stranger.start();
    leaveLater(cluster, random, strangers);
  },
  relent: sendAway,
};

/** A second machine claims an id: with an empty directory, or with a copy of the first one's. */
export const doubledId: Nemesis = {
  name: "doubled id",
  everyElections: 50,
  strike(cluster, random) {
    if (cluster.strangers.some(({ running }) => running)) return;
    const machine = pick(random, [...cluster.machines.values()]);
    const { id } = machine;
    // Nobody may be let in under this id meanwhile: it could be the other one.
    if (id > cluster.plan.nodes || !isFounded(cluster) || !budgetOf(cluster).take(id, "doubled"))
      return;
    const double = cluster.addStranger(id, `10.2.0.${cluster.strangers.length + 1}`, cluster.key);
    const copied = random() < 0.5;
    if (copied) double.copyDisk(machine);
    cluster.count(copied ? "copied directory" : "doubled id", `a second machine claims id ${id}`);
    double.start();
    leaveLater(cluster, random, [double], () => budgetOf(cluster).release(id));
  },
  relent: sendAway,
};

/** Bytes that nobody made, or that somebody spoiled, at data and discovery ports. */
export const garbage: Nemesis = {
  name: "garbage",
  everyElections: 10,
  strike(cluster, random) {
    const { network } = cluster;
    const hosts = [...cluster.machines.values()].map(({ host }) => host);
    const from = { host: pick(random, hosts), port: DISCOVERY_PORT + between(random, 0, 10) };
    const host = pick(random, hosts);
    const ears: Address[] = [...network.earsOf(host), { host, port: DISCOVERY_PORT }];
    for (let count = between(random, 1, 20); count > 0; count--) {
      const bytes = entropyOf(random)(between(random, 0, pick(random, [40, 1_200])));
      // The magic of either kind of datagram, so that some of it gets further.
      if (random() < 0.5 && bytes.length > 2) bytes.set(pick(random, MAGICS));
      network.inject(from, pick(random, ears), bytes);
    }
    cluster.count("garbage", `garbage for ${host}`);
  },
};

/** How datagrams begin: transport/datagram.ts, discovery/beacon.ts. */
const MAGICS = [
  [0x72, 0x46, WIRE_VERSION],
  [0x72, 0x42, 2],
] as const;

function leaveLater(
  cluster: Cluster,
  random: Random,
  strangers: readonly Machine[],
  left: () => void = () => {},
): void {
  cluster.schedule.at(cluster.nowMs + cluster.electionMs * (2 + random() * 30), () => {
    for (const stranger of strangers) stranger.kill();
    left();
  });
}

function sendAway(cluster: Cluster): void {
  for (const stranger of cluster.strangers) stranger.kill();
}
