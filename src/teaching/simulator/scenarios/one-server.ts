/** The scenario `one-server`: the problem that Raft solves, for a reader who is new to it (§2). */

import type { Scenario } from "../script.ts";

/** A client stores a value on a single node, and cannot read it after that node has crashed. */
export const oneServer: Scenario = {
  description: "A client stores a value on a single server. All is well until that server crashes.",
  nodes: 1,
  showsValue: true,
  async run(script) {
    await script.untilLeader(1, 1);
    await script.untilCommitted(1);
    script.startRecording();

    script.note(
      "A server and a client",
      "This server, node 1, stores a value for another program, the client.",
      "The node that accepts changes is called the leader. It appends each change to a list, its log, as a numbered entry.",
      { next: `Next, the client stores "x = 5".` },
    );
    await script.send(1, "x = 5");

    script.note(
      "Storing the value",
      "The node confirms an entry only when it is safe. Such an entry is called committed.",
      "To keep the entry safe, the node syncs it, which means to write it to disk. The newest committed entry is the stored value. Numbers such as §5.3 refer to the Raft paper, which you do not need here.",
    );
    script.check('"x = 5" is acknowledged', (await script.outcome("x = 5")) === 2);
    script.check('the client reads "x = 5"', (await script.read(1)) === "x = 5");

    script.note(
      "The server fails",
      "One server is enough for as long as it runs, but every machine fails at some time.",
      "It loses power, its disk breaks, or it restarts for an update.",
      { next: "Next, node 1 crashes, and the client tries to read the value again." },
    );
    script.crash(1);
    script.check("the read fails", (await script.read(1)) === null);

    script.note(
      "One server is not enough",
      "The only copy of the value is out of reach. If the disk has broken, the value is lost forever.",
      "This disk has survived. Try it on the page: click node 1, restart it, and read from it. The next lesson uses three servers, so that the client need not wait for a repair.",
    );
  },
};
