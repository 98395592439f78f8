/**
 * The `kill` campaign: kills nodes with SIGKILL while the cluster is under load.
 *
 * The victim is usually the leader, sometimes a node that is still restarting, and sometimes every
 * node. The next kill follows soon after an entry has been acknowledged again. Afterwards, every
 * log must contain each acknowledged entry exactly once, at its acknowledged index.
 */
import { pick } from "../../../src/teaching/simulator/random-streams.ts";
import { sleep } from "../../support/e2e/wait.ts";
import { defineClusterCampaign } from "../cluster-campaign.ts";
import { nowNs } from "../recorder.ts";
import { waitForProgress } from "../round.ts";

const MAX_KILL_DELAY_MS = 250;

/** The campaign that checks durability after `kill -9`. */
export const killCampaign = defineClusterCampaign({
  name: "kill",
  title: "Durability after kill -9",
  description:
    "Kills the nodes of a three-node cluster with SIGKILL while clients append and read. The victim is usually the leader, sometimes a node that is still restarting, and sometimes all nodes at once. Afterwards, the log of every node is compared with the acknowledgments that the clients received.",
  unit: "kills",
  targets: { ci: 200, hour: 5_000 },
  requirement: "No acknowledged entry is lost or duplicated.",
  minutes: 3.5,
  maxConcurrentRounds: 3,
  unitsPerWorker: 20,
  unitsPerRound: 120,
  load: { clients: 2, sendersPerClient: 4, readersPerClient: 1, maxDelayMs: 6 },
  createStats: () => null,
  summarize: ({ failedChecks, completed, entries, unknown }) =>
    `${failedChecks === 0 ? "No entry was lost or duplicated" : `${failedChecks} checks failed`} in ` +
    `${completed} kills. ${entries} entries were acknowledged, and ${unknown} operations had an unknown outcome.`,
  async prepareFaults(context) {
    const { nodes, random } = context;
    let killedTerm = 0;
    const kill = async (...ids: readonly number[]): Promise<void> => {
      await Promise.all(ids.map((id) => nodes.node(id).kill()));
      for (const id of ids) nodes.restart(id);
    };
    return async () => {
      const leader = await nodes.leader(killedTerm);
      const killedNs = nowNs();
      const roll = random();
      let kills = 1;
      if (roll < 0.1) {
        await kill(...nodes.ids);
        kills = nodes.ids.length;
      } else if (roll < 0.25) {
        await kill(pick(random, nodes.idsExcept(leader.id)));
      } else {
        await kill(leader.id);
        if (roll >= 0.85) {
          // Kill the node again between the start of its process and its first message.
          await sleep(random() * 250);
          await kill(leader.id);
          kills = 2;
        }
      }
      if (roll < 0.1 || roll >= 0.25) killedTerm = leader.term;
      await waitForProgress(context, killedNs, `${kills} kills`);
      // The next kill usually follows almost immediately, and sometimes after the load has built
      // up.
      await sleep(random() ** 3 * MAX_KILL_DELAY_MS);
      return kills;
    };
  },
});
