/** Solves every challenge in Chromium by following its last hint, and fails one. */

import { describe, expect, it } from "vitest";
import type { ScenarioName } from "../../src/teaching/playground/lessons.ts";
import { RULES } from "../../src/teaching/playground/rules.ts";
import { STATEMENTS } from "../../src/teaching/playground/safety.ts";
import {
  BrowserFixture,
  expectPresentable,
  findAccessibilityViolations,
  lacksBrowser,
  writeSimulation,
} from "../support/browser/browser-fixture.ts";
import { region } from "../support/browser/live-page.ts";
import { positionOf, sentenceOf, stepUntil } from "../support/browser/page-contents.ts";
import { PlaygroundDriver } from "../support/browser/playground-page.ts";
import { type Move, SOLUTIONS } from "../support/challenge-solutions.ts";

/** The buttons that the solutions of the rules' challenges need. */
const NODE_BUTTONS: Partial<Record<Move["type"], string>> = {
  crash: "Crash",
  restart: "Restart",
  reconnect: "Reconnect",
};

/** Goes to the step that matches, and checks that exactly this step decides the challenge. */
async function expectVerdictAt(
  user: PlaygroundDriver,
  sentence: RegExp,
  status: "solved" | "failed",
): Promise<void> {
  await stepUntil(user.page, sentence);
  await user.page.keyboard.press("ArrowLeft");
  expect(await user.verdict()).toBe("open");
  await user.page.keyboard.press("ArrowRight");
  expect(await user.verdict()).toBe(status);
  const counter = await user.page.getByText(/^Step \d+ of/).textContent();
  const number = /\d+/.exec(counter!)![0];
  expect(await region(user.page, "Challenge").textContent()).toContain(`at step ${number}:`);
}

async function perform(user: PlaygroundDriver, move: Move): Promise<void> {
  if (move.type === "until") return stepUntil(user.page, move.sentence);
  if (move.type === "send") return user.send(move.node, move.text);
  const label = NODE_BUTTONS[move.type];
  if (label === undefined || !("node" in move)) throw new Error(`no button for ${move.type}`);
  return user.actOnNode(move.node, label);
}

describe.skipIf(lacksBrowser("the challenges"))("the challenges", () => {
  const browser = new BrowserFixture();

  async function open(name: ScenarioName, device: "mouse" | "keyboard"): Promise<PlaygroundDriver> {
    const page = await browser.open(await writeSimulation("--scenario", name), { offline: true });
    const user = new PlaygroundDriver(page, device);
    await user.waitUntilReady();
    return user;
  }

  it("are solved one after the other", async () => {
    const user = await open("bare-majority", "mouse");
    const { page } = user;
    await user.actOnNode(5, "Crash");
    await user.actOnNode(4, "Crash");
    await user.send(1, "cat");
    await expectVerdictAt(user, /leader 1 commits it/, "solved");

    await user.press("Next challenge");
    await user.actOnNode(1, "Cut off");
    await expectVerdictAt(user, /Node 2 becomes the leader/, "solved");

    await user.press("Next challenge");
    await user.actOnNode(1, "Crash");
    await page.keyboard.press("End");
    await user.actOnNode(1, "Restart");
    await expectVerdictAt(user, /Node 1 replaces the uncommitted entry 2/, "solved");

    await user.press("Next challenge");
    await user.actOnNode(2, "Cut off");
    await user.send(1, "cat");
    await stepUntil(page, /leader 1 commits it/);
    await user.actOnNode(1, "Crash");
    await user.actOnNode(2, "Reconnect");
    await expectVerdictAt(user, /Node 3 becomes the leader/, "solved");

    await user.press("Next challenge");
    await user.actOnNode(2, "Crash");
    await user.actOnNode(1, "Restart");
    await stepUntil(page, /Node 3 appends entry 2 \("ant"\)/);
    await user.actOnNode(1, "Crash");
    await user.actOnNode(2, "Restart");
    await expectVerdictAt(user, /Node 3 overwrites entry 2/, "solved");
    expect(await findAccessibilityViolations(page)).toEqual([]);
  });

  it.each(["mouse", "keyboard"] as const)(
    "of the rules are solved by %s, and the same actions violate nothing with the rule on",
    async (device) => {
      const user = await open(SOLUTIONS[0]!.name, device);
      const { page } = user;
      const result = region(page, "Result");
      // The page can fold a pre-vote into other words than the solution has.
      await page.keyboard.press("v");
      for (const { rule, moves, property } of SOLUTIONS) {
        expect(await page.locator(".rule-banner").textContent()).toContain(RULES[rule].title);
        for (const move of moves) await perform(user, move);
        await page.keyboard.press("End");
        const violatedAt = await positionOf(page);
        expect(await user.verdict()).toBe("solved");
        expect(await result.getByRole("heading").textContent()).toContain(
          `${property} is violated`,
        );
        expect(await result.textContent()).toContain(`${STATEMENTS[property]} But `);
        expect(await sentenceOf(page)).toMatch(/client|user/i);
        expect(await page.locator('.node[data-marked="true"]').count()).toBeGreaterThan(0);
        if (device === "mouse") await expectPresentable(page);

        await user.press("Replay with the rule on");
        // Only the headline says what the rule does.
        const { benefit, caveat = "" } = RULES[rule];
        expect((await result.locator("h2, p").allTextContents()).join(" ").trim()).toBe(
          `Here the rule ${benefit} Your actions no longer violate ${property}. ${caveat}`.trim(),
        );
        expect(await sentenceOf(page)).toMatch(/remembers|refuses|does not/);
        expect(await region(page, "Challenge").count()).toBe(0);
        expect(await page.locator('.mark[data-kind="rescue"]').count()).toBe(1);
        if (device === "keyboard") await expectPresentable(page);
        await page.keyboard.press("End");
        expect(await page.locator(".safety").textContent()).toContain("checks passed");

        await user.press(/^Rule on again/);
        await user.press("Back to the violation");
        expect([await positionOf(page), await user.verdict()]).toEqual([violatedAt, "solved"]);
        await user.press(/^(Next challenge|Free play)$/);
      }
    },
  );

  it("offer no action before the user's turn, and lead there", async () => {
    const user = await open("double-vote", "mouse");
    const { page } = user;
    const turn = await positionOf(page);
    await page.keyboard.press("Home");
    await user.press(/^Node 2:/);
    await page.getByText(/You can act from step \d+ on/).waitFor();
    expect(await page.getByRole("group", { name: "Actions" }).count()).toBe(0);
    await user.press("Go to your turn");
    expect(await positionOf(page)).toBe(turn);
    await user.actOnNode(2, "Crash");
    expect(await page.locator(".prompt").textContent()).toContain("Act again now");
  });

  it("never rewind into the preparation at Play", async () => {
    const user = await open("double-vote", "mouse");
    const { page } = user;
    const turn = await positionOf(page);
    const play = page.getByRole("button", { name: "Play", exact: true });
    expect(await play.getAttribute("aria-disabled")).toBe("true");
    await page.keyboard.press("Space");
    expect(await positionOf(page)).toBe(turn);

    await user.actOnNode(2, "Crash");
    await page.keyboard.press("End");
    await page.clock.install();
    await page.clock.pauseAt(Date.now() + 3_600_000);
    await play.click();
    expect(await positionOf(page)).toBe(turn);
  });

  it("return to the violation from a later step of the replay with the rule on", async () => {
    const { name, moves } = SOLUTIONS[0]!;
    const user = await open(name, "mouse");
    const { page } = user;
    for (const move of moves) await perform(user, move);
    await page.keyboard.press("End");
    const violatedAt = await positionOf(page);
    for (const goBack of [
      () => page.keyboard.press("w"),
      () => user.press("Back to the violation"),
    ]) {
      await user.press("Replay with the rule on");
      await user.press("Next step");
      await expectPresentable(page);
      await goBack();
      await page.getByRole("heading", { name: /is violated/ }).waitFor();
      expect(await positionOf(page)).toBe(violatedAt);
    }
  });

  it("switch their rule off again at Start over", async () => {
    const { name, rule } = SOLUTIONS[0]!;
    const user = await open(name, "keyboard");
    await user.flip(rule);
    expect(await user.page.locator(".rule-banner").count()).toBe(0);
    await user.press("Start over");
    expect(await user.page.locator(".rule-banner").textContent()).toContain(RULES[rule].title);
  });

  it("explain a failure, and offer another try with a hint", async () => {
    const user = await open("lost-entry", "keyboard");
    const panel = region(user.page, "Challenge");
    await user.actOnNode(2, "Crash");
    await expectVerdictAt(user, /leader 1 commits it/, "failed");
    expect(await panel.textContent()).toContain("every future leader will have it");
    expect(await findAccessibilityViolations(user.page)).toEqual([]);

    await user.press("Try again");
    await user.press("Hint");
    expect(await panel.textContent()).toMatch(
      /never deletes its own entries.*Only node 1 has "ant"/,
    );
  });
});
