/** Tests how the page responds to the size of the screen, and to the real zoom of Chromium. */

import { chromium, type Page } from "playwright-core";
import { describe, expect, it, onTestFinished } from "vitest";
import {
  BrowserFixture,
  lacksBrowser,
  measureOverflow,
  writeSimulation,
} from "../support/browser/browser-fixture.ts";
import { servePage } from "../support/browser/live-page.ts";
import { startCluster } from "../support/e2e/cluster-fixture.ts";
import { findCommand } from "../support/programs.ts";

/** The limit of a wait for the page's layout. It only ends a test that hangs. */
const POLLING = { timeout: 20_000 };

async function serveLongLog(): Promise<string> {
  const fixture = await startCluster(1);
  await (await fixture.client()).send(Array.from({ length: 30 }, (_, at) => `entry ${at}`));
  return (await servePage(fixture)).url;
}

/** Returns the size of ordinary text in pixels of the screen. */
function measureFont(page: Page): Promise<number> {
  return page.evaluate("parseFloat(getComputedStyle(document.body).fontSize) * devicePixelRatio");
}

describe.skipIf(lacksBrowser("the size of the page"))("the size of the page", () => {
  const browser = new BrowserFixture();

  it("fills a projector, and has room for more entries on a larger screen", async () => {
    const page = await browser.open(await serveLongLog());
    for (const [width, height, font, entries] of [
      [1024, 768, 13.6, 7],
      [1280, 720, 16, 7],
      [1920, 1080, 24, 7],
      [2560, 1440, 24, 10],
    ] as const) {
      await page.setViewportSize({ width, height });
      await expect.poll(() => measureFont(page), POLLING).toBeCloseTo(font);
      await expect.poll(() => page.locator(".cell").count(), POLLING).toBe(entries);
      expect(await measureOverflow(page)).toEqual({ right: 0, down: 0 });
    }
  });

  it.each([
    ["the live view", serveLongLog],
    ["the playground", () => writeSimulation("--scenario", "figure-8")],
  ])("follows the zoom in %s, also after a reload", async (_, serve) => {
    // Only an ordinary profile has the page with the settings. "" makes it a temporary one.
    const context = await chromium.launchPersistentContext("", {
      executablePath: findCommand("chromium")!,
      viewport: null,
      args: ["--window-size=1920,1080"],
    });
    onTestFinished(() => context.close());
    const settings = await context.newPage();
    await settings.goto("chrome://settings");
    const page = await context.newPage();
    await page.goto(await serve());
    await page.locator(".logs").waitFor();
    const normal = await measureFont(page);
    const measureZoom = async () => (await measureFont(page)) / normal;
    for (const zoom of [0.75, 1.1, 1.25, 2, 4, 1.5]) {
      await settings.evaluate(`chrome.settingsPrivate.setDefaultZoom(${zoom})`);
      await expect.poll(measureZoom, POLLING).toBeCloseTo(zoom, 1);
      await expect.poll(() => measureOverflow(page), POLLING).toMatchObject({ right: 0 });
    }
    await page.reload();
    await page.locator(".logs").waitFor();
    expect(await measureZoom()).toBeCloseTo(1.5, 1);
  });
});
