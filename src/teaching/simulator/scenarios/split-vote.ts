/** The scenario `split-vote`: two candidates get two votes each, and neither wins (§5.2). */

import type { Scenario } from "../script.ts";

const FOLLOWERS = [2, 3, 4, 5];

/** Four of five nodes split their votes, and random timeouts then resolve the tie. */
export const splitVote: Scenario = {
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
      "Node 1 is about to crash, and nodes 2 and 5 happen to have the same election timeout.",
      "Node 5 would let the lower ID go first if it heard of node 2 in time, so the scenario drops that message.",
      { next: "Next, both become candidates." },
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
      "Nodes 2 and 5 are both candidates in term 2, and each node has only one vote per term.",
      "All logs are the same, and so equally up to date. Each voter therefore chooses the candidate that asks first.",
      { next: "Next, node 3 hears from node 2 first, and node 4 from node 5." },
    );
    script.delay(2, ({ type }, from, to) => type === "vote" && from === 2 && to === 4);
    script.delay(2, ({ type }, from, to) => type === "vote" && from === 5 && to === 3);
    await script.untilHeartbeat();
    const votes = FOLLOWERS.map((id) => script.node(id).votedFor).join(" ");
    script.check(`the votes go to nodes 2 2 5 5, and not ${votes}`, votes === "2 2 5 5");

    script.note(
      "Random timeouts break the tie",
      "Each candidate has two of the three votes that it needs, so term 2 has no leader.",
      "Every node chose a new random timeout when it voted, and equal timeouts are rare.",
      { next: "Next, the timer of node 3 runs out well before the others." },
    );
    script.deliverAll();
    await script.untilLeader(3, 3);
    await script.untilCommitted(3);

    script.note(
      "The old leader returns",
      "Node 3 has won term 3, because it asked for votes before any rival started.",
      "A node always restarts as a follower, and receives the entries that it has missed.",
      { next: "Next, node 1 restarts." },
    );
    script.restart(1);
    await script.untilCommitted(3);
    script.checkLogs("1 3", "1 3", "1 3", "1 3", "1 3");

    script.note(
      "The cost of a split vote",
      "A split vote costs one more timeout but no data, and random timeouts make it unlikely to repeat (§5.2).",
      "A node votes once per term, so a term has at most one leader. Term 2 had none, which is why no log has an entry of term 2.",
    );
  },
};
