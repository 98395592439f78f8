/**
 * The challenge `mismatched-logs`: without the consistency check, a follower keeps wrong entries
 * below correct ones (§5.3).
 */

import type { Scene } from "../../trace/steps.ts";
import type { Scenario } from "../script.ts";
import { YOUR_TURN } from "./challenge.ts";
import { ruleChallenge } from "./rule-challenge.ts";
import { type EntryId, holdersOf, nodesOf, reachableFrom } from "./scene.ts";
import { ANT, electNode1, FORGIVING_TIMING } from "./setup.ts";

/** The committed entry of leader 2. Node 1 has "bee" at its index. */
const CAT: EntryId = { index: 3, term: 2 };

/** The user brings in a new leader, whose first message begins after a follower's wrong entries. */
export const mismatchedLogs: Scenario = {
  ...FORGIVING_TIMING,
  description: "Find out why a follower checks the entry before the new ones (§5.3).",
  nodes: 3,
  challenge: ruleChallenge({
    rule: "previous-entry",
    goal: `Make node 1 accept an entry after index 3 while it keeps "bee" at that index, where "cat" is committed. Any entry counts, even a leader's no-op.`,
    hints: [
      "A follower replaces only the entries that a leader sends. With the rule off, it does not notice a conflict before them.",
      "Leader 2 would send node 1 everything from index 2 on. A new leader assumes that all logs match its own, and begins at the end of its log.",
      "Start over. Click node 2 and choose Crash. Click node 1 and choose Restart. Then see what happens.",
    ],
    lesson:
      "Two logs end with the same entry but differ before it, and the leader believes that they match. Their nodes would apply different commands. Checking the previous entry makes the leader go back to the conflict (§5.3).",
    createGuide,
  }),
  async run(script) {
    await electNode1(script);
    script.drop((_message, from, to) => from === 1 || to === 1);
    await script.send(1, "ant");
    await script.send(1, "bee");
    await script.untilLeader(2, CAT.term);
    script.favor(3);
    script.deliverAll();
    script.drop(({ type }, _from, to) => type === "append" && to === 1);
    await script.until("node 3 commits the no-op", () => script.node(3).commitIndex === 2);
    await script.untilHeartbeat();
    script.startRecording();
    script.note(
      "Two histories",
      `Node 1 stored "ant" and "bee" while the network lost its messages, and node 2 has won term 2 without them.`,
      `Leader 2 puts other entries at the indexes of "ant" and "bee".`,
      { next: `Next, node 1 crashes, and a client sends "cat" to leader 2.` },
    );
    script.crash(1);
    await script.send(2, "cat");
    script.check('"cat" is acknowledged', (await script.outcome("cat")) === CAT.index);
    await script.untilCommitted(2);
    script.checkLogs("1 1 1", "1 2 2", "1 2 2");
    script.note(
      YOUR_TURN,
      `"cat" is committed at index 3, and its client has been told. Node 1 has crashed with "bee" at that index.`,
      "Entries 2 and 3 of node 1 were never committed, so a leader should replace them. Time stands still until you act.",
    );
  },
};

function createGuide(): (scene: Scene) => string {
  // The refusal is a single step, but its explanation must stay while leader 2 runs.
  let wasRefused = false;
  return (scene) => {
    wasRefused ||= scene.arrows.some(
      ({ from, message }) =>
        from === 2 && message.type === "preVoteReply" && message.result === "deferred",
    );
    wasRefused &&= nodesOf(scene)[1]?.down === null;
    return describeProgress(scene, wasRefused);
  };
}

function describeProgress(scene: Scene, wasRefused: boolean): string {
  if (!holdersOf(scene, ANT).includes(1))
    return "The leader began at index 2, so node 1 has replaced its wrong entries. Start over.";
  const nodes = nodesOf(scene);
  const leader = nodes.find(
    (node) => node.id !== 1 && node.role === "leader" && reachableFrom(scene, node).length > 1,
  );
  if (leader?.term === CAT.term)
    return wasRefused
      ? "The timeout has changed nothing. A node first asks for pre-votes, and gets none while leader 2 is healthy (thesis §9.6)."
      : "Leader 2 knows that node 1 lacks its entries from index 2 on. If it reaches node 1, it repairs the log.";
  if (leader !== undefined)
    return `Leader ${leader.id} is new, and does not know where the log of node 1 differs. Node 1 has accepted nothing from it yet.`;
  return nodes.some((node) => reachableFrom(scene, node).length > 1)
    ? `The nodes can elect a new leader. Node 1 cannot win without "cat", but it can vote, a second after its restart.`
    : "An election needs two running nodes that can reach each other. Node 1 can be one of them.";
}
