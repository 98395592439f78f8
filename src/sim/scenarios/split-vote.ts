/** The scenario `split-vote`: two candidates get two votes each, and neither wins (§5.2). */

import type { Scenario } from "../script.ts";

const FOLLOWERS = [2, 3, 4, 5];

/** Four of five nodes split their votes, and random timeouts then resolve the tie. */
export const splitVote: Scenario = {
  title: "Split vote",
  description:
    "Two nodes campaign in the same term, and neither gets a majority. Random election timeouts resolve the tie (§5.2).",
  nodes: 5,
  async run(script) {
    script.favor(1);
    await script.untilLeader(1, 1);
    script.favor(2, 5);
    await script.untilCommitted(1);
    await script.untilHeartbeat();
    script.startRecording();

    script.note(
      "Two timers expire together",
      "The leader crashes, and nodes 2 and 5 happen to have the same timeout. Node 5 would yield to the lower ID, but the pre-vote request of node 2 to it is lost. Both pass the pre-vote.",
    );
    script.drop(({ type }, from, to) => type === "preVote" && from === 2 && to === 5);
    script.crash(1);
    // This takes effect after the timers that are running now.
    script.favor(3);
    await script.until("nodes 2 and 5 campaign", () =>
      [2, 5].every((id) => script.hasRole(id, "candidate")),
    );

    script.note(
      "The vote splits",
      "Each node has one vote per term. Node 3 hears from node 2 first, and node 4 from node 5. Each candidate gets two of the three votes that it needs, so term 2 has no leader.",
    );
    script.delay(2, ({ type }, from, to) => type === "vote" && from === 2 && to === 4);
    script.delay(2, ({ type }, from, to) => type === "vote" && from === 5 && to === 3);
    await script.untilHeartbeat();
    const votes = FOLLOWERS.map((id) => script.node(id).votedFor).join(" ");
    script.check(`the votes go to nodes 2 2 5 5, and not ${votes}`, votes === "2 2 5 5");

    script.note(
      "Random timeouts break the tie",
      "Every node chose a new random timeout when it voted. Equal timeouts are rare. This time, that of node 3 is clearly the shortest, so node 3 wins term 3 before a rival starts.",
    );
    script.deliverAll();
    await script.untilLeader(3, 3);
    await script.untilCommitted(3);

    script.note(
      "The old leader returns",
      "Node 1 restarts as a follower and catches up. No log has an entry of term 2, because that term never had a leader. The split vote cost one more timeout, but no data.",
    );
    script.restart(1);
    await script.untilCommitted(3);
    script.checkLogs("1 3", "1 3", "1 3", "1 3", "1 3");
  },
};
