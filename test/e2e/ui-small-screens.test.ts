/** Tests in Chromium what the user sees without scrolling, in a short window and on a phone. */

import type { Page, ViewportSize } from "playwright-core";
import { describe, expect, it } from "vitest";
import type { ScenarioName } from "../../src/teaching/playground/lessons.ts";
import {
  BrowserFixture,
  expectPresentable,
  lacksBrowser,
  measureOverflow,
  VIEWPORTS,
  writeSimulation,
} from "../support/browser/browser-fixture.ts";
import { servePage, waitForRegion, waitForVerdict } from "../support/browser/live-page.ts";
import { positionOf, stepUntil, visitSteps } from "../support/browser/page-contents.ts";
import { PlaygroundDriver } from "../support/browser/playground-page.ts";
import { startCluster } from "../support/e2e/cluster-fixture.ts";

/** Three screens at a zoom of 200%, and a phone on its side. */
const SHORT_WINDOWS = [
  { width: 640, height: 400 },
  { width: 683, height: 328 },
  { width: 720, height: 394 },
  { width: 844, height: 340 },
];
const PHONE = { width: 360, height: 640 };
const SMALL_SCREENS = [...SHORT_WINDOWS, PHONE];

/** The sizes of a sweep. They include both sides of each size at which the layout changes. */
const SWEEP = {
  widths: [375, 559, 560, 700, 847, 864, 960, 1366],
  heights: [479, 485, 553, 577, 660],
};

/** The parts of a replay that must be visible together. */
const ESSENTIALS = ".node-selection, .sentence, .transport button, .timeline";

/**
 * Returns an expression for the elements that are outside the window, cut off or covered by another
 * panel. A selector that matches nothing is in the result too.
 */
function hiddenParts(selectors: string): string {
  return `${JSON.stringify(selectors)}.split(", ").flatMap((selector) => {
    const isHidden = (element) => {
      const { left, right, top, bottom } = element.getBoundingClientRect();
      const [x, y] = [(left + right) / 2, (top + bottom) / 2];
      const owner = element.closest("svg") ?? element;
      return element.scrollHeight > element.clientHeight + 2 && element.matches(".sentence") ||
        [[x, top + 2], [x, bottom - 2], [left + 2, y], [right - 2, y]].some((point) =>
          !owner.contains(document.elementFromPoint(...point)));
    };
    const all = [...document.querySelectorAll(selector)];
    return all.length === 0 || all.some(isHidden) ? [selector] : [];
  })`;
}

async function expectInView(page: Page, selectors: string): Promise<void> {
  const message = JSON.stringify(page.viewportSize());
  expect.soft(await page.evaluate(hiddenParts(selectors)), message).toEqual([]);
}

/** Resizes the window, and waits until the page has handled that. */
async function resize(page: Page, size: ViewportSize): Promise<void> {
  await page.setViewportSize(size);
  await page.evaluate("new Promise(requestAnimationFrame).then(() => scrollTo(0, 0))");
}

describe.skipIf(lacksBrowser("small screens"))("the page on a small screen", () => {
  const browser = new BrowserFixture();

  async function open(name: ScenarioName) {
    const page = await browser.open(await writeSimulation("--scenario", name));
    const user = new PlaygroundDriver(page);
    await user.waitUntilReady();
    return { page, user };
  }

  it.each(["three-servers", "figure-8"] as const)(
    "shows the nodes, the sentence and the controls at every step of %s",
    async (name) => {
      const { page } = await open(name);
      for (const size of SHORT_WINDOWS) {
        await resize(page, size);
        await page.keyboard.press("Home");
        const hidden = await visitSteps<string[]>(page, "ArrowRight", hiddenParts(ESSENTIALS));
        expect([...new Set(hidden.flat())], JSON.stringify(size)).toEqual([]);
        expect(await measureOverflow(page)).toEqual({ right: 0, down: 0 });
      }
      await expectPresentable(page);
    },
  );

  async function expectEssentialsInAnyWindow(page: Page): Promise<void> {
    for (const width of SWEEP.widths) {
      for (const height of SWEEP.heights) {
        await resize(page, { width, height });
        await expectInView(page, ESSENTIALS);
      }
    }
  }

  it("shows the nodes and the sentence of a lesson in any window", async () => {
    const { page, user } = await open("figure-7");
    await page.keyboard.press("End");
    await user.press(/^Node \d: leader/);
    await expectEssentialsInAnyWindow(page);
  });

  it("shows the nodes and the sentence in any window once a challenge is under way", async () => {
    const { page, user } = await open("bare-majority");
    await user.actOnNode(5, "Crash");
    await expectEssentialsInAnyWindow(page);
    await user.press("Close the inspector");
    await expectEssentialsInAnyWindow(page);
  });

  it("shows the inspector after a click, and the verdict of a challenge", async () => {
    const { page, user } = await open("bare-majority");
    for (const size of SMALL_SCREENS) {
      await resize(page, size);
      await user.press(/^Node 1:/);
      await expectInView(page, ".inspector");
      await user.actOnNode(5, "Crash");
      await user.actOnNode(4, "Crash");
      await user.send(1, "cat");
      await stepUntil(page, /leader 1 commits it/);
      await expectInView(page, '.challenge[data-status="solved"]');
      if (SHORT_WINDOWS.includes(size)) await expectInView(page, ESSENTIALS);
      await user.press("Close the inspector");
      await user.press("Start over");
    }
  });

  /** Opens a challenge on a phone, and sends an entry that solves it. The page's clock stands. */
  async function sendOnPhone(size: ViewportSize) {
    const { page, user } = await open("bare-majority");
    await resize(page, size);
    await user.actOnNode(5, "Crash");
    await user.actOnNode(4, "Crash");
    await user.send(1, "cat");
    await page.clock.install();
    await page.clock.pauseAt(Date.now() + 3_600_000);
    const scrollAway = async () => {
      await page.evaluate("scrollTo(0, document.body.scrollHeight)");
      expect(await page.evaluate(hiddenParts(".node-selection"))).not.toEqual([]);
    };
    return { page, user, scrollAway };
  }

  it("brings the nodes back into view when the user steps or plays", async () => {
    const { page, user, scrollAway } = await sendOnPhone({ width: 375, height: 600 });
    for (const button of ["Next step", "Previous step", "Play"]) {
      await scrollAway();
      await user.press(button);
      await expectInView(page, ".node-selection, .sentence");
    }
  });

  it("lets the user scroll away while a run plays, until the challenge is solved", async () => {
    const { page, user, scrollAway } = await sendOnPhone(PHONE);
    await user.press("Play");
    await scrollAway();
    const start = await positionOf(page);
    while ((await user.verdict()) === "open") {
      expect(await page.evaluate(hiddenParts(".node-selection"))).not.toEqual([]);
      await page.clock.runFor(1_000);
    }
    expect(await positionOf(page)).toBeGreaterThan(start + 1);
    await expectInView(page, '.node-selection, .challenge[data-status="solved"]');
  });

  it.each([
    ["double-vote", 2],
    ["mismatched-logs", 1],
  ] as const)(
    "shows the violation's rows in %s, with no sign on an entry",
    async (name, restarted) => {
      const { page, user } = await open(name);
      await user.actOnNode(2, "Crash");
      await user.actOnNode(restarted, "Restart");
      const row = 'tr:has([data-marked="true"])';
      const signsIn = (selector: string) =>
        page.evaluate<string[]>(`[...document.querySelectorAll('${selector}')].map((element) =>
        getComputedStyle(element, "::after").content)`);
      for (const size of [{ width: 960, height: 485 }, { width: 1366, height: 577 }, PHONE]) {
        await page.keyboard.press("Home");
        await resize(page, size);
        // The second press goes to no other step, so it must not bring the nodes back.
        for (const key of ["End", "End"]) await page.keyboard.press(key);
        await expectInView(page, `${row}, .climax-action button`);
        expect(await signsIn(`${row} th`)).toContain('"!"');
        expect(await signsIn(".logs td *")).not.toContain('"!"');
      }
    },
  );

  it("shows the step counter, without moving the timeline", async () => {
    const { page } = await open("figure-8");
    for (const size of [...SMALL_SCREENS, VIEWPORTS.narrowPhone]) {
      await resize(page, size);
      await page.keyboard.press("Home");
      const width = async () => (await page.locator(".timeline").boundingBox())!.width;
      const widthAtStart = await width();
      await page.keyboard.press("End");
      await expectInView(page, ".position b, .timeline, .transport button");
      expect(await width()).toBe(widthAtStart);
    }
  });

  it("opens the next scenario at its nodes on a phone", async () => {
    const { page, user } = await open("figure-8");
    await resize(page, PHONE);
    await user.press(/^Node 1:/);
    await page.keyboard.press("l");
    await user.press(/A bare majority/);
    await expectInView(page, ".node-selection");
  });

  it("shows the result of a run that ends in a violation", async () => {
    const { page, user } = await open("figure-8");
    await user.flip("own-term-commit");
    for (const size of SMALL_SCREENS) {
      await page.keyboard.press("Home");
      await resize(page, size);
      await page.keyboard.press("End");
      await expectInView(page, ".climax");
    }
  });

  it.each(["figure-7", "figure-8", "bare-majority"] as const)(
    "keeps the note of %s while the inspector is open",
    async (name) => {
      const { page, user } = await open(name);
      if (name !== "bare-majority") await page.keyboard.press("End");
      const note = page.locator('.context[data-kind="note"]');
      const text = await note.textContent();
      await user.press(/^Node \d: leader/);
      expect(await note.allTextContents()).toEqual([text]);
      await expectInView(page, `.inspector, .context, .logs, ${ESSENTIALS}`);
      await expectPresentable(page);
      for (const size of [...SMALL_SCREENS, VIEWPORTS.narrowPhone]) {
        await resize(page, size);
        await note.evaluate((element) => element.scrollIntoView({ block: "nearest" }));
        await expectInView(page, ".context");
      }
    },
  );

  it("shows all nodes of a running cluster, and the result of each action", async () => {
    const fixture = await startCluster(5);
    await (await fixture.client()).kv.put("color", "blue");
    const { url } = await servePage(fixture);
    for (const size of SMALL_SCREENS) {
      const page = await browser.open(url, { viewport: size });
      const isShort = SHORT_WINDOWS.includes(size);
      const press = (name: string | RegExp) =>
        page.getByRole("button", { name, exact: true, disabled: false }).first().click();
      await waitForVerdict(page, "Healthy");
      await expectInView(page, ".node-selection");

      await page.getByLabel("Text of a new entry").fill("hello");
      await press("Append");
      await waitForRegion(page, "Actions", "Done");
      await expectInView(page, ".live-result");
      await press(/^Node \d.*leader/);
      await expectInView(page, isShort ? ".inspector, .node-selection" : ".inspector");

      await press("Keys");
      await press(/^color/);
      await waitForRegion(page, "Selected key", "Current value");
      await expectInView(page, ".keys-value");
      await press("Edit");
      await page.keyboard.type("!");
      await press("Save");
      await waitForRegion(page, "Selected key", "Saved");
      await expectInView(page, ".keys-status");

      await press("Replay");
      await page.locator(".sentence").waitFor();
      if (isShort) await expectInView(page, ESSENTIALS);
      await page.close();
    }
  });
});
