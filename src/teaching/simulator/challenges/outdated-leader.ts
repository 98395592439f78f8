/** The challenge `outdated-leader`: without the voting rule, an election loses entries (§5.4.1). */

import type { Scene } from "../../trace/steps.ts";
import type { Scenario } from "../script.ts";
import { YOUR_TURN } from "./challenge.ts";
import { ruleChallenge } from "./rule-challenge.ts";
import { holdersOf, isCommitted, nodesOf, reachableFrom } from "./scene.ts";
import { ANT, electNode1, FORGIVING_TIMING } from "./setup.ts";

/** The node that misses "ant". If it ties with node 3 in a pre-vote, its lower ID goes first. */
const OUTDATED = 2;

/** The user gets a node elected that has missed a committed entry. */
export const outdatedLeader: Scenario = {
  ...FORGIVING_TIMING,
  description: "Find out why a voter compares the candidate's log with its own (§5.4.1).",
  nodes: 3,
  challenge: ruleChallenge({
    rule: "up-to-date-log",
    goal: `Lose the committed entry "ant": get a leader elected that does not have it.`,
    hints: [
      "A leader makes every log match its own, so an entry that it lacks is lost. With the rule off, any node can win an election.",
      `Node 2 lacks "ant", and needs the vote of node 3. Stop leader 1 before node 2 returns, or it will send "ant" to node 2.`,
      "Start over. Click node 1 and choose Crash. Click node 2 and choose Reconnect. Then see what happens.",
    ],
    lesson:
      "The new leader lacks a committed entry, and will overwrite it everywhere. Every majority includes a node that has the entry, but that helps only if this node refuses a candidate with an older log (§5.4.1).",
    createGuide: () => describeProgress,
  }),
  async run(script) {
    await electNode1(script);
    script.startRecording();
    script.note(
      "A commit without node 2",
      "Node 1 leads, and all logs are the same.",
      "Nodes 1 and 3 are a majority, so they can commit without node 2.",
      { next: `Next, node 2 is cut off, and a client sends "ant".` },
    );
    script.isolate(OUTDATED);
    await script.send(1, "ant");
    script.check('"ant" is acknowledged', (await script.outcome("ant")) === ANT.index);
    await script.untilHeartbeat();
    script.checkLogs("1 1", "1", "1 1");
    script.note(
      YOUR_TURN,
      `"ant" is committed on nodes 1 and 3, and its client has been told that it is safe. Node 2 has missed it.`,
      "Time stands still until you act. Node 2 has the shortest election timer.",
    );
  },
};

function describeProgress(scene: Scene): string {
  if (!isCommitted(scene, ANT) && holdersOf(scene, ANT).length < 2)
    return `"ant" is not committed yet.`;
  if (holdersOf(scene, ANT).includes(OUTDATED))
    return `Every node has "ant" now, so every leader will have it. Start over.`;
  const nodes = nodesOf(scene);
  const leader = nodes.find(
    (node) => node.role === "leader" && reachableFrom(scene, node).length > 1,
  );
  if (leader !== undefined)
    return `Leader ${leader.id} has "ant", and copies it to every node that it reaches. A node that still hears from a leader refuses to vote (thesis §4.2.3).`;
  const outdated = nodes.find(({ id }) => id === OUTDATED)!;
  return reachableFrom(scene, outdated).length > 1
    ? "Node 2 can reach a voter, and wins if it asks first. A node that was just down or alone waits a second before it campaigns or votes."
    : "No leader reaches a follower, but node 2 reaches no voter either.";
}
