/** The scenario `figure-8e`: the other ending of Figure 8, in which the entry commits (§5.4.2). */

import type { Scenario } from "../script.ts";
import { figure8, replaceLeader, runPhasesAToC } from "./figure-8.ts";

/** Phases (a) to (c) and (e) of Figure 8. */
export const figure8e: Scenario = {
  ...figure8,
  description:
    "The leader copies an entry of its own term to a majority. That also protects the older entry 2, because a node without it can no longer win (§5.4.2).",
  async run(script) {
    await runPhasesAToC(
      script,
      "Entry 2 is safe only once an entry of the leader's own term, 4, is on a majority too.",
      "Next, in (e), node 1 stays up long enough to send entry 3 to node 3 again.",
    );

    script.deliverAll();
    script.drop(({ type }, _from, to) => type === "append" && to >= 4);
    await script.until("node 1 commits entry 3", () => script.node(1).commitIndex === 3);

    script.checkLogs("1 2 4", "1 2 4", "1 2 4", "1", "1 3");
    script.note(
      "Figure 8 (e): committed",
      "A majority has the entry of term 4, so it is committed, and the entry of term 2 before it is safe.",
      "The last entry of node 5 has term 3, and those of nodes 1, 2 and 3 have term 4.",
      {
        next: "Next comes the worst case: node 1 crashes, and the timer of node 5 runs out first.",
        premises: ["up-to-date-log"],
      },
    );
    await replaceLeader(script, 1, 5);
    // The lesson ends before nodes 2 and 3 hold an election of their own.
    await script.wait(1.4);
    script.check("node 5 has not started an election", script.node(5).term === 4);

    script.note(
      "The commit rule",
      "Node 5 cannot win: every majority includes a node with the entry of term 4 (§5.4.1).",
      "Three copies of entry 2 were not enough, but three copies of entry 3 are. So a leader must count copies only for an entry of its own term, and commit older entries together with it (§5.4.2).",
      { premises: ["up-to-date-log", "own-term-commit"] },
    );
  },
};
