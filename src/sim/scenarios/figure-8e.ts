/** The scenario `figure-8e`: the other ending of Figure 8, in which the entry commits (§5.4.2). */

import type { Scenario } from "../script.ts";
import { figure8, replaceLeader, runPhasesAToC } from "./figure-8.ts";

/** Phases (a) to (c) and (e) of Figure 8. */
export const figure8e: Scenario = {
  ...figure8,
  description: `The leader copies an entry of its own term to a majority. That also commits the older entry "ant", and a node without it can no longer win (§5.4.2).`,
  async run(script) {
    await runPhasesAToC(script);

    script.note(
      "Figure 8 (e): the safe ending",
      "This time, node 1 stays up long enough to send the lost message again.",
      `Next, node 3 stores the no-op of term 4. An entry of the leader's own term is then on a majority, so node 1 commits it, and with it all earlier entries, including "ant".`,
    );
    script.deliverAll();
    script.drop(({ type }, _from, to) => type === "append" && to === 4);
    await script.until("node 1 commits its no-op", () => script.node(1).commitIndex === 5);
    script.checkLogs("1 2 2 2 4", "1 2 2 2 4", "1 2 2 2 4", "1 2", "1 2 3");

    script.note(
      `Figure 8 (e): "ant" is committed`,
      `"ant" is now committed, because a majority has the no-op of term 4 that follows it.`,
      "Next comes the worst case for this entry. Node 5 restarts, the scenario drops the entries on their way to it, and node 1 crashes.",
    );
    await replaceLeader(script, 1, 5);

    script.note(
      "Node 5 cannot win",
      "Node 5 is back, but its last entry has term 3, and those of nodes 2 and 3 have term 4.",
      "The higher last term wins, so nodes 2 and 3 will reject the pre-vote of node 5. Only node 4 can agree, and two of five is not a majority. Nodes 2 and 3 then start pre-votes themselves.",
    );
    await script.until("node 2 campaigns", () => script.hasRole(2, "candidate"));
    script.check("node 5 has not started an election", script.node(5).term === 4);

    script.note(
      `"ant" survives`,
      `Node 5 did not get a majority, and node 2, which has "ant", is a candidate instead.`,
      `Every majority includes a node with the no-op of term 4, so only a node that has it, and "ant" before it, can win. Next, node 2 wins and overwrites the uncommitted entry of node 5.`,
    );
    await script.untilLeader(2, 5);
    await script.untilCommitted(2);
    script.restart(1);
    await script.untilCommitted(2);
    script.checkLogs(...script.ids.map(() => "1 2 2 2 4 5"));

    script.note(
      "The commit rule",
      "A leader commits an entry of its own term once a majority has it, and older entries only together with such an entry (§5.4.2).",
      `Three copies of "ant" were not enough, because node 5 could still win. Three copies of the no-op of term 4 were. In the paper's figure, "ant" is the entry of term 2 at index 2.`,
    );
  },
};
