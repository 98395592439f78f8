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

/** The factor by which a zoom of 150% must at least enlarge the text. */
const MIN_ENLARGEMENT = 1.15;

/** The sizes of the page on common projectors and laptops, in pixels of the screen. */
const WINDOWS = [
  [1280, 720],
  [1366, 650],
  [1536, 730],
  [1920, 1080],
] as const;

async function serveLongLog(): Promise<string> {
  const fixture = await startCluster(1);
  await (await fixture.client()).send(Array.from({ length: 30 }, (_, at) => `entry ${at}`));
  return (await servePage(fixture)).url;
}

/** Returns the size of ordinary text in pixels of the screen. */
function measureFont(page: Page): Promise<number> {
  return page.evaluate("parseFloat(getComputedStyle(document.body).fontSize) * devicePixelRatio");
}

/** Opens `url` in a window that has the browser's real zoom, which Playwright cannot emulate. */
async function openZoomable(url: string) {
  // Only an ordinary profile has the page with the settings. "" makes it a temporary one.
  const context = await chromium.launchPersistentContext("", {
    executablePath: findCommand("chromium")!,
    viewport: null,
  });
  onTestFinished(() => context.close());
  const settings = await context.newPage();
  await settings.goto("chrome://settings");
  const page = await context.newPage();
  await page.goto(url);
  await page.locator(".logs").waitFor();
  const session = await context.newCDPSession(page);
  const { windowId } = await session.send("Browser.getWindowForTarget");
  const setZoom = async (zoom: number) => {
    await settings.evaluate(`chrome.settingsPrivate.setDefaultZoom(${zoom})`);
    await expect.poll(() => page.evaluate("devicePixelRatio"), POLLING).toBeCloseTo(zoom);
  };
  const resetWindow = async (width: number, height: number) => {
    await setZoom(1);
    await session.send("Browser.setContentsSize", { windowId, width, height });
    await expect
      .poll(() => page.evaluate("[innerWidth, innerHeight]"), POLLING)
      .toEqual([width, height]);
  };
  return { page, setZoom, resetWindow };
}

/** Returns the number of CSS pixels by which a button extends below the window. */
async function measureHiddenHeight(page: Page, name: RegExp): Promise<number> {
  const box = (await page.getByRole("button", { name }).first().boundingBox())!;
  return box.y + box.height - (await page.evaluate<number>("innerHeight"));
}

describe.skipIf(lacksBrowser("the size of the page"))("the size of the page", () => {
  const browser = new BrowserFixture();

  it("fills a projector, and has room for more entries on a larger screen", async () => {
    const page = await browser.open(await serveLongLog());
    for (const [width, height, font, entries] of [
      [1024, 768, 13.6, 7],
      [1280, 720, 16, 7],
      [1920, 1080, 20, 9],
      [2560, 1440, 24, 10],
    ] as const) {
      await page.setViewportSize({ width, height });
      await expect.poll(() => measureFont(page), POLLING).toBeCloseTo(font);
      await expect.poll(() => page.locator(".cell").count(), POLLING).toBe(entries);
      expect(await measureOverflow(page)).toEqual({ right: 0, down: 0 });
    }
  });

  it.each([
    ["the live view", serveLongLog, /^Append/],
    ["the playground", () => writeSimulation("--scenario", "figure-8"), /^Play/],
  ])(
    "enlarges the text of %s with the zoom, and keeps the controls in view",
    async (_, serve, button) => {
      const { page, setZoom, resetWindow } = await openZoomable(await serve());
      for (const [width, height] of WINDOWS) {
        await resetWindow(width, height);
        const normal = await measureFont(page);
        for (const zoom of [1.1, 1.25, 1.5]) {
          const polling = { ...POLLING, message: `${width} by ${height} at a zoom of ${zoom}` };
          const previous = await measureFont(page);
          await setZoom(zoom);
          await expect.poll(() => measureFont(page), polling).toBeGreaterThan(1.01 * previous);
          await expect.poll(() => measureHiddenHeight(page, button), polling).toBeLessThan(1);
          await expect.poll(() => measureOverflow(page), polling).toMatchObject({ right: 0 });
        }
        const enlarged = await measureFont(page);
        expect(enlarged / normal).toBeGreaterThan(MIN_ENLARGEMENT);
        await page.reload();
        await page.locator(".logs").waitFor();
        expect(await measureFont(page)).toBeCloseTo(enlarged);
      }

      // A user with low vision can double the text without scrolling sideways (WCAG 1.4.4, 1.4.10).
      await resetWindow(1920, 1080);
      const normal = await measureFont(page);
      await setZoom(0.75);
      expect(await measureFont(page)).toBeLessThan(normal);
      for (const zoom of [2, 4]) {
        await setZoom(zoom);
        await expect.poll(() => measureOverflow(page), POLLING).toMatchObject({ right: 0 });
      }
      expect(await measureFont(page)).toBeGreaterThan(2 * normal);
    },
  );
});
