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

import type { NodeId } from "../../base/types.ts";
import { DEFAULT_TIMINGS } from "../../node/types.ts";
import type { Scenario, Script } from "../script.ts";

/** The size of an entry that fits in a datagram, but leaves no room for a second entry. */
const FULL_MESSAGE_BYTES = 1_000;

/** Phases (a) to (d) of Figure 8. */
export const figure8: Scenario = {
  description: `The entry "ant" reaches three of five disks and is still overwritten. This is why a leader never commits an entry of an earlier term by counting its copies (§5.4.2).`,
  nodes: 5,
  // A restarted node may wait a second for missing members. The wide range keeps the other nodes
  // from campaigning first.
  timings: { ...DEFAULT_TIMINGS, electionMaxMs: 4_000 },
  async run(script) {
    await runPhasesAToC(script);

    await replaceLeader(script, 1, 5);
    script.note(
      "Figure 8 (d): node 5 returns",
      "Node 1 has crashed before its no-op reached a majority, and node 5 is back.",
      `The log of node 5 ends with term 3, so nodes 3 and 4, whose logs end with term 2, can elect it. Node 2 could win too and keep "ant", so the scenario again keeps it from campaigning.`,
    );
    // As in (b), keep node 2 from campaigning.
    script.drop(({ type }, from, to) => type === "preVote" && from === 5 && to === 2);
    await script.untilLeader(5, 5);

    script.note(
      `Figure 8 (d): "ant" is overwritten`,
      `Node 5 leads term 5 without "ant", and a leader makes every log match its own.`,
      `A follower accepts an entry only if the entry before it matches the leader's. The leader thus goes back to index 3, where the no-op of term 3 replaces "ant" and all later entries.`,
    );
    await script.untilCommitted(5);
    script.restart(1);
    await script.untilCommitted(5);
    script.checkLogs(...script.ids.map(() => "1 2 3 5"));

    script.note(
      `What would have saved "ant"`,
      `"ant" was on a majority and is gone, but it was never committed, so no client was told that it was safe.`,
      `Had node 3 stored the no-op of term 4, three of five logs would have ended with term 4. Node 5 could not have won, so node 1 could have committed the no-op, and "ant" with it.`,
    );
    script.note(
      "The commit rule",
      "A leader commits an entry of its own term once a majority has it, and older entries only together with such an entry (§5.4.2).",
      `Once a majority has an entry of the current term, no node without it can win. The paper's figure omits the no-ops, so its indexes differ. The scenario figure-8e plays the safe ending.`,
    );
  },
};

/**
 * Restarts node `next`, crashes the leader, and stops dropping messages. In between, `next` learns
 * the current term from a heartbeat, because its first pre-vote would otherwise fail. It receives
 * no entries.
 */
export async function replaceLeader(script: Script, leader: NodeId, next: NodeId): Promise<void> {
  script.drop(({ type }, _from, to) => type === "append" && to === next);
  script.restart(next);
  await script.until(
    `node ${next} hears from node ${leader}`,
    () => script.node(next).leader === leader,
  );
  // Let the same heartbeat reach the other nodes.
  await script.wait(1);
  script.crash(leader);
  script.deliverAll();
}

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
    "Figure 8 (a): two copies",
    `Node 1 leads term 2, and is about to receive "ant", the entry to watch.`,
    `Each leader begins its term with an empty entry of its own, a no-op. Next, clients send "ant" and "bee", which reach only node 2.`,
  );
  script.drop(({ type }, _from, to) => type === "append" && to !== 2);
  await script.send(1, "ant", FULL_MESSAGE_BYTES);
  await script.send(1, "bee");
  await script.until("node 2 has both entries", () => script.matchIndex(1, 2) === 4);
  script.checkLogs("1 2 2 2", "1 2 2 2", "1 2", "1 2", "1 2");

  script.crash(1);
  script.note(
    "Figure 8 (b): a new election",
    `Node 1 has crashed, and "ant" is on only two of five disks, so it is not committed.`,
    "Next, node 5 asks in a trial election, a pre-vote, whether it could win. The scenario drops the request to node 2, which has a longer log and would react by campaigning itself.",
  );
  // Node 2 has a newer log, so it would react to this request by campaigning itself.
  script.drop(({ type }, from, to) => type === "preVote" && from === 5 && to === 2);
  script.drop(({ type }, from) => type === "append" && from === 5);
  await script.until("node 5 campaigns", () => script.hasRole(5, "candidate"));

  script.note(
    "Figure 8 (b): the voting rule",
    "A node votes only for a candidate whose log is at least as up to date as its own (§5.4.1).",
    `Compare the last entries of the two logs. The higher term wins. If the terms are equal, the longer log wins. Nodes 3 and 4 lack "ant" too, so they can vote for node 5.`,
  );
  await script.untilLeader(5, 3);
  await script.until("node 5 has synced its no-op", () => script.node(5).durableIndex === 3);
  script.checkLogs("1 2 2 2", "1 2 2 2", "1 2", "1 2", "1 2 3");
  for (const text of ["ant", "bee"])
    script.check(`"${text}" is not acknowledged`, (await script.outcome(text)) === null);

  script.note(
    "Figure 8 (b): a rival entry",
    `Index 3 now holds two different entries: "ant" of term 2, and the no-op of term 3 on node 5.`,
    "Neither is on a majority, so neither is committed. Next, node 1 restarts, but the no-op does not reach it either. Then node 5 crashes.",
  );
  await replaceLeader(script, 5, 1);

  script.note(
    "Figure 8 (c): node 1 returns",
    "Node 1 is back with its whole log, but it no longer knows which entries are committed.",
    `A restart undoes no commit. Entries 1 and 2 are still committed, and "ant" never was. Next, node 1 wins an election.`,
  );
  script.drop(({ type }, _from, to) => type === "append" && to === 4);
  script.drop(
    (message, _from, to) => to === 3 && message.type === "append" && message.prevLogIndex === 3,
  );
  await script.untilLeader(1, 4);

  script.note(
    `Figure 8 (c): a third copy of "ant"`,
    "Node 1 leads term 4, and will now copy its log to the other nodes.",
    `"ant" carries 1,000 bytes and fills a message, so node 3 gets it alone. The leader will not commit it, because node 5 could still win and replace it. Nodes 4 and 5 get no entries.`,
  );
  await script.until('node 1 knows that nodes 2 and 3 have "ant"', () =>
    [2, 3].every((id) => script.matchIndex(1, id) >= 3),
  );
  await script.wait(1);
  script.checkLogs("1 2 2 2 4", "1 2 2 2 4", "1 2 2", "1 2", "1 2 3");
  script.check('node 1 does not commit "ant"', script.node(1).commitIndex < 3);

  script.note(
    "Figure 8 (c): on a majority, but not committed",
    `This is the turning point: node 3 has missed the no-op of term 4, which would have made "ant" safe.`,
    `"ant" is on three of five disks, but a leader counts copies only for an entry of its own term, 4. "ant" has term 2, so node 5, whose last entry has term 3, could still win and replace it.`,
  );
}
