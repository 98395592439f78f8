/** Tests the page of a simulation in Chromium: its pictures, keys, layout and accessibility. */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import type { Page } from "playwright-core";
import { describe, expect, it } from "vitest";
import { SCENARIO_NAMES } from "../../src/teaching/playground/lessons.ts";
import type { NodeState, Recording, TraceEvent } from "../../src/formats/trace/events.ts";
import {
  BrowserFixture,
  findAccessibilityViolations,
  lacksBrowser,
  measureOverflow,
  type PageOptions,
  VIEWPORTS,
  writeSimulation,
} from "../support/browser/browser-fixture.ts";
import { renderWithReply, replyWith } from "../support/browser/fake-worker.ts";
import {
  columnOf,
  positionOf,
  sentenceOf,
  stepUntil,
  visitSteps,
} from "../support/browser/page-contents.ts";
import { PlaygroundDriver } from "../support/browser/playground-page.ts";
import { nodeIds, recordingOf, startEvent } from "../support/browser/scenes.ts";
import { createFixture } from "../support/e2e/cluster-fixture.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";

const NO_OVERFLOW = { right: 0, down: 0 };

/** The places of the main areas, the text that is cut off, and whether two labels overlap. */
const LAYOUT = `JSON.stringify({
  areas: [".sentence", ".diagram", ".logs", ".timeline"].map((area) =>
    document.querySelector(area).getBoundingClientRect()),
  clipped: [...document.querySelectorAll("html, .sentence, .context-text, .entry-text, .cell > .entry")]
    .filter((box) => getComputedStyle(box).clipPath === "none")
    .filter((box) => box.scrollHeight > box.clientHeight + 2 || box.scrollWidth > box.clientWidth)
    .map((box) => box.textContent.slice(0, 80)),
  covered: [...document.querySelectorAll(".arrow-label rect, .node-badge rect")]
    .map((label) => label.getBoundingClientRect())
    .some((a, _, all) => all.some((b) =>
      a !== b && a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom)),
})`;

/** The entries whose term is hidden, or reaches beyond the entry. */
const CELLS_WITHOUT_TERM = `[...document.querySelectorAll(".cell > .entry")].filter((entry) => {
  const [box, term, digits] = [entry, ...entry.querySelectorAll(".entry-term, .entry-term b")]
    .map((element) => element.getBoundingClientRect());
  return term.width < 4 || digits.left < box.left || digits.right > box.right ||
    digits.bottom > box.bottom + 2;
}).map((entry) => entry.textContent)`;

describe.skipIf(lacksBrowser("the replay page"))("the page of a simulation", () => {
  const browser = new BrowserFixture();

  async function openFile(url: string, options: PageOptions): Promise<Page> {
    const page = await browser.open(url, options);
    await new PlaygroundDriver(page).waitUntilReady();
    return page;
  }

  /** Opens the file that `raft simulate --html` writes, without a network. */
  async function openSimulation(args: string, options: PageOptions = {}): Promise<Page> {
    return openFile(await writeSimulation(...args.split(" ")), { offline: true, ...options });
  }

  function openRecording(fields: Partial<Recording>, options: PageOptions = {}): Promise<Page> {
    const file = join(temporaryDirectory("page"), "page.html");
    writeFileSync(file, renderWithReply(replyWith({ recording: recordingOf(fields) })));
    return openFile(pathToFileURL(file).href, options);
  }

  async function positionAfter(page: Page, ...keys: string[]): Promise<number> {
    for (const key of keys) await page.keyboard.press(key);
    return positionOf(page);
  }

  const themeOf = (page: Page) => page.locator("html").getAttribute("data-theme");

  it("shows in Figure 8 that an entry on a majority is not committed, and is overwritten", async () => {
    const page = await openSimulation("--scenario figure-8");
    expect(await sentenceOf(page)).toContain("Entry 2");
    expect(await page.locator(".details").textContent()).toContain("--scenario figure-8");

    await stepUntil(page, /is on a majority.*§5\.4\.2/);
    expect(await page.locator(".context h2").textContent()).toContain("Figure 8 (c)");
    const old = "x = 2 term 2 on disk";
    expect(await columnOf(page, 2)).toEqual([old, old, old, "", "x = 3 term 3 on disk"]);

    await stepUntil(page, /turning point/);
    expect(await page.locator(".context").textContent()).toContain("Next, in (d), node 1 crashes");
    await stepUntil(page, /^Node 3 votes for node 5/);
    expect(await page.locator(".context").textContent()).not.toContain("Next");
    const compared = await page.locator('[data-compared="true"] .entry-term').allTextContents();
    expect(compared).toEqual(["term 2", "term 3"]);

    await stepUntil(page, /overwrite.*never committed/);
    expect((await columnOf(page, 2))[1]).toMatch(/^x = 2 term 2 overwritten \/ x = 3 term 3/);

    await page.keyboard.press("End");
    for (const cell of await columnOf(page, 2)) expect(cell).toMatch(/x = 3 term 3 on disk$/);
    const lost = (await columnOf(page, 2)).filter((cell) => /term 2 overwritten/.test(cell));
    expect(lost).toHaveLength(3);
    expect(await sentenceOf(page)).toContain("was on a majority, and is gone");
  });

  it.each(["figure-7", "partitioned-leader"])(
    "shows the term in every cell of %s at every size",
    async (name) => {
      const page = await openSimulation(`--scenario ${name}`);
      await page.keyboard.press("End");
      for (const viewport of Object.values(VIEWPORTS)) {
        await page.setViewportSize(viewport);
        await expect.poll(() => page.evaluate(CELLS_WITHOUT_TERM)).toEqual([]);
      }
    },
  );

  it("draws the same pictures backward as forward", async () => {
    const page = await openSimulation("--scenario partitioned-leader");
    const picture = `document.querySelector(".replay").innerHTML`;
    const forward = await visitSteps<string>(page, "ArrowRight", picture);
    expect(new Set(forward).size).toBeGreaterThan(20);
    expect(forward.some((html) => html.includes("Node 1: old leader, term 1, cut off"))).toBe(true);
    expect(await visitSteps(page, "ArrowLeft", picture)).toEqual(forward.toReversed());
  });

  it.each([
    { scenario: "figure-7", nodes: 7, entries: 12 },
    { scenario: "figure-8", nodes: 5, entries: 3 },
  ])("fits every step of $scenario on a projector, and moves nothing", async (expected) => {
    const page = await openSimulation(`--scenario ${expected.scenario}`);
    const layouts = new Set(await visitSteps<string>(page, "ArrowRight", LAYOUT));
    expect(new Set([...layouts].flatMap((layout) => JSON.parse(layout).clipped))).toEqual(
      new Set(),
    );
    expect([...layouts].map((layout) => JSON.parse(layout).covered)).toEqual([false]);
    expect(await columnOf(page, 1)).toHaveLength(expected.nodes);
    expect(await columnOf(page, expected.entries)).toHaveLength(expected.nodes);
  });

  it("has a key and a button for each way to move", async () => {
    const page = await openSimulation("--scenario election");
    const last = Number(await page.getByRole("slider").getAttribute("aria-valuemax"));
    expect(await positionAfter(page, "ArrowLeft")).toBe(0);
    expect(await positionAfter(page, "ArrowRight", "PageDown", "PageDown")).toBe(3);
    expect(await positionAfter(page, "ArrowLeft", "PageUp")).toBe(1);
    expect(await positionAfter(page, "End", "ArrowRight")).toBe(last);
    expect(await positionAfter(page, "Home", "Control+ArrowRight", "Meta+n")).toBe(0);

    await stepUntil(page, /^Leader \d crashes/);
    const crash = await positionOf(page);
    const next = await positionAfter(page, "n");
    expect(await positionAfter(page, "p")).toBe(crash);
    const marks = await page.locator(".mark").count();
    expect(marks).toBeLessThan(last / 2);
    expect(await positionAfter(page, "Home", ...Array<string>(marks + 1).fill("n"))).toBe(last);
    await page.keyboard.press("Home");
    await stepUntil(page, /^Leader \d crashes/);

    const click = async (name: string) => {
      await page.getByRole("button", { name }).click();
      return positionOf(page);
    };
    expect(await click("Next election")).toBe(next);
    expect(await click("Previous election")).toBe(crash);
    expect(await click("Next step")).toBe(crash + 1);
    expect(await click("Previous step")).toBe(crash);
  });

  it("plays at the chosen speed until it is paused or reaches the end", async () => {
    const page = await openSimulation("--scenario election");
    await page.clock.install();
    await page.clock.pauseAt(Date.now() + 3_600_000);
    const stepsIn = async (seconds: number) => {
      const before = await positionOf(page);
      for (let tick = 0; tick < 2 * seconds; tick++) await page.clock.runFor(500);
      return (await positionOf(page)) - before;
    };
    // The first step has a note, which takes longer to read.
    await positionAfter(page, "ArrowRight", "Space");
    const atNormalSpeed = await stepsIn(8);
    expect(atNormalSpeed).toBeGreaterThan(0);
    await positionAfter(page, "Home", "ArrowRight", "+", "+", "Space");
    expect(await stepsIn(8)).toBeGreaterThan(2 * atNormalSpeed);
    await page.keyboard.press("Space");
    expect(await stepsIn(4)).toBe(0);

    await positionAfter(page, "End", "ArrowLeft", "ArrowLeft", "Space");
    expect(await stepsIn(4)).toBe(1);
    expect(await page.getByRole("button", { name: "Play", exact: true }).count()).toBe(1);
  });

  it("follows a click, a drag and the keys on the timeline", async () => {
    const page = await openSimulation("--scenario election");
    const slider = page.getByRole("slider", { name: "Timeline" });
    const count = Number(await slider.getAttribute("aria-valuemax")) + 1;
    const { x, y, width, height } = (await slider.boundingBox())!;
    const xOf = (position: number) => x + ((position + 0.5) / count) * width;
    await page.mouse.click(xOf(5), y + height / 2);
    expect(await slider.getAttribute("aria-valuetext")).toMatch(/^Step 5 of .*node \d leads$/);
    await page.mouse.down();
    await page.mouse.move(xOf(12), y - 100);
    await page.mouse.up();
    await page.mouse.move(xOf(3), y + height / 2);
    expect(await positionOf(page)).toBe(12);
    expect(await positionAfter(page, "ArrowUp", "ArrowUp", "ArrowDown", "ArrowRight")).toBe(14);
  });

  it("changes a node only when the message has arrived, unless motion is reduced", async () => {
    const page = await openSimulation("--scenario election");
    const leaders = () => page.locator('.node[data-role="leader"]').count();
    const animation = `getComputedStyle(document.querySelector(".arrow-label")).animationName`;
    await stepUntil(page, /becomes the leader/);
    expect([await leaders(), await page.evaluate(animation)]).toEqual([1, "none"]);

    await page.emulateMedia({ reducedMotion: "no-preference" });
    await page.evaluate("new Promise(requestAnimationFrame)");
    await page.clock.install();
    await page.clock.pauseAt(Date.now() + 3_600_000);
    await positionAfter(page, "ArrowLeft", "ArrowRight");
    expect([await leaders(), await page.evaluate(animation)]).toEqual([0, "travel"]);
    await page.clock.runFor(1_000);
    expect(await leaders()).toBe(1);
  });

  it("is served by --ui, and keeps the step in the address", async () => {
    const args = "simulate --seed 7 --crash 1 --ui --no-open --port 0".split(" ");
    const running = createFixture().start(args);
    const [url] = await running.waitForLine(/^http:\/\/127\.0\.0\.1:[^\s#]+/);
    const page = await browser.open(`${url}#token=abc&step=7`);
    // The address also counts the steps that are folded away.
    await page.getByRole("button", { name: "Pre-votes" }).click();
    expect(await positionOf(page)).toBe(7);
    await page.keyboard.press("ArrowRight");
    await page.waitForURL(/#run=.*&step=8$/);
    await page.goto(`${url}#step=999999`);
    await page.locator('[aria-label="Next step"][aria-disabled="true"]').waitFor();
  });

  it("lists the keys in the help, where letters can be turned off", async () => {
    const page = await openSimulation("--scenario election", { colorScheme: "dark" });
    expect(await themeOf(page)).toBe("dark");
    await page.keyboard.press("d");
    expect(await themeOf(page)).toBe("light");

    expect(await positionAfter(page, "?", "ArrowRight")).toBe(0);
    const help = page.getByRole("dialog", { name: "Help" });
    expect(await help.textContent()).toMatch(
      /Click a node.*Full screen.*PageDown\s*Next step.*Pre-vote/,
    );
    expect(await findAccessibilityViolations(page)).toEqual([]);
    await help.getByRole("checkbox").uncheck();
    await page.keyboard.press("Escape");
    await help.waitFor({ state: "detached" });

    await page.reload();
    await new PlaygroundDriver(page).waitUntilReady();
    expect(await positionAfter(page, "n", "d", "ArrowRight")).toBe(1);
    expect(await themeOf(page)).toBe("light");
  });

  it("meets WCAG 2.2 AA in both themes, and never scrolls sideways", async () => {
    // The last step of Figure 7 has most of the colors of terms, and overwritten entries.
    const page = await openSimulation("--scenario figure-7");
    for (const [viewport, key] of [
      [VIEWPORTS.projector, "Home"],
      [VIEWPORTS.phone, "End"],
    ] as const) {
      await page.setViewportSize(viewport);
      await page.keyboard.press(key);
      // Until the page is scrolled, the controls of a phone cover a part of the logs.
      await page.evaluate("scrollTo(0, document.documentElement.scrollHeight)");
      for (const theme of ["dark", "light"]) {
        await page.keyboard.press("d");
        expect(await themeOf(page)).toBe(theme);
        expect(await findAccessibilityViolations(page)).toEqual([]);
      }
      expect((await measureOverflow(page)).right).toBe(0);
    }
    await page.setViewportSize(VIEWPORTS.narrowPhone);
    expect((await measureOverflow(page)).right).toBe(0);
  });

  it("opens every scenario on a phone with its nodes, and a challenge with its goal", async () => {
    const page = await openSimulation("--scenario one-server", { viewport: VIEWPORTS.phone });
    const hidden = (selector: string) =>
      page.evaluate<number>(`
      [...document.querySelectorAll("${selector}")].filter((box) =>
        box.getBoundingClientRect().bottom + scrollY >
          innerHeight - document.querySelector(".controls").offsetHeight).length`);
    for (const name of SCENARIO_NAMES) {
      await page.setViewportSize(VIEWPORTS.phone);
      await new PlaygroundDriver(page).openLesson(name);
      expect(await hidden(".node, .challenge, .sentence"), name).toBe(0);
      await page.setViewportSize(VIEWPORTS.narrowPhone);
      expect(await hidden(".node"), name).toBe(0);
    }
  });

  it("shows a new note above the controls on a phone", async () => {
    const page = await openSimulation("--scenario election");
    await page.setViewportSize(VIEWPORTS.phone);
    await page.keyboard.press("End");
    const note = (await page.locator(".context").boundingBox())!;
    const controls = (await page.locator(".controls").boundingBox())!;
    const logs = (await page.locator(".logs").boundingBox())!;
    expect(note.y + note.height).toBeLessThan(Math.min(logs.y, controls.y));
    expect((await measureOverflow(page)).right).toBe(0);
  });

  it.each([1, 9])("fits a cluster of %i on a projector", async (count) => {
    const page = await openSimulation(`--seed 1 --nodes ${count} --entries 3`);
    await page.keyboard.press("End");
    expect(await page.locator(".node").count()).toBe(count);
    expect(await page.locator('.node[data-role="leader"]').count()).toBe(1);
    expect(await page.locator("tbody tr").count()).toBe(count);
    expect(await measureOverflow(page)).toEqual(NO_OVERFLOW);
  });

  it("shows markup and control characters as text", async () => {
    const texts = ["</script><img src=x onerror=alert(1)>", "a\u202eb\u001b[31m\n"];
    const page = await openRecording({
      title: texts.join(""),
      events: [
        startEvent(1, { lastIndex: 2 }),
        ...texts.map((text): TraceEvent => ({ type: "request", timeMs: 1, text })),
      ],
      labels: texts.map((text, at) => ({ index: at + 1, term: 1, kind: "entry", text })),
    });
    await page.keyboard.press("End");
    expect((await columnOf(page, 1))[0]).toBe(`${texts[0]} term 1 on disk`);
    expect((await columnOf(page, 2))[0]).toMatch(/^a\\.*202e.*b\\.*\[31m\\n term 1/i);
    const shown = `${await page.title()}${await page.locator("#app").textContent()}`;
    expect(shown).not.toMatch(/[\p{Cc}\p{Cf}]/u);
    expect(await page.locator("img").count()).toBe(0);
    expect(await measureOverflow(page)).toEqual(NO_OVERFLOW);
  });

  it("shows the end of long logs, and says where the other logs end", async () => {
    const lastIndex = 1_234_567;
    const termRuns = [{ firstIndex: lastIndex - 1, term: 1 }];
    const states: Partial<NodeState>[] = [{ lastIndex, termRuns }, { lastIndex: 1_000 }, {}];
    const page = await openRecording({
      events: states.map((state, at) => startEvent(at + 1, state)),
    });
    await page.keyboard.press("End");
    expect(await page.locator("thead th").last().textContent()).toBe("1,234,567");
    const rows = await page.locator("tbody tr").allTextContents();
    expect(rows[0]).toMatch(/older(… term 1 on disk){2}$/);
    expect(rows[1]).toContain("The log ends at index 1,000.");
    expect(rows[2]).toContain("The log is empty.");
  });

  it("fits the 16-digit indexes of a restored cluster into their columns", async () => {
    const page = await openRecording({ events: [startEvent(1, { lastIndex: 1e15 + 4_711 })] });
    await page.keyboard.press("End");
    const header = page.locator("thead th").last();
    expect(await header.textContent()).toMatch(/004,711$/);
    expect(await header.evaluate((cell) => cell.scrollWidth - cell.clientWidth)).toBe(0);
    expect(await header.getAttribute("title")).toBe("1,000,000,000,004,711");
  });

  it("needs a bounded number of elements for thousands of steps and terms", async () => {
    const events = nodeIds(2_000).flatMap((term): TraceEvent[] => [
      startEvent(1, { role: "leader", term }, 2 * term),
      { type: "down", node: 1, cause: "crashed", timeMs: 2 * term + 1 },
    ]);
    const page = await openRecording({ events });
    expect(await positionAfter(page, "End")).toBeGreaterThanOrEqual(4_000);
    expect(await page.locator("#app *").count()).toBeLessThan(1_500);
    expect(await measureOverflow(page)).toEqual(NO_OVERFLOW);
  });

  it("says that there is nothing to replay if the recording is empty", async () => {
    const page = await openRecording({});
    expect(await page.getByRole("main").textContent()).toContain("nothing to replay");
  });
});
