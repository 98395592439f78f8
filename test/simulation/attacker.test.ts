/** Somebody without a key, alone with a calm cluster: it does not notice him. Among all other
 *  faults he is one more of those that every seed draws from. */

import { expect, test } from "vitest";
import { unleash } from "../support/simulator/nemesis/index.ts";
import { Stage } from "../support/simulator/scenario-fixture.ts";

const SEEDS = Number(process.env["RAFT_SEEDS"] ?? 6);
const ENTRIES = 30;
/** Entries with a program of its own, election timeouts apart. */
const PAUSE = 2;

test.each(Array.from({ length: SEEDS }, (_, at) => at + 1))(
  "seed %i: the leader leads on, and nothing but handshakes comes to a stranger",
  async (seed) => {
    const stage = await Stage.founded({ seed, nemeses: ["attacker"], strikes: 15 });
    const { cluster } = stage;
    const leader = stage.leader()!;
    const { term } = stage.member(leader.id).core;
    unleash(cluster, cluster.nowMs + ENTRIES * PAUSE * cluster.electionMs);
    const entries = Array.from({ length: ENTRIES }, (_, at) => `entry ${at}`);
    for (const entry of entries) {
      const client = await stage.client();
      await stage.send(client, entry);
      await stage.settled("goodbye", client.close());
      await stage.pass(PAUSE);
    }
    const { core } = stage.member(leader.id);
    expect([core.role, core.term], `seed ${seed} (RAFT_SEEDS=${seed})`).toEqual(["leader", term]);
    expect(stage.entries(leader.id)).toEqual(entries);
    expect(cluster.faults.get("handshake by way of a stranger")).toBeGreaterThan(0);
    expect(cluster.faults.get("data by way of a stranger")).toBeUndefined();
  },
);
