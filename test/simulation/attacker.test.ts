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
const PAUSE = 2;

describe("a cluster under attack by a host without the key", () => {
  it.each(Array.from({ length: SEEDS }, (_, at) => at + 1))(
    "keeps its leader and log, and sends only handshakes through the attacker (seed %i)",
    async (seed) => {
      const stage = await ScenarioFixture.bootstrapped({
        seed,
        nemeses: ["attacker"],
        intensity: 15,
      });
      const { cluster } = stage;
      const leader = stage.leader()!;
      const { term } = stage.replica(leader.id).core;
      startNemeses(cluster, cluster.nowMs + ENTRIES * PAUSE * cluster.electionTimeoutMs);
      const entries = Array.from({ length: ENTRIES }, (_, at) => `entry ${at}`);
      for (const entry of entries) {
        const client = await stage.connectClient();
        await stage.send(client, entry);
        await stage.waitFor("the client closes", client.close());
        await stage.runFor(PAUSE);
      }
      const { core } = stage.replica(leader.id);
      expect([core.role, core.term], `seed ${seed} (RAFT_SEEDS=${seed})`).toEqual(["leader", term]);
      expect(stage.entries(leader.id)).toEqual(entries);
      expect(cluster.minorFaults.get("handshake by way of a stranger")).toBeGreaterThan(0);
      expect(cluster.minorFaults.get("data by way of a stranger")).toBeUndefined();
    },
  );
});
