/**
 * The challenge `early-commit`: Figure 8 with a leader that counts the copies of an old entry
 * (§5.4.2).
 *
 * "ant" fills a message, so it travels without the no-op of a later term. "bee" lies between the
 * two, and keeps the no-op out of the follower's log until the user has had time to act.
 */

import { TARGET_APPEND_BYTES } from "../../../node/replica/replication.ts";
import type { Scene } from "../../trace/steps.ts";
import type { Scenario } from "../script.ts";
import { YOUR_TURN } from "./challenge.ts";
import { ruleChallenge } from "./rule-challenge.ts";
import {
  type EntryId,
  holdersOf,
  isBehind,
  isCommitted,
  type JudgedNode,
  nodesOf,
  reachableFrom,
} from "./scene.ts";
import { ANT, electNode1, FORGIVING_TIMING } from "./setup.ts";

/** The no-op of node 2, which competes with "ant" for its index. */
const RIVAL: EntryId = { index: ANT.index, term: 2 };
/** A size that takes more than one round trip, so that a crash of the sender still stops "bee". */
const BEE_BYTES = 160_000;

/** The user stops a leader that has committed an old entry, and lets the rival entry win. */
export const earlyCommit: Scenario = {
  ...FORGIVING_TIMING,
  description: "Find out why a leader counts copies only for an entry of its own term (§5.4.2).",
  nodes: 3,
  challenge: ruleChallenge({
    rule: "own-term-commit",
    goal: `Get "ant" committed as entry 2, and then get a leader elected that does not have it.`,
    hints: [
      `This is Figure 8. With the rule off, a leader commits "ant" as soon as two nodes have it. But the log of node 2 ends with a higher term, so node 2 can still win.`,
      `Let node 1 lead again. Go step by step, and stop it when it has committed "ant", before node 3 gets an entry of the new term. Then bring node 2 back.`,
      `Start over. Restart node 1. Go to the step at which the client learns that "ant" is committed. There, crash node 1 and restart node 2. Then see what happens.`,
    ],
    lesson:
      "The entry was on a majority, but its term was old, so a node with a later last term could still win. An entry of the leader's own term on a majority rules that out. Only then is it safe to commit (§5.4.2).",
    createGuide,
  }),
  async run(script) {
    await electNode1(script);
    script.isolate(1);
    await script.sendPersistently(1, "ant", TARGET_APPEND_BYTES);
    await script.send(1, "bee", BEE_BYTES);
    script.drop(({ type }) => type === "append");
    await script.untilLeader(2, RIVAL.term);
    await script.untilHeartbeat();
    // Let node 1 learn of term 2 before it crashes. After its restart, it would otherwise campaign
    // for term 2, in which node 3 has already voted for node 2, and would need a second election.
    script.reconnect(1);
    await script.until("node 1 hears from node 2", () => script.node(1).leader === 2);
    await script.wait(1);
    script.checkLogs("1 1 1", "1 2", "1");
    script.startRecording();
    script.note(
      "Two rival entries",
      `Node 1 stored "ant" and "bee" while it was cut off, and node 2 has won term 2 without them.`,
      "The network has lost the copies of the no-op of node 2.",
      { next: "Next, both nodes crash." },
    );
    script.crash(1);
    script.crash(2);
    script.note(
      YOUR_TURN,
      `Node 1 has crashed with the only copy of "ant", and node 2 with a no-op of term 2 at the same index.`,
      `Neither is committed. If node 1 leads again, it sends "ant", "bee" and a new no-op one by one. "bee" is large and slow, so the no-op overtakes it and is rejected. That gives you time to act.`,
    );
  },
};

function createGuide(): (scene: Scene) => string {
  // A restart makes a node forget its commit index.
  let wasCommitted = false;
  return (scene) => {
    wasCommitted ||= isCommitted(scene, ANT);
    return describeProgress(scene, wasCommitted);
  };
}

function describeProgress(scene: Scene, wasCommitted: boolean): string {
  const [first, second, third] = nodesOf(scene) as [JudgedNode, JudgedNode, JudgedNode];
  const copies = holdersOf(scene, ANT).length;
  if (holdersOf(scene, RIVAL).length === 0)
    return `"ant" has replaced its only rival, the no-op of node 2, so every leader will have it. Start over.`;
  if (copies === 0 || holdersOf(scene, RIVAL).length > 1)
    return `The no-op of node 2 took index 2 before "ant" was committed there. If the client sends "ant" again, that is a new entry. Start over.`;
  if (isBehind(second, third))
    return `Node 3 has an entry of a newer term, so it will not vote for node 2. Go back to the step at which "ant" is committed.`;
  const isLeading =
    first.role === "leader" && first.term > RIVAL.term && reachableFrom(scene, first).length > 1;
  if (wasCommitted)
    return isLeading
      ? `"ant" is committed, but node 3 has no entry of the new term yet. It rejects the no-op until the large, slow "bee" has arrived.`
      : `"ant" is committed, and node 1 is out of the way. The log of node 2 ends with a higher term, so node 3 would vote for it.`;
  if (isLeading)
    return `Node 1 leads again, and will copy its log. It has not committed "ant" yet.`;
  return copies > 1
    ? `"ant" is on a majority, but node 1 stopped before it could commit it.`
    : `Only node 1 has "ant", and only a leader can copy and commit an entry.`;
}
