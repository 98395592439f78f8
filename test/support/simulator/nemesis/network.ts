/**
 * Nemeses that partition the network, in shapes that have caused failures in real clusters. Clients
 * are assigned to the sides of a partition at random.
 */

import type { Random } from "../../../../src/base/random.ts";
import { between, pick, shuffled } from "../../../../src/teaching/simulator/random-streams.ts";
import type { FaultyCluster } from "../faulty-cluster.ts";
import { scheduleInFaultPhase, type Nemesis } from "./nemesis.ts";

type Link = readonly [from: string, to: string];

/**
 * A function that returns the links to cut. `hosts` lists the nodes in random order, then the
 * clients.
 */
type Shape = (hosts: readonly string[], random: Random) => readonly Link[];

/** Cuts the first host off from all other hosts. */
const isolate: Shape = (hosts) => {
  const [isolated = ""] = hosts;
  return linksWhere(hosts, (from, to) => from === isolated || to === isolated);
};

/** Splits the hosts into two groups that cannot reach each other. */
const split: Shape = (hosts, random) => {
  const side = drawSides(hosts, random);
  return linksWhere(hosts, (from, to) => side.get(from) !== side.get(to));
};

/** Splits the hosts into two groups, except for one host that can still reach both groups. */
const bridge: Shape = (hosts, random) => {
  const [middle] = hosts;
  const side = drawSides(hosts, random);
  return linksWhere(
    hosts,
    (from, to) => from !== middle && to !== middle && side.get(from) !== side.get(to),
  );
};

/** Arranges the hosts in a ring in which each host can reach only its two neighbors. */
const ring: Shape = (hosts) => {
  const positions = new Map(hosts.map((host, at) => [host, at]));
  return linksWhere(hosts, (from, to) => {
    const distance = Math.abs((positions.get(from) ?? 0) - (positions.get(to) ?? 0));
    return distance !== 1 && distance !== hosts.length - 1;
  });
};

/** Splits the hosts into two groups, and drops the datagrams between them in one direction only. */
const oneWay: Shape = (hosts, random) => {
  const side = drawSides(hosts, random);
  return linksWhere(hosts, (from, to) => side.get(from) === true && side.get(to) === false);
};

/** Cuts a single link in one direction. */
const oneLink: Shape = (hosts) => {
  const [from = "", to = ""] = hosts;
  return [[from, to]];
};

const SHAPES: readonly (readonly [name: string, shape: Shape])[] = [
  ["isolate", isolate],
  ["split", split],
  ["bridge", bridge],
  ["ring", ring],
  ["one-way", oneWay],
  ["one link", oneLink],
];

/**
 * Cuts a leader off from the other nodes but not from the clients, so that it may not notice that
 * it has been replaced. In half of the cases, the leader is also paused during the election.
 */
export const isolatedLeader: Nemesis = {
  name: "leader aside",
  meanIntervalElections: 10,
  inject(cluster, random) {
    const [leader] = cluster.leaders();
    const process = leader?.process ?? null;
    if (leader === undefined || process === null || process.paused) return;
    const hosts = [...cluster.machines.values()].map(({ host }) => host);
    const links = linksWhere(hosts, (from, to) => from === leader.host || to === leader.host);
    cut(cluster, links);
    const isPaused = random() < 0.5;
    if (isPaused) process.pause();
    const suffix = isPaused ? " and paused" : "";
    cluster.recordFault(
      `leader isolated${suffix}`,
      `leader ${leader.id} is isolated${suffix}, but clients can still reach it`,
    );
    const durationMs = cluster.electionTimeoutMs * (1 + random() * 5);
    if (isPaused) scheduleInFaultPhase(cluster, durationMs, () => process.resume("sockets first"));
    scheduleInFaultPhase(cluster, durationMs + cluster.electionTimeoutMs * random(), () =>
      heal(cluster, links),
    );
  },
  heal(cluster) {
    cluster.network.healAll();
    for (const { process } of cluster.machines.values()) process?.resume();
  },
};

/** Partitions the network in a random shape for up to about 12 election timeouts. */
export const partition: Nemesis = {
  name: "partition",
  meanIntervalElections: 15,
  inject(cluster, random) {
    const [name, shape] = pick(random, SHAPES);
    const links = shape(shuffledHosts(cluster, random), random);
    cut(cluster, links);
    cluster.recordFault(
      `partition: ${name}`,
      `the network is partitioned (${name}): ${links.length} links are cut`,
    );
    const durationMs = cluster.electionTimeoutMs * (0.5 + random() * 12);
    scheduleInFaultPhase(cluster, durationMs, () => {
      heal(cluster, links);
      cluster.log(`the partition (${name}) is healed`);
    });
  },
  heal: (cluster) => cluster.network.healAll(),
};

/** Cuts and heals the same links several times, at intervals close to the election timeout. */
export const flapping: Nemesis = {
  name: "flapping",
  meanIntervalElections: 25,
  inject(cluster, random) {
    const [name, shape] = pick(random, SHAPES);
    const links = shape(shuffledHosts(cluster, random), random);
    const times = between(random, 3, 12);
    const periodMs = cluster.electionTimeoutMs * (0.1 + random() * 2);
    cluster.recordFault(`flapping: ${name}`, `links flap (${name}), ${times} times`);
    for (let time = 0; time < times; time++) {
      const delayMs = time * periodMs;
      scheduleInFaultPhase(cluster, delayMs, () => cut(cluster, links));
      scheduleInFaultPhase(cluster, delayMs + periodMs * (0.2 + random() * 0.7), () =>
        heal(cluster, links),
      );
    }
  },
  heal: (cluster) => cluster.network.healAll(),
};

function cut(cluster: FaultyCluster, links: readonly Link[]): void {
  for (const [from, to] of links) cluster.network.cut(from, to);
}

function heal(cluster: FaultyCluster, links: readonly Link[]): void {
  for (const [from, to] of links) cluster.network.heal(from, to);
}

/**
 * Returns the hosts of all nodes and then of all clients, each group in random order. The partition
 * shapes single out the first host, so in half of the cases a leader is put first.
 */
function shuffledHosts(cluster: FaultyCluster, random: Random): readonly string[] {
  const all = shuffled(random, [...cluster.machines.values()]);
  const first = random() < 0.5 ? cluster.leaders()[0] : undefined;
  const rest = all.filter((machine) => machine !== first);
  const machines = [...(first === undefined ? [] : [first]), ...rest].map(({ host }) => host);
  const clients = cluster.clients
    .map(({ host }) => host)
    .filter((host) => !machines.includes(host));
  return [...machines, ...shuffled(random, [...new Set(clients)])];
}

function drawSides(hosts: readonly string[], random: Random): ReadonlyMap<string, boolean> {
  const side = new Map(hosts.map((host) => [host, random() < 0.5]));
  // Put the first two hosts on different sides, so that at least two nodes are separated.
  const [first = "", second = ""] = hosts;
  side.set(second, side.get(first) !== true);
  return side;
}

function linksWhere(
  hosts: readonly string[],
  isCut: (from: string, to: string) => boolean,
): readonly Link[] {
  return hosts.flatMap((from) =>
    hosts.flatMap((to): Link[] => (from !== to && isCut(from, to) ? [[from, to]] : [])),
  );
}
