/**
 * The scenario `figure-8`: an entry that a majority has stored is still overwritten (§5.4.2,
 * Figure 8). Nodes 1 to 5 are S1 to S5.
 *
 * The logs differ from the figure in three ways, because a leader starts its term with a no-op:
 *
 * - The no-op of term 2 has index 2, so the contested entry, "ant", has index 3.
 * - In (c), "ant" must reach node 3 without the no-op of term 4. "ant" therefore fills a message by
 *   itself. A second entry, "bee", separates it from the no-op, because node 3 has buffered the
 *   no-op and would append it as soon as it had all earlier entries.
 * - In (c), node 2 also gets the no-op of term 4. Only its reply tells node 1 that it has "ant".
 */

import { DEFAULT_TIMINGS } from "../../node/types.ts";
import type { Scenario, Script } from "../script.ts";

/** The size of an entry that fits in a datagram, but leaves no room for a second entry. */
const FULL_MESSAGE_BYTES = 1_000;

/** Phases (a) to (d) of Figure 8. */
export const figure8: Scenario = {
  title: "Figure 8: stored on a majority, but not committed",
  description: `The entry "ant" reaches three of five disks and is still overwritten. This is why a leader never commits an entry of an earlier term by counting its copies (§5.4.2).`,
  nodes: 5,
  // A restarted node waits a second for missing members, and then needs two timeouts to win. The
  // wide range keeps the other nodes from campaigning first.
  timings: { ...DEFAULT_TIMINGS, electionMaxMs: 4_000 },
  async run(script) {
    await runPhasesAToC(script);

    script.note(
      "Figure 8 (d)",
      `Node 1 crashes, and node 5 returns. Its last entry has term 3, which beats the term 2 of "ant", so nodes 3 and 4 elect it. Only node 2 has a newer log. Node 5 then overwrites "ant".`,
    );
    script.crash(1);
    script.deliverAll();
    // As in (b), keep node 2 from campaigning.
    script.drop(({ type }, from, to) => type === "preVote" && from === 5 && to === 2);
    script.restart(5);
    await script.untilLeader(5, 5);
    await script.untilCommitted(5);
    script.restart(1);
    await script.untilCommitted(5);
    script.checkLogs(...script.ids.map(() => "1 2 3 5"));

    script.note(
      "Why the rule is needed",
      `"ant" was on a majority, and now it is gone. Had node 1 committed it in (c), a committed entry would be lost. No client was told that it succeeded. The scenario figure-8e shows the other ending.`,
    );
  },
};

/** Runs the phases that both endings share. Afterward, node 1 leads term 4 and node 5 is down. */
export async function runPhasesAToC(script: Script): Promise<void> {
  script.favor(1);
  await script.untilLeader(1, 1);
  await script.untilCommitted(1);
  script.restartAll();
  await script.untilLeader(1, 2);
  script.favor(1, 5);
  await script.untilCommitted(1);
  await script.untilHeartbeat();
  script.startRecording();

  script.note(
    "Figure 8 (a)",
    `Node 1 leads term 2. It appends "ant" and "bee", but they reach only node 2. Watch "ant": it is the paper's entry 2, and has index 3 here because each term starts with an empty entry, a no-op.`,
  );
  script.drop(({ type }, _from, to) => type === "append" && to !== 2);
  await script.send(1, "ant", FULL_MESSAGE_BYTES);
  await script.send(1, "bee");
  await script.until("node 2 has both entries", () => script.matchIndex(1, 2) === 4);
  script.checkLogs("1 2 2 2", "1 2 2 2", "1 2", "1 2", "1 2");

  script.note(
    "Figure 8 (b)",
    `Node 1 crashes. Nodes 3 and 4 never saw "ant", so they elect node 5 for term 3. Node 5 writes a different entry at index 3, its no-op, which reaches no other node.`,
  );
  script.crash(1);
  // Node 2 has a newer log, so it would react to this request by campaigning itself.
  script.drop(({ type }, from, to) => type === "preVote" && from === 5 && to === 2);
  script.drop(({ type }, from) => type === "append" && from === 5);
  await script.untilLeader(5, 3);
  await script.until("node 5 has synced its no-op", () => script.node(5).durableIndex === 3);
  script.checkLogs("1 2 2 2", "1 2 2 2", "1 2", "1 2", "1 2 3");
  for (const text of ["ant", "bee"])
    script.check(`"${text}" is not acknowledged`, (await script.outcome(text)) === null);

  script.note(
    "Figure 8 (c)",
    `Node 5 crashes. Node 1 restarts, which clears its commit index, and wins term 4. It copies "ant" to node 3, but the next message, with "bee" and the no-op of term 4, is lost.`,
  );
  script.crash(5);
  script.deliverAll();
  script.drop(({ type }, _from, to) => type === "append" && to === 4);
  script.drop(
    (message, _from, to) => to === 3 && message.type === "append" && message.prevLogIndex === 3,
  );
  script.restart(1);
  await script.untilLeader(1, 4);
  await script.until('node 1 knows that nodes 2 and 3 have "ant"', () =>
    [2, 3].every((id) => script.matchIndex(1, id) >= 3),
  );
  await script.wait(1);
  script.checkLogs("1 2 2 2 4", "1 2 2 2 4", "1 2 2", "1 2", "1 2 3");
  script.check('node 1 does not commit "ant"', script.node(1).commitIndex < 3);

  script.note(
    "Figure 8 (c): on a majority, but not committed",
    `Node 1 knows that "ant" is on three of five disks, yet does not commit it. A leader counts copies only for entries of its own term, 4, and "ant" has term 2. Node 5 could still win and replace it.`,
  );
}
