/** Somebody without a key, alone with a calm cluster: it does not notice him. Among all other
 *  faults he is one more of those that every seed draws from. */

import { expect, test } from "vitest";
import { startNemeses } from "../support/simulator/nemesis/index.ts";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

const SEEDS = Number(process.env["RAFT_SEEDS"] ?? 6);
const ENTRIES = 30;
/** Entries with a program of its own, election timeouts apart. */
const PAUSE = 2;

test.each(Array.from({ length: SEEDS }, (_, at) => at + 1))(
  "seed %i: the leader leads on, and nothing but handshakes comes to a stranger",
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
      await stage.waitFor("goodbye", client.close());
      await stage.runFor(PAUSE);
    }
    const { core } = stage.replica(leader.id);
    expect([core.role, core.term], `seed ${seed} (RAFT_SEEDS=${seed})`).toEqual(["leader", term]);
    expect(stage.entries(leader.id)).toEqual(entries);
    expect(cluster.minorFaults.get("handshake by way of a stranger")).toBeGreaterThan(0);
    expect(cluster.minorFaults.get("data by way of a stranger")).toBeUndefined();
  },
);
