/** The challenge `lost-entry`: an entry is not safe until it is committed (§5.3). */

import type { Scene } from "../../trace/steps.ts";
import type { Scenario } from "../script.ts";
import { failed, type Judge, open, solved, YOUR_TURN } from "./challenge.ts";
import { holdersOf, isCommitted, nodesOf } from "./scene.ts";
import { ANT, electNode1, FORGIVING_TIMING } from "./setup.ts";

/** The user gets an entry deleted that only the leader has stored. */
export const lostEntry: Scenario = {
  ...FORGIVING_TIMING,
  description: "An entry is on the leader's disk. Show that this does not make it safe (§5.3).",
  nodes: 3,
  challenge: {
    goal: `Make the entry "ant" disappear from every log.`,
    hints: [
      "A leader never deletes its own entries. A follower does, if they conflict with the log of its leader.",
      `Stop node 1 before it sends "ant" again, so that a node without "ant" becomes the leader. Then bring node 1 back.`,
      "Start over. Click node 1, choose Crash, and see what happens. When nothing more changes, click node 1, choose Restart, and watch again.",
    ],
    createJudge: () => judge,
  },
  async run(script) {
    await electNode1(script);
    script.drop(({ type }) => type === "append");
    await script.send(1, "ant");
    // A client that is still waiting would send the entry again to the next leader.
    script.check('"ant" is not acknowledged', (await script.outcome("ant")) === null);
    script.checkLogs("1 1", "1", "1");
    script.startRecording();
    script.note(
      YOUR_TURN,
      `Leader 1 has "ant" on disk, but the network has lost the copies for nodes 2 and 3.`,
      `Time stands still until you act. Then node 1 will send "ant" again, if it can.`,
    );
  },
};

function judge(scene: Scene): ReturnType<Judge> {
  if (isCommitted(scene, ANT))
    return failed(
      `"ant" is committed, so every future leader will have it (§5.4). Start over, and keep node 1 from sending it to any other node.`,
    );
  const holders = holdersOf(scene, ANT);
  if (holders.length === 0)
    return solved(
      `"ant" is gone, because a follower replaces entries that conflict with its leader's. No promise is broken: "ant" was never committed, so its client was never told that it was safe (§5.3).`,
    );
  if (holders.length > 1)
    return open(`"ant" has reached a majority, so a leader can soon commit it.`);
  const leader = nodesOf(scene).find(
    ({ id, role, down, lastIndex }) =>
      id !== 1 && role === "leader" && down === null && lastIndex >= ANT.index,
  );
  if (leader !== undefined)
    return open(
      `Leader ${leader.id} has a different entry at index ${ANT.index}. Node 1 keeps "ant" until it is back and hears from that leader.`,
    );
  return nodesOf(scene)[0]?.down === "crashed"
    ? open(
        `A crash does not erase a disk, so node 1 still has "ant". The other two nodes can elect a leader without it.`,
      )
    : open(`Only node 1 has "ant", so it is not committed.`);
}
