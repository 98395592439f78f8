/** A nemesis that makes some links worse than the rest of the network for a while. */

import type { Random } from "../../../../src/base/random.ts";
import type { LinkQuality } from "../../../../src/teaching/simulator/network.ts";
import { between, pick } from "../../../../src/teaching/simulator/random-streams.ts";
import { scheduleInFaultPhase, type Nemesis } from "./nemesis.ts";

/**
 * The ways to degrade a link, each with a name and a function that returns the degraded quality.
 */
const LINK_DEGRADATIONS: readonly (readonly [
  name: string,
  degrade: (quality: LinkQuality, heartbeatMs: number, random: Random) => LinkQuality,
])[] = [
  ["loss", (quality, _, random) => ({ ...quality, loss: 0.2 + random() * 0.7 })],
  [
    "delay",
    (quality, heartbeatMs, random) => {
      const minDelayMs = heartbeatMs * random() * 4;
      return { ...quality, minDelayMs, maxDelayMs: minDelayMs * (1 + random()) };
    },
  ],
  ["duplication", (quality, _, random) => ({ ...quality, duplicate: random(), reorder: random() })],
  [
    "corruption",
    (quality, _, random) => ({ ...quality, corrupt: random() * 0.5, truncate: random() * 0.3 }),
  ],
  ["capacity", (quality, _, random) => ({ ...quality, bytesPerMs: between(random, 20, 400) })],
  ["size", (quality) => ({ ...quality, maxDatagramBytes: 1_472 })],
];

/** Degrades one link or all links of a random machine for a while, in one or both directions. */
export const badLinks: Nemesis = {
  name: "bad links",
  meanIntervalElections: 15,
  inject(cluster, random) {
    const { network } = cluster;
    const [name, degrade] = pick(random, LINK_DEGRADATIONS);
    const hosts = [...cluster.machines.values()].map(({ host }) => host);
    const host = pick(random, hosts);
    const onlyPeer = random() < 0.4 ? pick(random, hosts) : null;
    const isBidirectional = random() < 0.5;
    const quality = degrade(network.quality, cluster.plan.timings.heartbeatMs, random);
    const set = (value: LinkQuality | null): void => {
      for (const other of hosts) {
        if (other === host || (onlyPeer !== null && other !== onlyPeer)) continue;
        network.setQuality(host, other, value);
        if (isBidirectional) network.setQuality(other, host, value);
      }
    };
    set(quality);
    cluster.recordFault(`bad links: ${name}`, `the links of ${host} are bad (${name})`);
    scheduleInFaultPhase(cluster, cluster.electionTimeoutMs * (1 + random() * 12), () => set(null));
  },
  heal: (cluster) => cluster.network.resetQualities(),
};
