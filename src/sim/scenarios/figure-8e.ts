/** The scenario `figure-8e`: the other ending of Figure 8, in which the entry commits (§5.4.2). */

import type { Scenario } from "../script.ts";
import { figure8, runPhasesAToC } from "./figure-8.ts";

/** Phases (a) to (c) and (e) of Figure 8. */
export const figure8e: Scenario = {
  ...figure8,
  title: "Figure 8 (e): committed with an entry of the current term",
  description: `The leader copies an entry of its own term to a majority. That also commits the older entry "ant", and a node without it can no longer win (§5.4.2).`,
  async run(script) {
    await runPhasesAToC(script);

    script.note(
      "Figure 8 (e)",
      `This time node 1 stays up until node 3 has the no-op of term 4. An entry of the leader's own term is now on a majority, so node 1 commits it, and with it all earlier entries, including "ant".`,
    );
    script.deliverAll();
    script.drop(({ type }, _from, to) => type === "append" && to === 4);
    await script.until("node 1 commits its no-op", () => script.node(1).commitIndex === 5);
    script.checkLogs("1 2 2 2 4", "1 2 2 2 4", "1 2 2 2 4", "1 2", "1 2 3");

    script.note(
      "Node 5 cannot win",
      "Node 1 crashes, and node 5 returns. Its last entry has term 3, but nodes 2 and 3 now have term 4, so they reject it. Only node 4 agrees, and two of five is not a majority.",
    );
    script.crash(1);
    script.deliverAll();
    script.restart(5);
    await script.until("node 2 campaigns", () => script.hasRole(2, "candidate"));
    script.check("node 5 has not started an election", script.node(5).term === 4);

    script.note(
      '"ant" survives',
      `Every majority includes a node with the entry of term 4, so only a node that has "ant" can win. Node 2 does, and it overwrites the uncommitted entry of node 5.`,
    );
    await script.untilLeader(2, 5);
    await script.untilCommitted(2);
    script.restart(1);
    await script.untilCommitted(2);
    script.checkLogs(...script.ids.map(() => "1 2 2 2 4 5"));
  },
};
