/** The challenge `two-leaders`: Raft allows one leader per term, not one at a time (§5.1, §5.2). */

import type { Scene } from "../../trace/steps.ts";
import type { Scenario } from "../script.ts";
import { type Judge, open, solved, YOUR_TURN } from "./challenge.ts";
import { nodesOf, reachableFrom } from "./scene.ts";
import { electNode1, FORGIVING_TIMING } from "./setup.ts";

/** The user keeps a leader from learning that it has been replaced. */
export const twoLeaders: Scenario = {
  ...FORGIVING_TIMING,
  description:
    "Raft promises at most one leader per term. Find out what it does not promise (§5.2).",
  nodes: 3,
  challenge: {
    goal: "Make two running nodes believe at the same time that they lead.",
    hints: [
      "The followers elect a new leader when the heartbeats stop. How would the old leader find out?",
      "A crash makes a leader forget its role. Keep it running, but let no message reach it or leave it.",
      "Start over. Click node 1 and choose Cut off. Then see what happens.",
    ],
    createJudge: () => judge,
  },
  async run(script) {
    await electNode1(script);
    script.startRecording();
    script.note(
      YOUR_TURN,
      "Node 1 leads term 1, and its heartbeats keep the other nodes from starting an election.",
      "On the page, click a node or a link to see what you can do to it.",
    );
  },
};

function judge(scene: Scene): ReturnType<Judge> {
  const nodes = nodesOf(scene);
  const leaders = nodes
    .filter(({ role, down }) => role === "leader" && down !== "crashed")
    .toSorted((a, b) => a.term - b.term);
  const [older, newer] = leaders.filter(({ down }) => down === null);
  if (older !== undefined && newer !== undefined)
    return solved(
      `Node ${older.id} leads term ${older.term}, and node ${newer.id} leads term ${newer.term}. That is safe: a majority has moved on to term ${newer.term} and rejects older terms, so node ${older.id} cannot commit a new entry. Raft promises only one leader per term (§5.2).`,
    );
  const paused = leaders.find(({ down }) => down === "paused");
  if (paused !== undefined)
    return leaders.length > 1
      ? open(`Almost: node ${paused.id} still believes that it leads, but it is not running.`)
      : open(`Leader ${paused.id} is paused, so it will not notice if the other nodes replace it.`);
  const crashed = nodes.find(({ down }) => down === "crashed");
  if (crashed !== undefined)
    return open(
      `A crashed node neither leads nor votes, and you need all three nodes. Node ${crashed.id} is down.`,
    );
  if (older === undefined)
    return open(
      "No node leads now. An election needs two running nodes that can reach each other.",
    );
  return reachableFrom(scene, older).length === 1
    ? open(
        `Leader ${older.id} reaches no follower. Can the other two elect a leader before it steps down?`,
      )
    : open(
        `Only node ${older.id} leads. A follower that still gets its heartbeats refuses to vote for another node.`,
      );
}
