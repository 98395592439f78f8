/** The scenario `three-servers`: a replicated log survives the crash of a server (§2). */

import type { Scenario } from "../script.ts";

/** A client stores a value on three nodes, and still reads and changes it after one has crashed. */
export const threeServers: Scenario = {
  description:
    "Three servers keep copies of the value. One of them crashes, and the client can still read and change it.",
  nodes: 3,
  linkDelayMs: 5,
  showsValue: true,
  async run(script) {
    script.favor(1);
    await script.untilLeader(1, 1);
    script.favor();
    await script.untilCommitted(1);
    await script.untilHeartbeat();
    script.startRecording();

    script.note(
      "Three copies",
      "These three nodes form a cluster. Raft is the set of rules that keeps their logs the same.",
      `The leader sends each entry to the other nodes, its followers. It is committed once more than half of the nodes, a majority, have it on disk: here, two of three. Entry 1, "no-op", is internal.`,
      { premises: ["sync-before-ack"] },
    );
    await script.send(1, "x = 5");
    script.check('"x = 5" is acknowledged', (await script.outcome("x = 5")) === 2);

    script.note(
      "Heartbeats",
      `"x = 5" is committed, but only the leader and the client know that so far.`,
      "Many times per second, the leader sends each follower a short message, a heartbeat. It says that the leader is alive, and which entries are committed.",
    );
    await script.untilCommitted(1);

    script.note(
      "A server fails again",
      "All three nodes now store the value, so no single crash can take it away.",
      "Any two of the three nodes are still a majority.",
      {
        next: "Next, node 3 crashes. The client reads the value from node 2, and then changes it.",
      },
    );
    script.crash(3);
    script.check('the client reads "x = 5"', (await script.read(2)) === "x = 5");
    await script.send(1, "x = 6");
    script.check('"x = 6" is acknowledged', (await script.outcome("x = 6")) === 3);
    await script.untilCommitted(1);

    script.note(
      "A majority is enough",
      "The cluster works for as long as a majority of its nodes does.",
      "Try it on the page: restart node 3, and watch it catch up. Or crash node 2 too, and send an entry to node 1. And what if the leader crashes? That is the next lesson.",
    );
  },
};
