/** The scenario `partitioned-leader`: a leader loses contact with the other nodes (§5.1, §5.3). */

import type { Scenario } from "../script.ts";

/** An isolated leader accepts an entry that it cannot commit, and later has to delete it. */
export const partitionedLeader: Scenario = {
  description:
    "The network cuts the leader off. Two nodes then act as leader for a moment, but only the one with a majority can commit (§5.1, §5.3).",
  nodes: 3,
  async run(script) {
    script.favor(1);
    await script.untilLeader(1, 1);
    script.favor(2);
    await script.send(1, "ant");
    await script.untilCommitted(1);
    await script.untilHeartbeat();
    script.startRecording();

    script.note(
      "The leader is cut off",
      "Node 1 leads term 1, and the network is about to cut it off from both followers.",
      "A commit needs the entry on two of the three disks.",
      { next: `Next, a client sends "bee" to node 1, which does not know of the partition.` },
    );
    script.isolate(1);
    await script.send(1, "bee");
    script.check('"bee" is not acknowledged', (await script.outcome("bee")) === null);

    script.note(
      "The majority goes on",
      `"bee" is on only one disk, so it is not committed, and its client has no confirmation.`,
      `Node 2 can win without "bee", because a voter compares the candidate's log only with its own, and node 3 lacks "bee" too.`,
      { next: "Next, nodes 2 and 3 elect a leader." },
    );
    await script.untilLeader(2, 2);
    await script.until("node 2 commits its no-op", () => script.node(2).commitIndex === 3);

    script.note(
      "Two leaders",
      "Nodes 1 and 2 both act as leader, but only node 2 can reach a majority.",
      "Node 1 has not heard of term 2. That does no harm, because it cannot commit anything alone.",
      { next: `Next, a client sends "cat" to node 2.` },
    );
    await script.send(2, "cat");
    script.check('"cat" is acknowledged', (await script.outcome("cat")) === 4);
    await script.until('node 3 commits "cat"', () => script.node(3).commitIndex === 4);
    script.check("node 1 still acts as leader", script.hasRole(1, "leader"));

    script.note(
      "The logs conflict",
      `Index 3 holds two different entries: "bee" of term 1, and the committed no-op of term 2.`,
      "A leader that sees a higher term becomes a follower, and a follower's log must match the leader's.",
      { next: `Next, the partition ends, and node 1 deletes "bee".` },
    );
    script.reconnect(1);
    await script.untilCommitted(2);
    script.checkLogs("1 1 2 2", "1 1 2 2", "1 1 2 2");

    script.note(
      "Only a majority can commit",
      `"bee" is gone, but it was never committed, so no client was told that it was safe.`,
      `A leader commits an entry only once a majority has it on disk. Had "bee" reached one follower before the partition, only a node with "bee" could have won while node 1 was cut off.`,
      { premises: ["up-to-date-log", "sync-before-ack"] },
    );
  },
};
