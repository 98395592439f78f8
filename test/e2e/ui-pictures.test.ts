/** Tests in Chromium that cells show their content, and that different things look different. */

import type { Page } from "playwright-core";
import { describe, expect, it } from "vitest";
import {
  BrowserFixture,
  lacksBrowser,
  measureOverflow,
  VIEWPORTS,
  writeSimulation,
} from "../support/browser/browser-fixture.ts";
import { servePage, waitForRegion, waitForVerdict } from "../support/browser/live-page.ts";
import { stepUntil, visitSteps } from "../support/browser/page-contents.ts";
import { createFixture, startCluster } from "../support/e2e/cluster-fixture.ts";

/** The smallest angle between the hue of a term and that of an overwritten entry, in OKLCH. */
const MIN_HUE_DEGREES = 60;

/** The smallest distance between the side of an entry and its text or check mark, in pixels. */
const MIN_PADDING = 4;

/** The distinct font sizes in the cells. Rounding the columns' widths alters them slightly. */
const FONT_SIZES = `[...new Set([...document.querySelectorAll(".cell > .entry *")]
  .filter((part) => part.textContent !== "")
  .map((part) => parseFloat(getComputedStyle(part).fontSize)))]
  .filter((size, at, all) => all.findIndex((other) => Math.abs(other - size) < 0.1) === at)`;

/** The entries in which a visible line of text or a check mark is cut off or near the edge. */
const CRAMPED_ENTRIES = `
[...document.querySelectorAll(".cell > .entry:only-child")].filter((entry) => {
  const box = entry.getBoundingClientRect();
  return [...entry.querySelectorAll(".entry-text, .entry-term, .icon")].some((part) => {
    const { left, right, top, bottom, width } = part.getBoundingClientRect();
    const gaps = [left - box.left, box.right - right, top - box.top, box.bottom - bottom];
    return width > 0 && (Math.min(...gaps) < ${MIN_PADDING} || part.scrollWidth > part.clientWidth);
  });
}).map((entry) => entry.textContent)`;

/** The distinct places of the check marks within their entries. */
const CHECK_MARK_PLACES = `[...new Set([...document.querySelectorAll(".cell .icon")].map((icon) => {
  const [mark, box] = [icon, icon.closest(".entry")].map((each) => each.getBoundingClientRect());
  return [box.right - mark.right, box.bottom - mark.bottom].map(Math.round).join();
}))]`;

/** The cards, and the parts of cards, that hide some of their content. */
const CUT_OFF_CARDS = `[...document.querySelectorAll(".live .panel, .live-panel-body, .live-panel bdi")]
  .filter((box) => box.scrollHeight > box.clientHeight || box.scrollWidth > box.clientWidth)
  .map((box) => box.textContent)`;

/** Returns a computed property of the first element that matches `selector`. */
function styleOf(page: Page, selector: string, property: string): Promise<string> {
  return page.evaluate(`getComputedStyle(document.querySelector('${selector}')).${property}`);
}

/** Returns the hue of an entry in the color of every term, and what remains without any color. */
function looksOf(page: Page, status: string): Promise<{ hue: number; shape: string }[]> {
  const color = status === "overwritten" ? "var(--danger)" : "var(--term)";
  return page.evaluate(`Array.from({ length: 8 }, (_, termColor) => {
    const entry = document.querySelector(".cell > .entry:only-child");
    Object.assign(entry.dataset, { status: "${status}", termColor });
    entry.style.outlineColor = "oklch(from ${color} l c h)";
    const { outlineColor, backgroundImage, borderStyle } = getComputedStyle(entry);
    const fill = backgroundImage === "none" ? "plain" : "hatched";
    return { hue: parseFloat(outlineColor.split(" ")[2]), shape: fill + ", border " + borderStyle };
  })`);
}

describe.skipIf(lacksBrowser("the pictures"))("the pictures of a cluster", () => {
  const browser = new BrowserFixture();

  async function openElection(): Promise<Page> {
    const page = await browser.open(await writeSimulation("--scenario", "election"));
    await page.locator(".cell > .entry").first().waitFor();
    return page;
  }

  it("draw a pre-vote and its tally dashed, and a vote and its tally solid", async () => {
    const page = await openElection();
    await page.getByRole("button", { name: "Pre-votes" }).click();
    const reply = '.arrow-label[data-phase="sent"]';
    const tally = '[data-role$="candidate"] .node-badge';
    const describeLabel = async (label: string) => {
      const isSolid = (await styleOf(page, `${label} rect`, "strokeDasharray")) === "none";
      return `${await page.locator(`${label} text`).textContent()}, ${isSolid ? "solid" : "dashed"}`;
    };
    await stepUntil(page, /^Node \d would vote for/);
    expect(await describeLabel(reply)).toBe("would vote, dashed");
    expect(await describeLabel(tally)).toBe("1 of 2 pre-votes, dashed");
    await stepUntil(page, /^Node \d votes for node/);
    expect(await describeLabel(tally)).toBe("1 of 2 votes, solid");
    await stepUntil(page, /becomes the leader/);
    expect(await describeLabel('.arrow-label[data-phase="received"]')).toBe("yes, solid");
  });

  it("give no term the hue or the shape of an overwritten entry, in either theme", async () => {
    const page = await openElection();
    for (const colorScheme of ["light", "dark"] as const) {
      await page.emulateMedia({ colorScheme });
      await page.locator(`html[data-theme="${colorScheme}"]`).waitFor();
      const overwritten = (await looksOf(page, "overwritten"))[0]!;
      for (const status of ["in memory", "on disk", "committed"]) {
        for (const { hue, shape } of await looksOf(page, status)) {
          const degrees = Math.abs(hue - overwritten.hue);
          expect(Math.min(degrees, 360 - degrees)).toBeGreaterThan(MIN_HUE_DEGREES);
          expect(shape).toMatch(/^plain, border (solid|dashed)$/);
        }
      }
      expect(overwritten.shape).toBe("hatched, border none");
    }
  });

  it("show the whole text of entries, and the term of each", async () => {
    const fixture = await startCluster(1);
    const texts = ["command", "pay ana 10", "put config/db = 10.0.0.7"];
    await (await fixture.client()).send([...Array<string>(8).fill("ant"), ...texts]);
    const page = await browser.open((await servePage(fixture)).url);
    await page.locator(".entry-text", { hasText: "10.0.0.7" }).waitFor();
    const shown = await page.evaluate<string[]>(`
      [...document.querySelectorAll(".entry-text, .entry-term")]
        .filter((box) => box.scrollHeight <= box.clientHeight + 2)
        .filter((box) => box.scrollWidth <= box.clientWidth)
        .map((box) => box.textContent)`);
    expect(shown.slice(-2 * texts.length)).toEqual(texts.flatMap((text) => [text, "term 1"]));
  });

  it("keep the cells and cards of the demo legible on a laptop, after a failover", async () => {
    const fixture = createFixture();
    const demo = fixture.start(["up", "--local", "3", "--ui", "--election-timeout", "1s"]);
    const [url] = await demo.waitForLine(/http:\S+#token=\w+/);
    const page = await browser.open(url, { viewport: VIEWPORTS.laptop });
    const expectLegible = async () => {
      expect.soft(await page.evaluate(FONT_SIZES)).toHaveLength(1);
      expect.soft(await page.evaluate(CRAMPED_ENTRIES)).toEqual([]);
      expect.soft(await page.evaluate(CHECK_MARK_PLACES)).toHaveLength(1);
      expect.soft(await page.evaluate(CUT_OFF_CARDS)).toEqual([]);
      expect.soft(await measureOverflow(page)).toEqual({ right: 0, down: 0 });
      // A lease ID has up to 19 decimal or 16 hexadecimal digits.
      const texts = await page.locator(".entry-text").allTextContents();
      expect.soft(texts.filter((text) => /[\da-f]{6}/.test(text))).toEqual([]);
    };
    await waitForVerdict(page, "Healthy");
    await fixture.mustRun(["send", "hello"]);
    await fixture.mustRun(["kv", "put", "owner", "ana", "--ttl", "5m"]);
    await waitForRegion(page, "Logs", /hello.*put owner/);
    await waitForRegion(page, "Node processes", /1 key.*store serving/);
    await expectLegible();

    await fixture.mustRun(["lock", "job", "--", "true"]);
    await waitForRegion(page, "Logs", /locks\/job.*revoke lease/);
    await expectLegible();
    const revocation = page.locator("td", { hasText: "revoke lease" }).getByRole("button").first();
    expect(await revocation.getAttribute("title")).toMatch(/^revoke lease \d+$/);

    await fixture.mustRun(["stop", "leader", "--kill"]);
    await waitForRegion(page, "Problems and remedies", "is not running");
    await waitForRegion(page, "Logs", /revoke lease.*no-op/);
    await expectLegible();
  });

  it.each(["three-servers", "figure-8"])(
    "give the cells of %s one font size and some padding at every step",
    async (name) => {
      const url = await writeSimulation("--scenario", name);
      const page = await browser.open(url, { viewport: VIEWPORTS.laptop });
      await page.locator(".cell").first().waitFor();
      const cells = `[${FONT_SIZES}, ${CRAMPED_ENTRIES}]`;
      const steps = await visitSteps<[number[], string[]]>(page, "ArrowRight", cells);
      expect.soft(Math.max(...steps.map(([sizes]) => sizes.length))).toBe(1);
      expect.soft(steps.flatMap(([, cramped]) => cramped)).toEqual([]);
    },
  );
});
