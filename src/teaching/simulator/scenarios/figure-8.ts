/**
 * The scenario `figure-8`: an entry that a majority has stored is still overwritten (§5.4.2,
 * Figure 8). Nodes 1 to 5 are S1 to S5. The no-ops with which the leaders begin their terms play
 * the entries of the figure, so the indexes and terms are those of the paper.
 *
 * The real code forces these differences:
 *
 * - A crashed leader restarts immediately, so that it learns the next term from the vote request.
 * - In (c), node 2 also gets entry 3. Only its reply tells node 1 that it has entry 2.
 * - In (c), node 3 restarts. It has buffered entry 3, and would append it together with entry 2.
 * - In (d), node 5 adds a no-op of term 5.
 */

import type { NodeId } from "../../../base/types.ts";
import { DEFAULT_TIMINGS } from "../../../node/types.ts";
import type { Scenario, Script } from "../script.ts";

/** The time after a leader's crash by which no node believes that the leader is alive. */
const LEADERLESS_MS = DEFAULT_TIMINGS.electionMinMs + DEFAULT_TIMINGS.heartbeatMs;

/** Phases (a) to (d) of Figure 8. */
export const figure8: Scenario = {
  description:
    "Entry 2 reaches three of five disks and is still overwritten. This is why a leader must not commit an entry of an earlier term by counting its copies (§5.4.2).",
  nodes: 5,
  // The wide range keeps the other nodes from campaigning first.
  timings: { ...DEFAULT_TIMINGS, electionMaxMs: 4_000 },
  // The size of the cache also limits a read from disk, so a leader sends old entries one by one.
  limits: { maxCacheBytes: 1 },
  noOpTexts: ["x = 1", "x = 2", "x = 3", "x = 4"],
  async run(script) {
    await runPhasesAToC(
      script,
      "The log of node 5 ends with term 3, which is enough for the votes of nodes 3 and 4. The scenario keeps nodes 1 and 2 from campaigning first.",
      "Next, in (d), node 1 crashes.",
    );

    await replaceLeader(script, 1, 5);
    script.drop(({ type }, _from, to) => type === "preVote" && to <= 2);
    await script.untilLeader(5, 5);
    await script.until("all nodes have synced the entry of term 3", () =>
      script.ids.every((id) => script.terms(id).startsWith("1 3") && isSynced(script, id)),
    );

    script.note(
      "Figure 8 (d): overwritten",
      "The entry of term 2 was on a majority, and is gone. It was never committed, so no promise is broken.",
      "This is why a leader counts copies only for an entry of its own term, and commits older entries together with that one (§5.4.2). The next lesson, Figure 8 (e), plays the safe ending.",
    );
  },
};

/** Crashes and restarts the leader, stops dropping messages, and later times out node `next`. */
export async function replaceLeader(script: Script, leader: NodeId, next: NodeId): Promise<void> {
  script.favor(next);
  script.crash(leader);
  script.restart(leader);
  script.deliverAll();
  await script.wait(LEADERLESS_MS);
  script.perform({ type: "timeout", node: next });
}

/**
 * Runs the phases that both endings share. Afterward, node 1 leads term 4.
 *
 * @param text - The explanation in the last note on (c), which stays visible during the ending.
 * @param next - The sentence with which that note announces the ending.
 */
export async function runPhasesAToC(script: Script, text: string, next: string): Promise<void> {
  script.favor(2);
  await script.untilLeader(2, 1);
  script.favor(1);
  await script.untilCommitted(2);
  await script.untilHeartbeat();
  script.drop(({ type }, _from, to) => type === "append" && to !== 2);
  script.crash(2);
  script.restart(2);
  await script.untilLeader(1, 2);
  await script.until("node 2 has entry 2", () => script.matchIndex(1, 2) === 2);
  await script.untilHeartbeat();
  script.startRecording();

  script.checkLogs("1 2", "1 2", "1", "1", "1");
  script.note(
    "Figure 8 (a): two copies",
    `Node 1 leads term 2, and its entry "x = 2" has reached only node 2. This is the entry to watch.`,
    `To match the paper's figure, the no-op with which a leader begins term 2 is shown as "x = 2", and so on up to term 4.`,
    { next: "Next, node 1 crashes, and node 5 wins with the votes of nodes 3 and 4." },
  );
  await replaceLeader(script, 1, 5);
  // Node 2 has a newer log, so it would react to a pre-vote by campaigning itself.
  script.drop(({ type }, _from, to) => type === "preVote" && to === 2);
  script.drop(({ type }) => type === "append");
  await script.untilLeader(5, 3);
  await script.until("node 5 has synced its no-op", () => script.node(5).durableIndex === 2);

  script.checkLogs("1 2", "1 2", "1", "1", "1 3");
  script.note(
    "Figure 8 (b): a rival entry",
    "Index 2 now holds two different entries: one of term 2, and one of term 3 on node 5.",
    "Neither is on a majority, so neither is committed. Entry 1 stays committed, even if a restarted node does not know that.",
    { next: "Next, node 5 crashes, and node 1 is elected again." },
  );
  await replaceLeader(script, 5, 1);
  await script.untilLeader(1, 4);

  script.note(
    "Figure 8 (c): a third copy",
    "Node 1 leads term 4, and goes on copying its log. Unlike in the paper, node 2 will get entry 3 too.",
    "The scenario lets nothing reach nodes 4 and 5. Node 3 keeps only entry 2: entry 3 arrives too early and waits in its memory, a crash erases it, and the second attempt is lost.",
  );
  script.drop(({ type }, _from, to) => type === "append" && to >= 4);
  await script.until("node 3 rejects entry 3", () => script.node(3).leader === 1);
  await script.until("node 2 has entry 3", () => script.matchIndex(1, 2) === 3);
  script.crash(3);
  script.restart(3);
  script.drop(
    (message, _from, to) => to === 3 && message.type === "append" && message.lastIndex > 2,
  );
  await script.until("node 3 has entry 2", () => script.matchIndex(1, 3) === 2);
  await script.wait(1);

  script.checkLogs("1 2 4", "1 2 4", "1 2", "1", "1 3");
  // Node 1 commits the entry only if the rule of §5.4.2 is switched off.
  if (script.node(1).commitIndex >= 2) {
    script.note(
      "Figure 8 (c): committed too early",
      "Node 1 has counted three copies of an entry of term 2, and has committed it. The entry is not safe yet.",
      text,
      { next },
    );
  } else {
    script.note(
      "Figure 8 (c): on a majority, but not committed",
      "This is the turning point: the entry of term 2 is on three of five disks, but node 5 could still win and replace it.",
      text,
      { next },
    );
  }
}

function isSynced(script: Script, id: NodeId): boolean {
  const { durableIndex, lastIndex } = script.node(id);
  return durableIndex === lastIndex;
}
