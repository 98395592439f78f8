/** The challenge `rigged-election`: the logs decide which nodes can win an election (§5.4.1). */

import type { Term } from "../../../base/types.ts";
import type { Scenario } from "../script.ts";
import { type Judge, open, solved, YOUR_TURN } from "./challenge.ts";
import { isBehind, nodesOf } from "./scene.ts";
import { electNode1, FORGIVING_TIMING } from "./setup.ts";

/** The node that has to win. */
const FAVORITE = 3;

/** The user leaves one node behind, so that the voting rule allows only one winner. */
export const riggedElection: Scenario = {
  ...FORGIVING_TIMING,
  description:
    "Random timers usually decide an election. Use the voting rule to decide one yourself (§5.4.1).",
  nodes: 3,
  challenge: {
    goal: "Make node 3 win an election by its log, not by luck: the nodes that vote for it must be too far behind to win.",
    hints: [
      "A node refuses to vote for a candidate whose log is less up to date than its own.",
      "Let node 2 miss an entry that node 3 gets. Then leave these two nodes to hold an election alone.",
      "Start over. Cut off node 2, send an entry to node 1, and watch until it is committed. Then crash node 1, reconnect node 2, and see what happens.",
    ],
    createJudge,
  },
  async run(script) {
    await electNode1(script);
    script.startRecording();
    script.note(
      YOUR_TURN,
      "Node 1 leads, and all logs are the same, so any node could win the next election.",
      "A voter compares the last entries of two logs. The higher term is more up to date. If the terms are equal, the longer log is.",
    );
  },
};

function createJudge(): Judge {
  /** The last term that the favorite has won. Only the logs at the step of a victory count. */
  let wonTerm: Term = 0;
  return (scene) => {
    const nodes = nodesOf(scene);
    const favorite = nodes.find(({ id }) => id === FAVORITE)!;
    const others = nodes.filter((node) => node !== favorite);
    if (favorite.role === "leader" && favorite.term > wonTerm) {
      wonTerm = favorite.term;
      const voters = others.filter(
        ({ term, votedFor }) => term === wonTerm && votedFor === FAVORITE,
      );
      if (voters.length > 0 && voters.every((voter) => isBehind(voter, favorite)))
        return solved(
          `Node 3 would never have voted for node ${voters[0]!.id}, whose log is behind its own. This rule protects committed entries: a majority has them, and refuses every candidate that lacks them (§5.4.1).`,
        );
    }
    if (favorite.role === "leader" && favorite.down === null)
      return open(
        "Node 3 has won, but only because it asked first: a voter's log was as up to date as its own. Go back, and make the logs differ.",
      );
    const behind = others.find((node) => isBehind(node, favorite));
    return behind === undefined
      ? open("No log is behind that of node 3, so it has no advantage yet.")
      : open(
          `The log of node ${behind.id} is behind that of node 3. Can you get these two to hold an election before it catches up?`,
        );
  };
}
