/** Tests the switches of the playground in Chromium: their dialog, a violation, and links. */

import { readFileSync } from "node:fs";
import type { Page } from "playwright-core";
import { describe, expect, it } from "vitest";
import { version } from "../../package.json";
import type { ScenarioName } from "../../src/teaching/playground/lessons.ts";
import { editsOfRule, RULE_NAMES, RULES } from "../../src/teaching/playground/rules.ts";
import { createRandomStream, pick } from "../../src/teaching/simulator/random-streams.ts";
import {
  BrowserFixture,
  expectPresentable,
  lacksBrowser,
  measureOverflow,
  VIEWPORTS,
  writeSimulation,
} from "../support/browser/browser-fixture.ts";
import { region } from "../support/browser/live-page.ts";
import { positionOf, sentenceOf, stepUntil } from "../support/browser/page-contents.ts";
import { PlaygroundDriver } from "../support/browser/playground-page.ts";
import { createFixture } from "../support/e2e/cluster-fixture.ts";

/** The number of random moves in each scenario. */
const RANDOM_MOVES = 25;
/** The keys that flip the switches in their dialog. */
const RULE_KEYS = RULE_NAMES.map((_, at) => String(at + 1));

function bannersOf(page: Page): Promise<string[]> {
  return page.locator(".rule-banner").allTextContents();
}

/** Returns the marked cells as "node:index", with a "!" if the cell is the wrong one. */
function markedCellsOf(page: Page): Promise<string[]> {
  return page.locator(".cell-mark").evaluateAll((marks) =>
    marks.map((mark) => {
      const cell = `${mark.closest("tr").dataset.log}:${mark.closest("td").dataset.index}`;
      return mark.ariaLabel.startsWith("violation:") ? `${cell}!` : cell;
    }),
  );
}

/** Clicks one of the elements that match `selector`, even if another one covers it. */
async function clickAny(user: PlaygroundDriver, selector: string, chance: number): Promise<void> {
  const elements = user.page.locator(selector);
  const count = await elements.count();
  if (count > 0) await elements.nth(Math.floor(chance * count)).dispatchEvent("click");
  await user.waitUntilReady();
}

describe.skipIf(lacksBrowser("the switches"))("the switches of the playground", () => {
  const browser = new BrowserFixture();

  async function open(scenario: ScenarioName, fragment = "") {
    const url = await writeSimulation("--scenario", scenario);
    const page = await browser.open(url + fragment, { offline: true });
    const user = new PlaygroundDriver(page);
    await user.waitUntilReady();
    return { page, user };
  }

  /** Loses "ant" in free play: node 2 misses it, and is then elected. */
  async function loseEntry(user: PlaygroundDriver): Promise<void> {
    await user.flip("up-to-date-log");
    await user.actOnNode(2, "Cut off");
    await user.send(1, "ant");
    await stepUntil(user.page, /client learns/);
    await user.actOnNode(1, "Crash");
    await user.actOnNode(2, "Reconnect");
    await user.page.keyboard.press("End");
  }

  it("show each rule with lines of the real source code, from the second lesson on", async () => {
    const { page, user } = await open("one-server");
    await page.keyboard.press("b");
    expect(await page.getByText("Rules").count()).toBe(0);
    expect(await page.getByRole("dialog").count()).toBe(0);
    await user.openLesson("three-servers");
    await page.keyboard.press("b");
    for (const name of RULE_NAMES) {
      const { statement, section, defenses } = RULES[name];
      await page
        .getByRole("button")
        .filter({ hasText: `(${section})${statement}` })
        .click();
      const code = region(page, "Code");
      const files = await code.locator("figcaption").allTextContents();
      expect(files).toEqual(editsOfRule(name).map(({ file }) => file));
      for (const [at, file] of files.entries()) {
        const real = code.locator("figure").nth(at).locator(':not([data-change="added"]) > code');
        const lines = (await real.allTextContents()).map((line) => line.trim());
        expect(lines).not.toEqual([]);
        expect(readFileSync(file, "utf8").replaceAll(/^ +/gm, "")).toContain(lines.join("\n"));
      }
      expect(await code.locator(".defense > p").allTextContents()).toEqual(
        defenses.map(({ description }) => description),
      );
    }
    await page.keyboard.press("3");
    await user.waitUntilReady();
    await expectPresentable(page);
    await page.setViewportSize(VIEWPORTS.narrowPhone);
    await page.keyboard.press("Escape");
    expect((await measureOverflow(page)).right).toBe(0);
  });

  it("repeat the actions at each flip, which Undo takes back and Start over keeps", async () => {
    const { page, user } = await open("sandbox-3");
    await user.actOnNode(1, "Crash");
    await stepUntil(page, /becomes the leader/);
    const sentence = await sentenceOf(page);
    await user.press("Rules");
    // No reply from the worker can arrive between these keys. The second 2 takes back the first.
    await page.getByRole("dialog").evaluate(async (dialog) => {
      for (const key of "5212") {
        const { KeyboardEvent } = dialog.ownerDocument.defaultView;
        dialog.dispatchEvent(new KeyboardEvent("keydown", { key }));
        await Promise.resolve();
      }
    });
    await user.waitUntilReady();
    await user.press("Back to the run");
    const both = `2 rules off: ${RULES["durable-vote"].title} · ${RULES["sync-before-ack"].title}`;
    expect([await bannersOf(page), await sentenceOf(page)]).toEqual([[both], sentence]);

    await user.press("Start over");
    expect(await bannersOf(page)).toEqual([both]);
    await user.press("Undo");
    await user.press("Undo");
    expect([await bannersOf(page), await sentenceOf(page)]).toEqual([[], sentence]);
  });

  it("end the run at a violation, and compare it with the run that has the rule", async () => {
    const { page, user } = await open("sandbox-3");
    await loseEntry(user);
    const violatedAt = await positionOf(page);
    expect(await sentenceOf(page)).toMatch(/^A client was told that "ant" is safe, but node 2/);
    expect(await markedCellsOf(page)).toEqual(["1:2", "2:2!", "3:2"]);
    expect(await page.getByLabel(/^Node \d:.*violation/).getAttribute("aria-label")).toMatch(
      /^Node 2/,
    );
    await user.press(/Leader Completeness is violated/);
    expect(await page.getByRole("dialog").textContent()).toContain("A rule is off");
    expect(await page.locator(".app").textContent()).not.toContain("bug");
    await page.keyboard.press("Escape");

    await user.press(/^Node 3:/);
    expect(await page.locator("[data-action]").count()).toBe(0);
    await page.keyboard.press("ArrowLeft");
    expect(await page.locator("[data-action]").count()).toBeGreaterThan(0);
    expect(await page.locator('[data-is-violated="true"], .cell-mark').count()).toBe(0);

    // The switch in the dialog works like the button, from any step.
    await user.flip("up-to-date-log");
    const saving = await sentenceOf(page);
    expect(saving).toMatch(/^Node 3 refuses to vote for node 2/);
    await page.keyboard.press("End");
    await page.reload();
    await user.press(/^Rule on again/);
    expect(await sentenceOf(page)).toBe(saving);
    await page.keyboard.press("w");
    await page.getByRole("heading", { name: "Leader Completeness is violated" }).waitFor();
    expect(await positionOf(page)).toBe(violatedAt);
  });

  it.each([
    ["figure-8e", ["up-to-date-log"], 38, /^Node 1 refuses to vote for node 5.*protects entry 2/],
    ["figure-8", ["up-to-date-log", "own-term-commit"], 28, /^Leader 1 does not commit entry 2/],
  ] as const)(
    "name the step that prevents the violation in %s without %j",
    async (scenario, rulesOff, step, sentence) => {
      const { page, user } = await open(scenario);
      for (const rule of rulesOff) await user.flip(rule);
      await page.keyboard.press("End");
      await page.keyboard.press("w");
      await page.getByRole("heading", { name: "Here the rule" }).waitFor();
      expect(await bannersOf(page)).toEqual([expect.stringMatching(`See step ${step}$`)]);
      expect(await sentenceOf(page)).toMatch(sentence);
    },
  );

  it("are part of a link, which the terminal and another page replay", async () => {
    const { page, user } = await open("sandbox-3");
    await loseEntry(user);
    const loss = await sentenceOf(page);
    await user.press("Share");
    const link = await page.getByRole("textbox", { name: "Link", exact: true }).inputValue();
    const [, setting, , fingerprint] = /#run=([^&]+)/.exec(link)![1]!.split("/");
    expect(setting).toBe("sandbox-3+no-up-to-date-log");
    const report: unknown = JSON.parse(
      await createFixture().mustRun(["simulate", "--replay", link, "--json"]),
    );
    expect(report).toMatchObject({ rulesOff: ["up-to-date-log"], violation: { loss } });
    expect(report).toHaveProperty("fingerprint", expect.stringMatching(`^${fingerprint}`));

    const teacher = await open("election", new URL(link).hash);
    expect(await sentenceOf(teacher.page)).toBe(loss);
    await teacher.user.press("Replay with the rule on");
    expect(await region(teacher.page, "Result").textContent()).toContain("Here the rule");
  });

  it("name the known switches if a link has an unknown one", async () => {
    const { page, user } = await open("sandbox-3", `#run=${version}/sandbox-3+no-terms/1/00000000`);
    expect(await page.getByRole("alert").textContent()).toMatch(
      /no switch "no-terms".*no-durable-vote/,
    );
    await user.openLesson("election");
    expect(await bannersOf(page)).toEqual([]);
  });

  it.each(["sandbox-3", "figure-7", "figure-8"] as const)(
    "explain the end of every run after random clicks in %s",
    async (scenario) => {
      const random = createRandomStream(1, scenario);
      const { page, user } = await open(scenario);
      const act = async () => {
        await clickAny(user, random() < 0.7 ? ".node-selection" : "[role=button]", random());
        await clickAny(user, '[data-action][aria-disabled="false"]', random());
      };
      const step = async () => {
        for (let count = pick(random, [1, 3, 8]); count > 0; count--)
          await page.keyboard.press("ArrowRight");
      };
      const jump = () => page.keyboard.press(pick(random, ["End", "n", "p"]));
      const flip = async (keys = [pick(random, RULE_KEYS)]) => {
        for (const key of ["b", ...keys, "Escape"]) await page.keyboard.press(key);
        await page.getByRole("dialog").waitFor({ state: "hidden" });
        await user.waitUntilReady();
      };
      const compare = () => clickAny(user, ".climax button", 0);
      await flip(RULE_KEYS.filter(() => random() < 0.7));
      for (let move = 0; move < RANDOM_MOVES; move++) {
        await pick(random, [act, act, act, step, step, jump, flip, compare])();
        expect(await page.getByRole("alert").allTextContents(), page.url()).toEqual([]);
        const { hasFailed, result } = await page.evaluate<{
          hasFailed: boolean;
          result: string;
        }>(`({
          hasFailed: document.querySelector(".safety").textContent.includes("has failed"),
          result: document.querySelector('.narration[data-tone="danger"]')?.textContent ?? "",
        })`);
        expect(hasFailed, page.url()).toBe(result !== "");
      }
    },
  );
});
