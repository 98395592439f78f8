/** Plays the challenges and the first lessons of the playground, as students would. */

import { describe, expect, it } from "vitest";
import {
  LESSONS,
  SCENARIO_NAMES,
  type ScenarioName,
} from "../../src/teaching/playground/lessons.ts";
import { RULE_NAMES } from "../../src/teaching/playground/rules.ts";
import { initialRunOf, type UserAction, type Verdict } from "../../src/teaching/playground/run.ts";
import { playSolution, SOLUTIONS } from "../support/challenge-solutions.ts";
import { Player } from "../support/playground.ts";

/** With `RAFT_SEEDS` above 1, the tests also play more than three solutions of each challenge. */
const SEEDS = Number(process.env["RAFT_SEEDS"] ?? 1);
/** The longest texts that fit into the page's panel at 1280 x 720. */
const MAX_LENGTHS = { goalOrHint: 200, open: 140, solved: 240, failed: 240 };
/** An instruction that gives away the next click, which only a hint may do. */
const ORDER = /(^|\. |, and )(restart|resume|stop|send|keep|let|leave|bring|change) |time it out/i;

/**
 * Plays moves from the end of a scenario. Semicolons separate the moves. A move is an action, such
 * as "crash 1" or "cut 1 2", or "wait" to go to the last step, or "until" and a part of a sentence.
 */
async function play(name: ScenarioName, moves: string, seed?: number): Promise<Player> {
  const player = (await Player.open(name, seed)).goToEnd();
  for (const move of moves.split("; ")) {
    const [type, ...words] = move.split(" ");
    const [node, peer] = words.map(Number);
    if (type === "wait") player.goToEnd();
    else if (type === "until") player.goTo(new RegExp(words.join(" ")));
    else if (type === "send") await player.act({ type, node: node!, text: "cat" });
    else if (type === "drop") await player.act({ type, message: player.message(node!, peer!) });
    else await player.act({ type, node, ...(peer === undefined ? {} : { peer }) } as UserAction);
  }
  const { violation, violations } = player.outcome;
  const isAllowed = violation !== null && player.run.rulesOff.length > 0;
  expect(violations).toEqual(isAllowed ? [violation.description] : []);
  return player;
}

/** Returns the last verdict, with the sentence of the step at which the page first shows it. */
function verdictOf({ outcome, steps }: Player): Verdict & { sentence: string } {
  const { verdicts } = outcome.challenge!;
  expect(verdicts.filter(({ status, text }) => text.length > MAX_LENGTHS[status])).toEqual([]);
  expect(verdicts.filter(({ status, text }) => status === "open" && ORDER.test(text))).toEqual([]);
  const verdict = verdicts.at(-1)!;
  return { ...verdict, sentence: steps.find(({ id }) => id === verdict.stepId)!.sentence };
}

interface Attempts {
  readonly name: ScenarioName;
  /** The moves of the last hint. */
  readonly hinted: string;
  readonly otherSolutions: readonly string[];
  /** The sentence of the step that solves the challenge. */
  readonly solvingStep: RegExp;
  readonly misses: readonly (readonly [moves: string, status: Verdict["status"], advice: string])[];
}

const SECOND_COPY = 'until Node 3 appends entry 2 ."ant"';

const ATTEMPTS: readonly Attempts[] = [
  {
    name: "bare-majority",
    hinted: "crash 5; crash 4; send 1",
    otherSolutions: [
      "crash 1; wait; crash 2; wait; send 3",
      "pause 2; wait; isolate 3; wait; send 4",
      "cut 1 4; cut 1 5; send 1",
      "crash 5; crash 4; crash 3; send 1; wait; restart 3; wait; send 1",
    ],
    solvingStep: /leader \d commits it/,
    misses: [
      ["crash 5; send 1", "open", "can spare more"],
      ["crash 5; crash 4; crash 3; send 1", "open", "Too many nodes are out"],
      ["send 1; wait; crash 5; crash 4", "open", "Can leader 1 still commit"],
      // The acknowledgments of the crashed nodes are already on their way.
      ["send 1; until Nodes 2 to 5 append; crash 5; crash 4; crash 3", "open", "Too many nodes"],
      // The no-op of a new leader is not an entry of the user.
      ["crash 1; crash 5", "open", "Can leader 2 still commit"],
    ],
  },
  {
    name: "two-leaders",
    hinted: "isolate 1",
    otherSolutions: [
      "cut 1 2; wait; cut 1 3",
      "pause 1; wait; resume 1",
      "cut 1 3; wait; cut 1 2",
      "timeout 3; wait; isolate 1",
      "crash 1; wait; restart 1; wait; isolate 2",
    ],
    solvingStep: /becomes the leader|Node 1 resumes/,
    misses: [
      ["crash 1", "open", "Node 1 is down"],
      ["crash 1; wait; restart 1", "open", "Only node 2 leads"],
      ["pause 1", "open", "it is not running"],
      ["isolate 2; timeout 2", "open", "Only node 1 leads"],
      ["isolate 1; isolate 2", "open", "No node leads"],
    ],
  },
  {
    name: "lost-entry",
    hinted: "crash 1; wait; restart 1",
    otherSolutions: [
      "isolate 1; wait; reconnect 1",
      "pause 1; wait; resume 1",
      "cut 1 2; cut 1 3; wait; heal 1 2",
      "crash 1; until becomes the leader; restart 1",
    ],
    solvingStep: /Node 1 .*replaces .*"ant"/,
    misses: [
      ["crash 1", "open", 'Node 1 keeps "ant" until it is back'],
      ["crash 1; crash 2; crash 3", "open", "A crash does not erase a disk"],
      ["crash 2", "failed", "Start over"],
      ["send 1; until append.* entr.*ant; crash 1", "failed", '"ant" is committed'],
    ],
  },
  {
    name: "rigged-election",
    hinted: "isolate 2; send 1; until commits it; crash 1; reconnect 2",
    otherSolutions: [
      "crash 2; wait; send 1; wait; crash 1; wait; restart 2",
      "cut 1 2; send 1; wait; cut 1 3",
      "send 1; until Leader 1 appends; drop 1 2; crash 1",
      "crash 1; wait; crash 2; restart 1",
    ],
    solvingStep: /Node 3 becomes the leader/,
    misses: [
      ["crash 1", "open", "The log of node 1 is behind"],
      ["cut 1 3; wait; crash 1", "open", "only because it asked first"],
      ["crash 2; send 1; wait; restart 2", "open", "no advantage"],
    ],
  },
  {
    name: "overwritten-majority",
    hinted: `crash 2; restart 1; ${SECOND_COPY}; crash 1; restart 2`,
    otherSolutions: [
      `isolate 2; wait; restart 1; ${SECOND_COPY}; isolate 1; wait; heal 2 3`,
      `crash 2; wait; restart 1; ${SECOND_COPY}; pause 1; wait; restart 2`,
      "crash 2; restart 1; until does not commit it; isolate 1; restart 2",
    ],
    solvingStep: /Node 3 overwrites entry 2 \("ant"\), which was on a majority/,
    misses: [
      ["restart 1", "failed", "stop node 2 first"],
      ["crash 2; restart 1", "failed", "stop node 1 there"],
      [`crash 2; restart 1; ${SECOND_COPY}; crash 1`, "open", "Node 2 can still win"],
      [
        "crash 2; restart 1; until Node 3 appends .*bee; crash 1",
        "open",
        "will not vote for node 2",
      ],
    ],
  },
];

describe.each(ATTEMPTS)(
  "the challenge $name",
  ({ name, hinted, otherSolutions, solvingStep, misses }) => {
    const solution = { status: "solved", sentence: expect.stringMatching(solvingStep) as string };

    it("is open until the user acts, and has three short hints", async () => {
      const player = await Player.open(name);
      const { goal, hints } = player.outcome.challenge!;
      expect(verdictOf(player).status).toBe("open");
      expect(hints).toHaveLength(3);
      expect([goal, ...hints].filter(({ length }) => length > MAX_LENGTHS.goalOrHint)).toEqual([]);
    });

    it("is solved by its last hint with every seed", async () => {
      for (let seed = 1; seed <= SEEDS; seed++)
        expect(verdictOf(await play(name, hinted, seed)), `seed ${seed}`).toMatchObject(solution);
    });

    it.each(SEEDS > 1 ? otherSolutions : otherSolutions.slice(0, 2))(
      "is solved by: %s",
      async (moves) => {
        expect(verdictOf(await play(name, moves))).toMatchObject(solution);
      },
    );

    it.each(misses)("is not solved by: %s", async (moves, status, advice) => {
      const verdict = verdictOf(await play(name, moves));
      expect([verdict.status, verdict.text]).toEqual([status, expect.stringContaining(advice)]);
    });

    it("is not solved while a rule is off", async () => {
      const player = await play(name, hinted);
      await player.flip("durable-vote");
      expect(verdictOf(player)).toMatchObject({
        status: "open",
        text: "This challenge counts only if all rules are on.",
      });
    });
  },
);

const COMMIT = "until The client learns";

/** Further attempts at the challenges of `SOLUTIONS`. A miss never fails such a challenge. */
const RULE_ATTEMPTS: Partial<
  Record<ScenarioName, { solutions: string[]; misses: [moves: string, advice: string][] }>
> = {
  "double-vote": {
    solutions: [
      "crash 1; crash 2; restart 2",
      "crash 2; until asks; restart 2",
      "isolate 2; crash 2; restart 2; heal 2 3",
    ],
    misses: [
      ["crash 2; wait; restart 2", "no longer a candidate"],
      ["reconnect 1; crash 2; restart 2", "no longer a candidate"],
      ["pause 2; resume 2; until rejects the vote; crash 2; restart 2", "will not ask again"],
    ],
  },
  "outdated-leader": {
    solutions: [
      "crash 1; wait; reconnect 2",
      "isolate 1; heal 2 3",
      "pause 1; reconnect 2; timeout 2",
    ],
    misses: [
      ["reconnect 2", 'Every node has "ant"'],
      ["crash 1", "node 2 reaches no voter"],
      ["heal 2 3", "still hears from a leader refuses to vote"],
      ["crash 1; reconnect 2; timeout 3", 'Every node has "ant"'],
    ],
  },
  "mismatched-logs": {
    solutions: [
      "crash 2; wait; restart 1",
      "isolate 2; restart 1",
      "crash 2; restart 2; wait; restart 1",
    ],
    misses: [
      ["restart 1", "has replaced its wrong entries"],
      ["timeout 3", "The timeout has changed nothing"],
      ["timeout 3; wait; crash 2", "An election needs two"],
      ["crash 2", "Node 1 can be one of them"],
      ["crash 2; restart 2", "has accepted nothing from it"],
    ],
  },
  "early-commit": {
    solutions: [
      "restart 1; until Leader 1 commits; isolate 1; restart 2",
      `restart 1; ${COMMIT}; pause 1; wait; restart 2`,
      `restart 1; ${COMMIT}; crash 1; wait; restart 2`,
    ],
    misses: [
      ["restart 2", "took index 2"],
      ["restart 2; restart 1", 'sends "ant" again, that is a new entry'],
      ["restart 1", "Node 3 has an entry of a newer term"],
      ["restart 1; wait; restart 2", "has replaced its only rival"],
      [`restart 1; ${SECOND_COPY}; crash 1`, "stopped before it could commit"],
      [`restart 1; ${COMMIT}; crash 1`, "node 3 would vote for it"],
    ],
  },
  "unsynced-entry": {
    solutions: [
      "send 1; until Leader 1 commits; crash 2; isolate 1; restart 2",
      "send 1; until without waiting; crash 2; wait; crash 1; wait; restart 2",
      `send 1; wait; send 1; ${COMMIT}; crash 2; crash 1; restart 2`,
    ],
    misses: [
      ["crash 1", "no longer leads term 1"],
      [`send 1; ${COMMIT}; crash 1`, "has reached a second disk"],
      [`send 1; ${COMMIT}; crash 2`, "will send it again"],
      [`send 1; ${COMMIT}; crash 2; restart 2`, "has reached a second disk"],
    ],
  },
};

describe.each(SOLUTIONS)("the challenge $name", (solution) => {
  const { name, rule, property, violatingStep, savingStep } = solution;
  const { solutions, misses } = RULE_ATTEMPTS[name]!;

  /** Checks that the violation solves the challenge, and that restoring the rule prevents it. */
  async function expectSolvedOnlyWithoutRule(player: Player): Promise<void> {
    const { violation } = player.outcome;
    expect(violation?.property).toBe(property);
    // Two leaders are a violation before either of them can commit anything.
    if (property !== "Election Safety") expect(violation!.loss).toMatch(/^A client was told/);
    const verdict = verdictOf(player);
    expect(verdict).toMatchObject({ status: "solved", stepId: violation!.stepId });
    expect(verdict.sentence).toMatch(violatingStep);

    const { rescue, skippedActions, outcome } = await player.flip();
    expect([rescue?.rule, skippedActions, outcome.violations]).toEqual([rule, 0, []]);
    expect(verdictOf(player).status).toBe("open");
  }

  it("starts with its rule off, is open until the user acts, and has three short hints", async () => {
    const player = await Player.open(name);
    const { goal, hints } = player.outcome.challenge!;
    expect([player.run.rulesOff, player.outcome.failures]).toEqual([[rule], []]);
    expect(verdictOf(player).status).toBe("open");
    expect(hints).toHaveLength(3);
    expect([goal, ...hints].filter(({ length }) => length > MAX_LENGTHS.goalOrHint)).toEqual([]);
  });

  it("has the same opening with the rule on, and then says which switch to use", async () => {
    const [off, on] = [await Player.open(name), await Player.open(name, undefined, [])];
    expect(on.outcome.failures).toEqual([]);
    expect(on.step.note).toEqual(off.step.note);
    expect(on.goToEnd().step.sentence).toBe(off.goToEnd().step.sentence);
    expect(verdictOf(on).text).toContain("switch off");
  });

  it("is solved by its last hint with every seed, but not with the rule restored", async () => {
    for (let seed = 1; seed <= Math.max(SEEDS, 3); seed++) {
      const player = await playSolution(solution, seed);
      await expectSolvedOnlyWithoutRule(player);
      expect(player.step.sentence, `seed ${seed}`).toMatch(savingStep);
    }
  });

  it.each(solutions)("is solved, but not with the rule restored, by: %s", async (moves) => {
    await expectSolvedOnlyWithoutRule(await play(name, moves));
  });

  it.each(misses)("is not solved by: %s", async (moves, advice) => {
    const player = await play(name, moves);
    expect(player.outcome.violation).toBeNull();
    const verdict = verdictOf(player);
    expect([verdict.status, verdict.text]).toEqual(["open", expect.stringContaining(advice)]);
  });

  it("does not count a violation while another rule is off too", async () => {
    const player = await playSolution(solution);
    await player.flip(rule, rule === "durable-vote" ? "previous-entry" : "durable-vote");
    expect(verdictOf(player).status).toBe("failed");
    expect(verdictOf(player).text).toContain("the only rule that is off");
  });
});

describe("the progress of a challenge", () => {
  it.each([
    ["double-vote", "crash 2", /crashes/, "shows its last vote, which was never on disk"],
    ["outdated-leader", "crash 1; wait; reconnect 2", /partition ends/, "waits a second"],
    ["early-commit", "restart 1", /Node 3 rejects entry 4/, "no entry of the new term yet"],
    [
      "early-commit",
      "restart 1",
      /learns that the log of node 3 did not match/,
      "no entry of the new term yet",
    ],
    ["unsynced-entry", "send 1", /A client asks/, "has not appended an entry of a client yet"],
  ] as const)("%s is true after %s at %s", async (name, moves, sentence, text) => {
    const { steps, position, outcome } = (await play(name, moves)).goTo(sentence);
    const past = new Set(steps.slice(0, position + 1).map(({ id }) => id));
    const verdict = outcome.challenge!.verdicts.findLast(({ stepId }) => past.has(stepId));
    expect(verdict?.text).toContain(text);
  });

  it("leaves early-commit solvable until the large entry has arrived", async () => {
    const stopAt = async (sentence: string) =>
      verdictOf(await play("early-commit", `restart 1; until ${sentence}; crash 1; restart 2`));
    expect((await stopAt("Node 3 rejects entry 4")).status).toBe("solved");
    expect((await stopAt("learns that the log of node 3 did not match")).status).toBe("solved");
    expect((await stopAt("now appends entry 4")).status).not.toBe("solved");
  });
});

describe.each([...ATTEMPTS, ...SOLUTIONS])("the preparation of $name", ({ name }) => {
  it("ends with the user's turn, and an earlier action fails the challenge", async () => {
    const player = await Player.open(name);
    const { turnStepId, verdicts } = player.outcome.challenge!;
    expect([turnStepId, verdicts.at(-1)!.stepId]).toEqual(Array(2).fill(player.steps.at(-1)!.id));
    if (player.steps.length === 1) return;
    expect(verdicts[0]!.text).toContain("still being prepared");
    await player.act({ type: "crash", node: 3 });
    expect(verdictOf(player)).toMatchObject({ status: "failed", stepId: player.step.id });
    expect(verdictOf(player).text).toContain("before the situation was prepared");
  });
});

describe("the challenges", () => {
  it("include one for each rule, whose solutions are listed in the order of the menu", () => {
    const names = SCENARIO_NAMES.filter((name) => initialRunOf(name).rulesOff.length > 0);
    expect(SOLUTIONS.map(({ name }) => name)).toEqual(names);
    expect(SOLUTIONS.map(({ rule }) => rule)).toEqual(RULE_NAMES);
  });

  it("are all played above, in the order of the menu", () => {
    const names = SCENARIO_NAMES.filter((name) => LESSONS[name].section === "Challenges");
    expect(ATTEMPTS.map(({ name }) => name)).toEqual(names);
  });
});

describe("the experiments that the first lessons suggest", () => {
  it.each([
    ["one-server", "restart 1; read 1", 'The client reads "x = 5" from node 1.'],
    ["three-servers", "restart 3", 'stores entry 3 ("x = 6")'],
    ["three-servers", "crash 2; send 1", "nothing can be committed"],
  ] as const)("%s: %s", async (name, moves, sentence) => {
    expect((await play(name, moves)).future).toContain(sentence);
  });
});
