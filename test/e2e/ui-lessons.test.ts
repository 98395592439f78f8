/** Tests in Chromium when a lesson is finished, how it ends, and how long Play shows its notes. */

import { describe, expect, it } from "vitest";
import { LESSONS, type ScenarioName } from "../../src/teaching/playground/lessons.ts";
import {
  BrowserFixture,
  lacksBrowser,
  writeSimulation,
} from "../support/browser/browser-fixture.ts";
import { region } from "../support/browser/live-page.ts";
import {
  columnOf,
  positionOf,
  sentenceOf,
  stepUntil,
  visitSteps,
} from "../support/browser/page-contents.ts";
import { PlaygroundDriver } from "../support/browser/playground-page.ts";

/** The time in which a fast reader reads one word, at 240 words per minute. */
const FAST_READER_MS_PER_WORD = 250;

describe.skipIf(lacksBrowser("the lessons"))("a lesson", () => {
  const browser = new BrowserFixture();

  async function open(scenario: ScenarioName) {
    const page = await browser.open(await writeSimulation("--scenario", scenario));
    const user = new PlaygroundDriver(page);
    await user.waitUntilReady();
    return { page, user };
  }

  it("is finished only when all of its own steps have been seen", async () => {
    const { page, user } = await open("election");
    const stepToEnd = () => visitSteps(page, "ArrowRight", "null");
    const finished = async () => {
      await user.press("Lessons");
      const titles = page.getByRole("button", { name: "(finished)" }).locator("b");
      return titles.allTextContents().finally(() => page.keyboard.press("Escape"));
    };
    await user.actOnNode(2, "Crash");
    await stepToEnd();
    expect(await finished()).toEqual([]);

    await user.press("Undo");
    await page.keyboard.press("End");
    expect(await finished()).toEqual([]);

    await page.keyboard.press("Home");
    await user.flip("up-to-date-log");
    await stepToEnd();
    expect(await finished()).toEqual([]);

    // An experiment in the middle does not undo the progress.
    await user.press("Undo");
    await stepUntil(page, /becomes the leader/);
    await user.actOnNode(3, "Crash");
    await user.press("Undo");
    await stepToEnd();
    expect(await finished()).toEqual([LESSONS.election.title]);
  });

  it("continues at its step after the banner's Undo, however many actions ended it", async () => {
    const { page, user } = await open("election");
    const banner = page.getByRole("button", { name: /^Lesson ended early/ });
    const readStep = () => page.locator(".sentence, .position").allTextContents();
    await stepUntil(page, /becomes the leader/);
    const lessonStep = await readStep();
    await user.actOnNode(2, "Pause");
    await user.press("Next step");
    await user.actOnNode(3, "Pause");
    await user.actOnNode(2, "Resume");
    await user.flip("durable-vote");
    const ownStep = await readStep();
    await user.press(/^Lesson ended early/);
    expect(await banner.count()).toBe(0);
    expect(await readStep()).toEqual(lessonStep);
    expect(await page.getByText("Rule off:").count()).toBe(1);

    await user.press("Undo");
    await banner.waitFor();
    expect(await readStep()).toEqual(ownStep);
  });

  it("goes on until the election is decided that a missing rule has allowed", async () => {
    const { page, user } = await open("figure-8e");
    await user.flip("up-to-date-log");
    await page.keyboard.press("End");
    expect(await sentenceOf(page)).toContain("node 5 has won term 5 without it");
    // A link must be able to name the added steps. The address gets its step only after a delay.
    await user.press("Share");
    const link = await page.getByRole("textbox", { name: "Link", exact: true }).inputValue();
    await page.goto("about:blank");
    await page.goto(link);
    await user.waitUntilReady();
    await user.press("Replay with the rule on");
    expect(await region(page, "Result").textContent()).toContain("no longer violate");
  });

  it("speaks of no client if a no-op is lost", async () => {
    const { page, user } = await open("figure-8");
    await user.flip("own-term-commit");
    await page.keyboard.press("End");
    expect(await sentenceOf(page)).toBe(
      '"x = 2" is committed, but node 5 has won term 5 without it, ' +
        "so the cluster can overwrite it.",
    );
  });

  it("no longer shows the entry that a node has lost in a crash", async () => {
    const { page, user } = await open("one-server");
    await stepUntil(page, /Leader 1 appends/);
    expect((await columnOf(page, 1)).join()).toContain("x = 5");
    await user.actOnNode(1, "Crash");
    expect(await sentenceOf(page)).toContain('loses entry 1 ("x = 5")');
    expect((await columnOf(page, 1)).join()).not.toContain("x = 5");
  });

  it("leaves the time to read a new note when it plays, but only once", async () => {
    const { page } = await open("figure-8");
    await page.clock.install();
    await page.clock.pauseAt(Date.now() + 3_600_000);
    await page.keyboard.press("Space");
    const words = (await region(page, "Context").locator("p").textContent())!.split(" ").length;
    expect(words).toBeGreaterThan(35);
    const secondsOnStep = async () => {
      const position = await positionOf(page);
      let seconds = 0;
      for (; (await positionOf(page)) === position; seconds++) await page.clock.runFor(1_000);
      return seconds;
    };
    const readingSeconds = (words * FAST_READER_MS_PER_WORD) / 1_000;
    expect(await secondsOnStep()).toBeGreaterThan(readingSeconds);
    expect(await secondsOnStep()).toBeLessThan(readingSeconds / 2);
  });
});
