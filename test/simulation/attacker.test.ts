/**
 * Tests that an attacker without the cluster key has no effect on an otherwise healthy cluster. The
 * swarm tests combine the attacker with other faults.
 */

import { describe, expect, it } from "vitest";
import { startNemeses } from "../support/simulator/nemesis/index.ts";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

const SEEDS = Number(process.env["RAFT_SEEDS"] ?? 6);
const ENTRIES = 30;
/** The pause between two entries, in election timeouts. Each entry is sent by a new client. */
const PAUSE_ELECTION_TIMEOUTS = 2;

describe("a cluster under attack by a host without the key", () => {
  it.each(Array.from({ length: SEEDS }, (_, i) => i + 1))(
    "keeps its leader and its log, and never routes data through the attacker (seed %i)",
    async (seed) => {
      const fixture = await ScenarioFixture.bootstrapped({
        seed,
        nemeses: ["attacker"],
        intensity: 15,
      });
      const { cluster } = fixture;
      const leader = fixture.leader()!;
      const { term } = fixture.replica(leader.id).core;
      startNemeses(
        fixture.observations,
        cluster.nowMs + ENTRIES * PAUSE_ELECTION_TIMEOUTS * cluster.electionTimeoutMs,
      );
      // The later entries are large enough to be replicated in fragments.
      const entries = Array.from({ length: ENTRIES }, (_, i) => `entry ${i}`.padEnd(i * 300));
      for (const entry of entries) {
        const client = await fixture.connectClient();
        await fixture.send(client, entry);
        await fixture.waitFor("the client closes", client.close());
        await fixture.runFor(PAUSE_ELECTION_TIMEOUTS);
      }
      const { core } = fixture.replica(leader.id);
      expect([core.role, core.term], `seed ${seed} (RAFT_SEEDS=${seed})`).toEqual(["leader", term]);
      expect(fixture.entries(leader.id)).toEqual(entries);
      expect(cluster.minorFaults.get("handshake relayed by the attacker")).toBeGreaterThan(0);
      expect(cluster.minorFaults.get("fragment forged by the attacker")).toBeGreaterThan(0);
      expect(cluster.minorFaults.get("data relayed by the attacker")).toBeUndefined();
    },
  );
});
