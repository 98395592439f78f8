/**
 * Tests the switches of the playground, in the worker's copy of the simulator. The challenges have
 * their own tests, which violate a property with each of the five switches.
 */

import { describe, expect, it } from "vitest";
import { RULE_NAMES } from "../../src/teaching/playground/rules.ts";
import { InvalidRun } from "../../src/teaching/playground/run.ts";
import { safetyAt } from "../../src/teaching/playground/safety.ts";
import { simulate } from "../../src/teaching/simulator/simulate.ts";
import { simulateInWorker } from "../support/bundled-simulator.ts";
import { playSolution, SOLUTIONS } from "../support/challenge-solutions.ts";
import { Player, playRandomly } from "../support/playground.ts";
import { checkFlip, fuzzSwitches } from "../support/switch-fuzzing.ts";

const SEEDS = Number(process.env["RAFT_SEEDS"] ?? 8);

/** Commits "ant" without node 3, and then lets node 3 campaign. */
async function electOutdatedNode(): Promise<Player> {
  const player = await Player.open("sandbox-3", 1, ["up-to-date-log"]);
  await player.act({ type: "isolate", node: 3 }, { type: "send", node: 1, text: "ant" });
  await player.goToEnd().act({ type: "crash", node: 1 }, { type: "reconnect", node: 3 });
  return player;
}

/** Crashes the only follower that has "ant" when it acknowledges it, and later the leader. */
async function loseUnsyncedEntry(): Promise<Player> {
  const player = await Player.open("sandbox-3", 1, ["sync-before-ack"]);
  await player.act({ type: "crash", node: 3 }, { type: "send", node: 1, text: "ant" });
  await player.goTo(/without waiting for its disk/).act({ type: "crash", node: 2 });
  expect(player.step.sentence).toContain('loses entry 2 ("ant"), which it had not synced');
  return player.goTo(/The client learns that "ant" is committed/);
}

describe("a run with a rule off", () => {
  it("ends at the step of its violation, and says what a user has lost", async () => {
    const { outcome, steps } = await electOutdatedNode();
    expect(outcome.violation).toMatchObject({
      property: "Leader Completeness",
      stepId: steps.at(-1)!.id,
      nodes: [3],
      entries: [1, 2].map((node) => ({ node, index: 2, term: 1 })),
      loss:
        'A client was told that "ant" is safe, but node 3 has won term 2 without it, ' +
        "so the cluster can overwrite it.",
    });
    expect(steps.at(-2)!.sentence).toContain("although the candidate's log is older");
    const redAt = (position: number) =>
      safetyAt(outcome, steps.at(position)!).filter(({ violation }) => violation !== null);
    expect(redAt(-2)).toEqual([]);
    expect(redAt(-1)).toMatchObject([{ name: "Leader Completeness" }]);
  });

  it("names the term of a lost no-op, and the node that committed it", async () => {
    // With this seed, node 3 wins the last election.
    const player = await Player.open("sandbox-3", 2, ["up-to-date-log"]);
    await player.act({ type: "crash", node: 1 }, { type: "timeout", node: 2 });
    await player.goTo(/Node 2 becomes the leader/).act({ type: "isolate", node: 3 });
    await player.act({ type: "restart", node: 1 });
    await player.goToEnd().act({ type: "crash", node: 2 }, { type: "reconnect", node: 3 });
    const { violation } = player.outcome;
    const entry = "entry 2 of term 2, which node 2 committed before it crashed.";
    expect(violation?.breach).toBe(`But node 3 has won term 3 without ${entry}`);
    expect(violation?.loss).toContain(`Node 3 can now overwrite ${entry}`);
  });

  it("shows every broken property and every conflicting index", async () => {
    const { outcome, steps } = await playSolution(SOLUTIONS[2]!);
    const red = safetyAt(outcome, steps.at(-1)!).filter(({ violation }) => violation !== null);
    expect(red.map(({ name }) => name)).toEqual(["Log Matching", "State Machine Safety"]);
    const marked = outcome.violation!.entries.filter(({ node }) => node === 1);
    expect(marked.map(({ index }) => index)).toEqual([2, 3]);
  });

  it("loses an entry if its follower crashes between acknowledgment and sync", async () => {
    const player = await loseUnsyncedEntry();
    await player.act(
      { type: "crash", node: 1 },
      { type: "restart", node: 2 },
      { type: "restart", node: 3 },
    );
    expect(player.outcome.violation?.loss).toMatch(/^A client was told that "ant" is safe/);
    const { rescue } = await player.flip();
    expect(player.outcome.violations).toEqual([]);
    expect(rescue?.sentence).toMatch(/^Node 2 does not acknowledge entry 2 \("ant"\) before/);
  });

  it("sends a lost entry again if its leader is still there", async () => {
    const player = await (await loseUnsyncedEntry()).act({ type: "restart", node: 2 });
    expect(player.goToEnd().step.scene.nodes[1]!.state).toMatchObject({ commitIndex: 2 });
  });

  it.each([
    ["figure-7", "previous-entry", "Log Matching", /^Node 7 .*its entry 10 has term 3/],
    ["figure-8", "own-term-commit", "Leader Completeness", /leader 1 does not commit it/],
  ] as const)("breaks the lesson %s without %s", async (lesson, rule, property, saving) => {
    const player = await Player.open(lesson, 1, [rule]);
    expect(player.outcome.violation?.property).toBe(property);
    expect((await player.flip()).rescue?.rule).toBe(rule);
    expect(player.step.sentence).toMatch(saving);
    expect(player.outcome.violations).toEqual([]);
  });

  it.each([
    ["election", "up-to-date-log", /votes only for|refuses a candidate that lacks/],
    ["figure-7", "up-to-date-log", /will refuse|cannot win an election/],
    ["figure-7", "previous-entry", /node 1 goes back/],
    ["figure-8e", "up-to-date-log", /before it is safe/],
    ["figure-8e", "own-term-commit", /were not enough/],
    ["partitioned-leader", "sync-before-ack", /only once a majority has it on disk/],
    ["three-servers", "sync-before-ack", /have it on disk/],
  ] as const)("has no note in %s that relies on %s", async (lesson, rule, claim) => {
    const notesOf = ({ outcome }: Player): string =>
      JSON.stringify(outcome.recording.events.filter(({ type }) => type === "note"));
    expect(notesOf(await Player.open(lesson))).toMatch(claim);
    const notes = notesOf(await Player.open(lesson, 1, [rule]));
    expect(notes).not.toMatch(claim);
    expect(notes).toContain("which is switched off");
  });

  it("has another fingerprint, even if it never needs the rule", async () => {
    const runs = [await Player.open("sandbox-3"), await Player.open("sandbox-3", 1, RULE_NAMES)];
    expect(runs[0]!.outcome.fingerprint).not.toBe(runs[1]!.outcome.fingerprint);
  });

  it("is refused by the simulator that the executable and the library contain", async () => {
    const { run } = await Player.open("sandbox-3");
    for (const rule of RULE_NAMES)
      await expect(simulate({ ...run, rulesOff: [rule] })).rejects.toThrow(InvalidRun);
  });
});

describe("a flip", () => {
  it("points to the step at which the restored rule takes effect, and can be undone", async () => {
    const player = await electOutdatedNode();
    const { violation } = player.outcome;
    const { rescue, skippedActions } = await player.flip();
    expect([player.outcome.violations, skippedActions]).toEqual([[], 0]);
    expect(rescue?.sentence).toContain('That protects entry 2 ("ant").');
    expect(player.step.sentence).toMatch(/^Node 2 rejects the pre-vote/);
    await player.flip("up-to-date-log");
    expect(player.outcome.violation).toEqual(violation);
  });

  it("drops the same message in a run that has diverged", async () => {
    const player = await Player.open("sandbox-3");
    await player.act({ type: "send", node: 1, text: "ant" });
    await player.goToEnd().act({ type: "send", node: 1, text: "bee" });
    await player.act({ type: "drop", message: player.goTo(/appends "bee"/).message(1, 3) });
    const { sentence } = player.step;
    expect((await player.flip("sync-before-ack")).skippedActions).toBe(0);
    expect(player.steps.find(({ actionCount }) => actionCount === 3)?.sentence).toBe(sentence);
  });

  it("skips an action on a message that no longer exists", async () => {
    const player = await electOutdatedNode();
    await player.act({ type: "drop", message: player.goTo(/^Node 2 votes for/).message(2, 3) });
    expect((await player.flip()).skippedActions).toBe(1);
    await checkFlip(player.run, ["durable-vote"]);
  });
});

describe("the worker's copy of the simulator", () => {
  it.each([2, 5, 9])("has the same fingerprint if all rules are on (seed %i)", async (seed) => {
    const { run, outcome } = await playRandomly(seed, 4);
    // The switches of an earlier run must not remain off.
    await simulateInWorker({ scenario: "sandbox-3", seed, rulesOff: RULE_NAMES, actions: [] });
    expect((await simulateInWorker(run)).fingerprint).toBe(outcome.fingerprint);
  });

  // The factor is odd, so 32 seeds cover all sets of switches, and a few seeds cover each switch.
  it.each(Array.from({ length: SEEDS }, (_, at) => 13 * (at + 1)))(
    "ends random actions in nothing but an explained violation (seed %i)",
    async (seed) => {
      expect((await fuzzSwitches(seed)).length).toBeGreaterThan(1);
    },
  );
});
