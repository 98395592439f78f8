/** Tests in Chromium that cells show their content, and that different things look different. */

import type { Page } from "playwright-core";
import { describe, expect, it } from "vitest";
import {
  BrowserFixture,
  lacksBrowser,
  writeSimulation,
} from "../support/browser/browser-fixture.ts";
import { servePage } from "../support/browser/live-page.ts";
import { stepUntil } from "../support/browser/page-contents.ts";
import { startCluster } from "../support/e2e/cluster-fixture.ts";

/** The smallest angle between the hue of a term and that of an overwritten entry, in OKLCH. */
const MIN_HUE_DEGREES = 60;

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
});
