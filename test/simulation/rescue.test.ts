/**
 * Tests the step at which a restored rule prevents a violation. The checks use only what a user
 * sees: the pictures and sentences of the steps, and the runs with other switches.
 */

import { describe, expect, it } from "vitest";
import { LESSONS, SCENARIO_NAMES } from "../../src/teaching/playground/lessons.ts";
import { RULE_NAMES, type RuleName } from "../../src/teaching/playground/rules.ts";
import { type FlippedRun, initialRunOf, type Run } from "../../src/teaching/playground/run.ts";
import type { Violation } from "../../src/teaching/playground/safety.ts";
import { termAt } from "../../src/teaching/trace/node-state.ts";
import { buildReplay } from "../../src/teaching/trace/replay.ts";
import type { NodeView, Step } from "../../src/teaching/trace/steps.ts";
import { flipInWorker, simulateInWorker } from "../support/bundled-simulator.ts";
import { playSolution, SOLUTIONS } from "../support/challenge-solutions.ts";
import { Player } from "../support/playground.ts";

const COMBINATIONS = Array.from(
  { length: 2 ** RULE_NAMES.length },
  (_, bits) => [RULE_NAMES.filter((_name, bit) => ((bits >> bit) & 1) === 1)] as const,
);

/** A run whose violation is averted, seen from the step that it names. */
interface Evidence {
  readonly violation: Violation;
  /** The named step and all later ones. */
  readonly steps: readonly [Step, ...Step[]];
  /** The nodes in the pictures of those steps. */
  readonly laterNodes: readonly NodeView[];
  /** The node that the sentence of the rescue is about, at the named step. */
  readonly subject: NodeView;
  /** Reports whether a node has the entry that the violation has lost. */
  readonly hasEntry: (node: NodeView) => boolean;
}

/** For each rule, checks that the named step does what prevents the violation. */
const CHECKS: Readonly<Record<RuleName, (evidence: Evidence) => void>> = {
  "durable-vote"({ violation, steps: [step], laterNodes, subject }) {
    expect(step.sentence).toContain("has already voted");
    expect(subject.state!.term).toBe(violation.term);
    const leaders = laterNodes
      .filter(({ state }) => state?.role === "leader" && state.term === violation.term)
      .map(({ id }) => id);
    expect(leaders.filter((id) => id !== subject.state!.votedFor)).toEqual([]);
  },
  "up-to-date-log"({ violation, steps: [step], laterNodes, subject, hasEntry }) {
    expect(step.sentence).toMatch(/rejects? the (pre-)?vote/);
    expect(step.compared.map(({ node }) => node)).toContain(violation.nodes[0]);
    expect(hasEntry(subject)).toBe(true);
    const leaders = laterNodes.filter(({ state, down }) => state?.role === "leader" && !down);
    expect(leaders.filter((node) => !hasEntry(node)).map(({ id }) => id)).toEqual([]);
  },
  "previous-entry"({ violation, steps, subject, hasEntry }) {
    expect(steps[0].sentence).toMatch(/rejects? entr/);
    expect([subject.id, hasEntry(subject)]).toEqual([violation.nodes[0], false]);
    expect(hasEntry(steps.at(-1)!.scene.nodes.find(({ id }) => id === subject.id)!)).toBe(true);
  },
  "own-term-commit"(evidence) {
    const [{ sentence, scene }] = evidence.steps;
    expect(sentence).toContain(`leader ${evidence.subject.id} does not commit it`);
    expect(scene.nodes.filter(evidence.hasEntry).length).toBeGreaterThan(scene.nodes.length / 2);
    expectNoPromise(evidence);
  },
  "sync-before-ack"(evidence) {
    const { violation, subject, hasEntry } = evidence;
    expect(hasEntry(subject)).toBe(true);
    expect(subject.state!.durableIndex).toBeLessThan(violation.lostEntry!.index);
    expectNoPromise(evidence);
  },
};

function expectNoPromise({ violation, laterNodes, hasEntry }: Evidence): void {
  const committers = laterNodes.filter(
    (node) => hasEntry(node) && node.state!.commitIndex >= violation.lostEntry!.index,
  );
  expect(committers.map(({ id }) => id)).toEqual([]);
}

/** Checks that the step which a flip names prevents `violation`, and that its sentence is true. */
function expectTrueRescue(violation: Violation, { outcome, rescue }: FlippedRun): void {
  expect(rescue).not.toBeNull();
  const { rule, stepId, sentence } = rescue!;
  const all = buildReplay(outcome.recording).steps;
  const [step, ...later] = all.slice(all.findIndex(({ id }) => id === stepId));
  const steps = [step!, ...later] as const;
  const laterNodes = steps.flatMap(({ scene }) => scene.nodes);
  const subjectId = Number(/^(?:Node|Leader) (\d)/.exec(sentence)![1]);
  const subject = step!.scene.nodes.find(({ id }) => id === subjectId)!;
  const { lostEntry } = violation;
  const hasEntry = ({ state }: NodeView): boolean =>
    state !== null && termAt(state, lostEntry!.index) === lostEntry!.term;
  CHECKS[rule]({ violation, steps, laterNodes, subject, hasEntry });

  const protectedIndex = /protects entry (\d+)/.exec(sentence)?.[1];
  if (protectedIndex === undefined) return;
  expect(Number(protectedIndex)).toBe(lostEntry!.index);
  const holders = new Set(step!.scene.nodes.filter(hasEntry).map(({ id }) => id));
  const losers = laterNodes.filter((node) => holders.has(node.id) && !hasEntry(node));
  expect(losers.map(({ id }) => id)).toEqual([]);
}

/** Restores the rules of a run that are not in `rulesOff`, and returns the rule that is named. */
async function checkRescue(run: Run, violation: Violation, rulesOff: readonly RuleName[]) {
  const flipped = await flipInWorker({ run, rulesOff });
  expect(flipped.averted).toBe(violation.property);
  expectTrueRescue(violation, flipped);
  return flipped.rescue!.rule;
}

describe("the step at which a restored rule takes effect", () => {
  describe.each(SCENARIO_NAMES.filter((name) => LESSONS[name].section === "Lessons"))(
    "in the lesson %s",
    (scenario) => {
      const runOf = (rulesOff: readonly RuleName[]): Run => ({
        ...initialRunOf(scenario),
        rulesOff,
      });
      const violations = new Map<string, Promise<Violation | null>>();
      const violationWithout = (rulesOff: readonly RuleName[]) =>
        violations.getOrInsertComputed(rulesOff.join(), async () => {
          return (await simulateInWorker(runOf(rulesOff))).violation;
        });

      it.each(COMBINATIONS)("prevents any violation without %j", async (rulesOff) => {
        const violation = await violationWithout(rulesOff);
        if (violation === null) return;
        // W restores all rules, and a switch restores one.
        const named = await checkRescue(runOf(rulesOff), violation, []);
        for (const rule of rulesOff) {
          const others = rulesOff.filter((other) => other !== rule);
          const remaining = await violationWithout(others);
          // The named rule alone prevents this violation, although another one may follow.
          if (rule === named) expect(remaining?.description).not.toBe(violation.description);
          if (remaining === null) await checkRescue(runOf(rulesOff), violation, others);
        }
      });
    },
  );

  it("is checked at all, because some lesson has a violation without the rules", async () => {
    const run = { ...initialRunOf("figure-8"), rulesOff: RULE_NAMES };
    expect((await simulateInWorker(run)).violation).not.toBeNull();
  });

  it.each(SOLUTIONS)("prevents the violation that solves $name", async (solution) => {
    const player = await playSolution(solution);
    expect(await checkRescue(player.run, player.outcome.violation!, [])).toBe(solution.rule);
    // Without any rule, the same actions can end at the violation of another rule.
    await player.flip(...RULE_NAMES);
    await checkRescue(player.run, player.outcome.violation!, []);
  });

  it("is not a refusal in an election that the candidate wins anyway", async () => {
    const player = await Player.open("figure-8e", 1, ["up-to-date-log"]);
    await player.flip();
    expect(player.step.sentence).toMatch(/^Nodes 1, 2 and 3 reject the pre-vote/);
  });
});
