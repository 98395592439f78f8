/** The challenge `bare-majority`: a commit needs a majority of the nodes, and no more (§5.3). */

import { termAt } from "../../trace/node-state.ts";
import type { Replay } from "../../trace/steps.ts";
import type { Scenario } from "../script.ts";
import { type Judge, open, solved, YOUR_TURN } from "./challenge.ts";
import { holdersOf, nodesOf, reachableFrom } from "./scene.ts";
import { electNode1, FORGIVING_TIMING } from "./setup.ts";

const NODES = 5;
const MAJORITY = 3;

/** The user finds out how many of five nodes can fail. */
export const bareMajority: Scenario = {
  ...FORGIVING_TIMING,
  description: "A cluster keeps working while some of its nodes are down. Find the limit (§5.3).",
  nodes: NODES,
  challenge: {
    goal: "Take out as many nodes as the cluster can spare. Then get a new entry committed.",
    hints: [
      "An entry is committed once more than half of all nodes have it on disk. Crashed nodes still count toward the total.",
      "Three of five nodes are a majority, so the cluster can spare two.",
      "Start over. Click node 5 and choose Crash. Do the same with node 4. Then click node 1, choose Send, and see what happens.",
    ],
    createJudge,
  },
  async run(script) {
    await electNode1(script);
    script.startRecording();
    script.note(
      YOUR_TURN,
      "All five nodes are running, and node 1 is their leader.",
      "On the page, click a node to crash it or to send it an entry. You can go back to any step and try something else.",
    );
  },
};

function createJudge(labelOf: Replay["labelOf"]): Judge {
  /** The last entry that was committed before the current step. */
  let commitIndex = 0;
  return (scene) => {
    const nodes = nodesOf(scene);
    for (const node of nodes) {
      while (commitIndex < node.commitIndex) {
        commitIndex += 1;
        const entry = labelOf(commitIndex, termAt(node, commitIndex) ?? 0);
        // A node that stores the entry and then crashes has still taken part.
        if (entry?.kind !== "entry" || holdersOf(scene, entry).length > MAJORITY) continue;
        if (reachableFrom(scene, node).length <= MAJORITY)
          return solved(
            "Three of five nodes are enough, because they are a majority. Any two majorities share a node, so every later election includes a node that has your entry. Two nodes could not guarantee that (§5.4).",
          );
      }
    }
    const working = Math.max(...nodes.map((node) => reachableFrom(scene, node).length));
    if (working === NODES) return open("All five nodes take part. Click one to crash it.");
    if (working > MAJORITY) return open("One node is out, and the cluster can spare more.");
    if (working < MAJORITY)
      return open("Too many nodes are out: the rest are no majority, so they cannot commit.");
    const leader = nodes.find(
      (node) => node.role === "leader" && reachableFrom(scene, node).length === MAJORITY,
    );
    return leader === undefined
      ? open(
          "Two nodes are out. The other three must elect a leader before they can accept an entry.",
        )
      : open(
          `Two nodes are out. Can leader ${leader.id} still commit an entry that you send to it?`,
        );
  };
}
