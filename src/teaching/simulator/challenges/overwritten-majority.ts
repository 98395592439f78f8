/**
 * The challenge `overwritten-majority`: Figure 8 by hand, with three nodes (§5.4.2).
 *
 * "ant" must reach a follower without the no-op of a later term. It therefore fills a message by
 * itself, and "bee" separates it from the no-op.
 */

import { TARGET_APPEND_BYTES } from "../../../node/replica/replication.ts";
import type { Scenario } from "../script.ts";
import { failed, type Judge, open, solved, YOUR_TURN } from "./challenge.ts";
import {
  type EntryId,
  holdersOf,
  isBehind,
  isCommitted,
  type JudgedNode,
  nodesOf,
} from "./scene.ts";
import { ANT, electNode1, FORGIVING_TIMING } from "./setup.ts";

const MAJORITY = 2;
/** The no-op of node 2, which competes with "ant" for its index. */
const RIVAL: EntryId = { index: ANT.index, term: 2 };

/** The user interrupts two leaders, so that an entry on two of three disks is still replaced. */
export const overwrittenMajority: Scenario = {
  ...FORGIVING_TIMING,
  description:
    "An entry on a majority is not always committed. Build the case of Figure 8 yourself (§5.4.2).",
  nodes: 3,
  challenge: {
    goal: `Get "ant" onto two of the three disks, and then get it overwritten. It is so large that it always travels in a message of its own.`,
    hints: [
      `Only node 1 can spread "ant", and only the no-op of node 2 can replace it. Each of them must lead once more, and each needs the vote of node 3.`,
      `Stop node 2 before its no-op spreads, and let node 1 win. Go step by step, and stop node 1 when node 3 has "ant" but no entry of the new term. Node 2 can then still win.`,
      `Start over. Crash node 2, and restart node 1. Go to the step at which node 3 appends "ant". There, crash node 1 and restart node 2. Then see what happens.`,
    ],
    createJudge,
  },
  async run(script) {
    await electNode1(script);
    script.isolate(1);
    await script.send(1, "ant", TARGET_APPEND_BYTES);
    await script.send(1, "bee");
    script.drop(({ type }) => type === "append");
    await script.untilLeader(2, 2);
    await script.untilHeartbeat();
    script.checkLogs("1 1 1", "1 2", "1");
    script.reconnect(1);
    script.startRecording();
    script.note(
      "Two rival entries",
      `Node 1 stored "ant" and "bee" while it was cut off, and node 2 has won term 2 without them.`,
      "The network has lost the copies of the no-op of node 2.",
      { next: "Next, node 1 crashes." },
    );
    script.crash(1);
    script.note(
      YOUR_TURN,
      `Node 1 has crashed with the only copy of "ant". Leader 2 has a no-op at the same index, and is about to send it again.`,
      "Neither entry is committed. Time stands still until you act.",
    );
  },
};

function createJudge(): Judge {
  let wasOnMajority = false;
  return (scene) => {
    const copies = holdersOf(scene, ANT).length;
    wasOnMajority ||= copies >= MAJORITY;
    if (wasOnMajority && copies < MAJORITY)
      return solved(
        `"ant" was on a majority, and is overwritten. No promise is broken, because it was never committed. This is why a leader counts copies only for an entry of its own term (§5.4.2).`,
      );
    if (isCommitted(scene, RIVAL))
      return failed(
        `The no-op of term 2 is committed at index 2, so "ant" can no longer spread. Start over, and stop node 2 first.`,
      );
    if (holdersOf(scene, RIVAL).length === 0)
      return failed(
        `"ant" has replaced the no-op of term 2, the only entry that could have overwritten it. Go back, and let node 2 return only when node 1 is stopped and node 3 has no entry of a newer term.`,
      );
    if (isCommitted(scene, ANT))
      return failed(
        `An entry of the leader's own term has reached a majority, which commits "ant" too (§5.4.2). Go back to the step at which node 3 appends "ant", and stop node 1 there.`,
      );
    const [first, second, third] = nodesOf(scene) as [JudgedNode, JudgedNode, JudgedNode];
    if (wasOnMajority && isBehind(second, third))
      return open(
        `Node 3 now has an entry of a newer term, so it will not vote for node 2. Go back to the step at which it appends "ant".`,
      );
    if (wasOnMajority)
      return open(
        `"ant" is on a majority, but not committed. Node 2 can still win, unless node 3 gets an entry of a newer term.`,
      );
    return first.role === "leader" && first.term > RIVAL.term && first.down === null
      ? open(
          `Node 1 leads again, and will copy its log. Go step by step, and watch the log of node 3.`,
        )
      : open(
          `Only node 1 has "ant". It must lead again to copy it, before the no-op of node 2 spreads.`,
        );
  };
}
