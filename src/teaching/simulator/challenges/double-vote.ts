/** The challenge `double-vote`: a forgotten vote elects two leaders in one term (§5.2). */

import type { Scene } from "../../trace/steps.ts";
import type { Scenario } from "../script.ts";
import { YOUR_TURN } from "./challenge.ts";
import { ruleChallenge } from "./rule-challenge.ts";
import { type JudgedNode, nodesOf, reachableFrom } from "./scene.ts";
import { electNode1, FORGIVING_TIMING } from "./setup.ts";

/** The term for which nodes 1 and 3 compete. */
const TERM = 2;
/** The time that restarted nodes need to connect to each other. */
const CONNECT_MS = 100;

/** The user restarts a voter while the loser of an election is still asking for votes. */
export const doubleVote: Scenario = {
  ...FORGIVING_TIMING,
  // The election of node 3 must outlast the second for which a restarted node abstains.
  timings: { ...FORGIVING_TIMING.timings, electionMinMs: 3_000, electionMaxMs: 5_000 },
  description: "Find out why a node writes its vote to disk before it replies (§5.2).",
  nodes: 3,
  challenge: ruleChallenge({
    rule: "durable-vote",
    goal: "Get a second leader elected in term 2, which node 1 has already won.",
    hints: [
      "Two majorities always share a node, so two leaders in one term need a node that votes twice. With the rule off, a vote lasts only as long as the node's memory.",
      "Node 3 is still a candidate in term 2. Make node 2 forget its vote before node 3 gives up.",
      "Start over. Click node 2 and choose Crash. Click it again and choose Restart. Then see what happens.",
    ],
    lesson:
      "One node voted twice, so two candidates had a majority in the same term. Both can now write different entries with the same index and term. This is why a vote is on disk before the reply is sent (§5.2).",
    createGuide,
  }),
  async run(script) {
    await electNode1(script);
    script.favor(1);
    script.restartAll();
    await script.wait(CONNECT_MS);
    script.startRecording();
    script.note(
      "Two candidates",
      "All nodes have just restarted, so the cluster has no leader.",
      "If nodes 1 and 3 campaign for the same term, the vote of node 2 decides.",
      { next: "Next, they lose their link, and both campaign for term 2." },
    );
    script.perform({ type: "cut", node: 1, peer: 3 });
    script.drop(({ type }, from) => type === "vote" && from === 3);
    script.perform({ type: "timeout", node: 1 });
    script.perform({ type: "timeout", node: 3 });
    await script.untilLeader(1, TERM);
    // With the no-op of node 1 in its log, node 2 would refuse node 3 for another reason (§5.4.1).
    script.isolate(1);
    await script.wait(2 * FORGIVING_TIMING.linkDelayMs);
    script.check("node 3 is a candidate", script.hasRole(3, "candidate"));
    script.checkLogs("1 2", "1", "1");
    script.note(
      YOUR_TURN,
      "Node 1 has won term 2 with the vote of node 2, and is cut off. Node 3 is still a candidate in term 2.",
      "The network has lost the vote request of node 3. Time stands still until you act. Then node 3 will ask node 2 again.",
    );
  },
};

function createGuide(): (scene: Scene) => string {
  let wasRefused = false;
  return (scene) => {
    wasRefused ||= scene.arrows.some(
      ({ to, message }) =>
        to === 3 && message.type === "voteReply" && message.result === "rejected",
    );
    return wasRefused
      ? "Node 2 has refused node 3, which will not ask again in term 2. Go back to a step before that refusal."
      : describeProgress(scene);
  };
}

function describeProgress(scene: Scene): string {
  const [, voter, rival] = nodesOf(scene) as [JudgedNode, JudgedNode, JudgedNode];
  if (rival.term < TERM || (voter.term < TERM && voter.down === null))
    return "The election for term 2 is not decided yet.";
  if (rival.term > TERM || rival.role !== "candidate" || rival.down === "crashed")
    return "Node 3 is no longer a candidate in term 2, so it cannot win that term anymore. Go back to a step at which it still is.";
  if (voter.down === "crashed")
    return "Node 2 is down. The page shows its last vote, which was never on disk. Node 3 gives up if it reaches no voter for about two seconds.";
  if (voter.votedFor === 1)
    return "Node 2 remembers its vote for node 1, so it would refuse node 3.";
  if (voter.votedFor === 3) return "Node 2 has voted for node 3. The reply is on its way.";
  if (voter.lastIndex > rival.lastIndex || voter.leader !== null)
    return "Node 2 has heard from leader 1, so it refuses node 3. Go back to a step before that message.";
  return reachableFrom(scene, voter).includes(rival.id)
    ? "Node 2 has forgotten its vote. After a restart it waits a second before it votes, but node 3 keeps asking."
    : "Node 2 has forgotten its vote, but the requests of node 3 do not reach it.";
}
