/** Checks that every lesson tells the truth, whichever rule is switched off. */

import { describe, expect, it } from "vitest";
import { LESSONS, SCENARIO_NAMES } from "../../src/teaching/playground/lessons.ts";
import { RULE_NAMES } from "../../src/teaching/playground/rules.ts";
import { termAt } from "../../src/teaching/trace/node-state.ts";
import type { Step } from "../../src/teaching/trace/steps.ts";
import { Player } from "../support/playground.ts";

const LESSON_NAMES = SCENARIO_NAMES.filter((name) => LESSONS[name].section === "Lessons");
const RULE_SETS = [...RULE_NAMES.map((rule) => [rule]), RULE_NAMES];

/** Returns the running nodes that are candidates or pre-candidates, each with its role. */
function campaignsAt({ scene }: Step): string[] {
  return scene.nodes.flatMap(({ id, down, state }) =>
    down === null && state!.role.endsWith("candidate") ? `${id} ${state!.role}` : [],
  );
}

describe("a lesson with a rule off", () => {
  it.each(LESSON_NAMES)("leaves no election open, and invents no client (%s)", async (name) => {
    // Figure 8 (e) ends on purpose with pre-votes, after that of node 5 has failed.
    const intended = campaignsAt((await Player.open(name)).goToEnd().step);
    expect(intended.join()).not.toContain(" candidate");
    for (const rulesOff of RULE_SETS) {
      const player = await Player.open(name, 1, rulesOff);
      const { violation } = player.outcome;
      // The entries of Figure 8 are no-ops that are shown with a text.
      if (name.startsWith("figure-8"))
        expect(player.future + JSON.stringify(violation), player.link).not.toContain("client");
      if (violation === null)
        expect(campaignsAt(player.goToEnd().step), player.link).toEqual(intended);
    }
  });

  it("goes on to the loss in Figure 8 (e), which the restored rule prevents", async () => {
    const player = await Player.open("figure-8e", 1, ["up-to-date-log"]);
    expect(player.outcome.violation).toMatchObject({
      property: "Leader Completeness",
      nodes: [5],
      stepId: player.steps.at(-1)!.id,
    });
    expect((await player.flip()).rescue?.rule).toBe("up-to-date-log");
  });

  it("has the fingerprint of the run that ends with the script", async () => {
    const player = await Player.open("figure-8e", 1, ["up-to-date-log"]);
    // Links to this run contain this value.
    expect(player.outcome.fingerprint).toBe("f5b8228f07414900");
    expect(player.goTo(/has left the course/).position).toBe(48);
  });

  it("accepts an action at each step of the election that follows the script", async () => {
    const open = () => Player.open("figure-8e", 1, ["up-to-date-log"]);
    const { steps, position: first } = (await open()).goTo(/has left the course/);
    for (let position = first; position < steps.length - 1; position++) {
      const player = Object.assign(await open(), { position });
      await player.act({ type: "crash", node: 5 });
      const pastOf = (all: readonly Step[]) => all.slice(0, position + 1).map(({ id }) => id);
      expect(pastOf(player.steps)).toEqual(pastOf(steps));
      expect(player.step.sentence).toContain("Node 5 crashes");
    }
  });
});

describe("a crashed node", () => {
  it.each(LESSON_NAMES)("shows only the entries that it has synced (%s)", async (name) => {
    // With this rule off, a follower's append and its sync are separate steps.
    const player = await Player.open(name, 1, ["sync-before-ack"]);
    const hasUnsynced = ({ down, state }: Step["scene"]["nodes"][number]) =>
      down === null && state !== null && state.durableIndex < state.lastIndex;
    player.position = player.steps.findIndex(({ scene }) => scene.nodes.some(hasUnsynced));
    const { id, state } = player.step.scene.nodes.find(hasUnsynced)!;
    const shownLastIndex = () =>
      player.step.scene.nodes.find((node) => node.id === id)!.state!.lastIndex;
    await player.act({ type: "crash", node: id });
    expect(player.step.sentence).toContain("crashes, and loses");
    expect(shownLastIndex()).toBe(state!.durableIndex);
    player.goToEnd();
    expect(shownLastIndex()).toBe(state!.durableIndex);
    await player.act({ type: "restart", node: id });
    const restarted = player.step.scene.nodes.find((node) => node.id === id)!.state!;
    expect(termAt(restarted, state!.lastIndex)).not.toBe(termAt(state!, state!.lastIndex));
  });

  it("no longer shows an entry as overwritten if the crash has undone its deletion", async () => {
    const player = await Player.open("figure-7", 1, ["sync-before-ack"]);
    await player
      .goTo(/^Node 4 replaces/)
      .act({ type: "crash", node: 4 }, { type: "restart", node: 4 });
    const { state, overwritten } = player.step.scene.nodes[3]!;
    expect([termAt(state!, 11), overwritten]).toEqual([6, null]);
  });
});
