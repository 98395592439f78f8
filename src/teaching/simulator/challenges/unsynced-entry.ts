/** The challenge `unsynced-entry`: a copy in memory does not survive a crash (Figure 2). */

import type { LogIndex } from "../../../base/types.ts";
import type { Scene } from "../../trace/steps.ts";
import type { Scenario } from "../script.ts";
import { YOUR_TURN } from "./challenge.ts";
import { ruleChallenge } from "./rule-challenge.ts";
import { type JudgedNode, nodesOf, reachableFrom } from "./scene.ts";
import { electNode1, FORGIVING_TIMING } from "./setup.ts";

/**
 * The duration of a sync on node 2. It leaves the user several steps in which to act, but is below
 * `CLIENT_TIMEOUT_MS`, so that a client also gets its response if the rule is on.
 */
const SLOW_SYNC_MS = 100;

/** The user crashes a follower between its acknowledgment and its sync. */
export const unsyncedEntry: Scenario = {
  ...FORGIVING_TIMING,
  description: "Find out why a follower syncs an entry to disk before it replies (Figure 2).",
  nodes: 3,
  challenge: ruleChallenge({
    rule: "sync-before-ack",
    goal: "Get a new entry committed, and then lose it: get a leader elected that does not have it.",
    hints: [
      "A crash erases what a node has not synced yet. With the rule off, the leader also counts a copy that is only in a follower's memory.",
      "Send an entry, and go step by step. Crash node 2 after the commit, but before its sync ends. Then let nodes 2 and 3 hold an election without node 1.",
      "Start over. Send an entry to node 1. Go to the step at which the client learns that it is committed. There, crash nodes 1 and 2, and restart node 2. Then see what happens.",
    ],
    lesson:
      "The leader counted a copy that was only in memory. After a crash, the entry was no longer on a majority, so the other nodes could elect a leader without it. This is why a follower syncs before it replies (Figure 2).",
    createGuide,
  }),
  async run(script) {
    await electNode1(script);
    script.favor(3);
    await script.untilHeartbeat();
    script.slowDownDisk(2, SLOW_SYNC_MS);
    script.startRecording();
    script.note(
      "A slow disk",
      `Node 1 leads, and node 2 needs ${SLOW_SYNC_MS} ms to sync an entry to its disk.`,
      "A commit needs the leader and one of its two followers.",
      { next: "Next, the link between nodes 1 and 3 fails." },
    );
    script.perform({ type: "cut", node: 1, peer: 3 });
    script.note(
      YOUR_TURN,
      "Leader 1 cannot reach node 3, so each commit depends on node 2 and its slow disk.",
      `Node 2 needs ${SLOW_SYNC_MS} ms for a sync, and a message takes ${FORGIVING_TIMING.linkDelayMs} ms. Time stands still until you act.`,
    );
  },
};

function createGuide(): (scene: Scene) => string {
  // A restart makes a node forget its commit index.
  let commitIndex = 0;
  return (scene) => {
    commitIndex = Math.max(commitIndex, nodesOf(scene)[0]?.commitIndex ?? 0);
    return describeProgress(scene, commitIndex);
  };
}

function describeProgress(scene: Scene, commitIndex: LogIndex): string {
  const [first, second, third] = nodesOf(scene) as [JudgedNode, JudgedNode, JudgedNode];
  if (first.term > 1 || ((first.role !== "leader" || first.down === "crashed") && commitIndex <= 1))
    return "Node 1 no longer leads term 1, and no committed entry has been lost. Start over.";
  if (commitIndex <= 1)
    return first.lastIndex > 1
      ? "The entry is not committed yet, because leader 1 has no acknowledgment of it."
      : "Leader 1 has not appended an entry of a client yet.";
  if (Math.max(second.durableIndex, third.durableIndex) >= commitIndex)
    return "The entry has reached a second disk, so it is safe. Go back to a step at which it was on only one.";
  if (second.down !== "crashed" && second.lastIndex >= commitIndex)
    return "The entry is committed, but node 2 has it only in memory. Its sync will end soon.";
  if (reachableFrom(scene, first).length > 1 || (first.down === null && second.down !== null))
    return "The committed entry is only on node 1, which still runs and will send it again to any node that it reaches.";
  return reachableFrom(scene, second).includes(third.id)
    ? "Nodes 2 and 3 are a majority without the entry. After a restart, a node waits a second before it votes."
    : "The committed entry is only on node 1. The other two nodes cannot hold an election at the moment.";
}
