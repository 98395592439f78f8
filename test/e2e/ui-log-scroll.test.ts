/** Tests in a real browser that the wheel, the keys and the buttons reach earlier entries. */

import type { Page } from "playwright-core";
import { describe, expect, it } from "vitest";
import {
  BrowserFixture,
  expectPresentable,
  lacksBrowser,
  writeSimulation,
} from "../support/browser/browser-fixture.ts";
import { region, servePage } from "../support/browser/live-page.ts";
import { PlaygroundDriver } from "../support/browser/playground-page.ts";
import { startCluster } from "../support/e2e/cluster-fixture.ts";

const FAR_PIXELS = 5_000;

const entry = (page: Page, text: string) =>
  region(page, "Logs").getByText(text, { exact: true }).first();
const indexesOf = (page: Page) => page.locator(".logs thead th[title]").allTextContents();
const expectFirstIndex = (page: Page) =>
  expect.poll(async () => (await indexesOf(page))[0], { timeout: 20_000 });

async function turnWheel(page: Page, deltaX: number, deltaY: number): Promise<void> {
  await page.locator(".logs table").hover();
  await page.mouse.wheel(deltaX, deltaY);
}

/** Goes to the first entry and back with each device. The logs must be too long for the window. */
async function expectScrollable(page: Page): Promise<void> {
  const [first] = await indexesOf(page);
  expect(first).not.toBe("1");
  const repeat = async (action: () => Promise<void>) => {
    for (let count = 0; count < 5; count++) await action();
  };
  const click = (name: string) => page.getByRole("button", { name }).click();
  const ways = [
    [() => turnWheel(page, 0, -FAR_PIXELS), () => turnWheel(page, 0, FAR_PIXELS)],
    [() => turnWheel(page, -FAR_PIXELS, 0), () => click("Follow the logs")],
    [() => repeat(() => page.keyboard.press("[")), () => repeat(() => page.keyboard.press("]"))],
    [() => page.keyboard.press("{"), () => page.keyboard.press("}")],
  ] as const;
  for (const [toStart, back] of ways) {
    await toStart();
    await expectFirstIndex(page).toBe("1");
    await back();
    await expectFirstIndex(page).toBe(first);
  }
  await click("Earlier entries");
  await expectFirstIndex(page).not.toBe(first);
  await click("Later entries");
  await expectFirstIndex(page).toBe(first);
}

describe.skipIf(lacksBrowser("scrolling the logs"))("the logs on the page", () => {
  const browser = new BrowserFixture();

  it("scroll in the live view and its replay, and stay while entries arrive", async () => {
    const fixture = await startCluster(1);
    const client = await fixture.client({ timeoutMs: 60_000 });
    for (let number = 1; number <= 20; number++) await client.send(`message ${number}`);
    const page = await browser.open((await servePage(fixture)).url);
    await entry(page, "message 20").waitFor();
    await expectScrollable(page);

    await page.locator(".cell-button").last().focus();
    for (let count = 0; count < 5; count++) await page.keyboard.press("ArrowLeft");
    await entry(page, "message 1").waitFor();
    expect(await page.locator(".logs:focus").count()).toBe(1);
    await expectPresentable(page);
    const { index } = await client.send("message 21");
    await page.keyboard.press("1");
    await region(page, "Inspector").getByText(String(index), { exact: true }).first().waitFor();
    expect((await indexesOf(page))[0]).toBe("1");
    await page.keyboard.press("}");
    await entry(page, "message 21").waitFor();

    await page.keyboard.press("v");
    await page.getByRole("slider").waitFor();
    await page.keyboard.press("End");
    await entry(page, "message 21").waitFor();
    await expectScrollable(page);
  });

  it("scroll in the playground until the next step, and leave the wheel to a long page", async () => {
    const page = await browser.open(await writeSimulation("--seed", "1", "--entries", "30"));
    await new PlaygroundDriver(page).waitUntilReady();
    await page.keyboard.press("End");
    await expectFirstIndex(page).not.toBe("1");
    await expectScrollable(page);
    await page.keyboard.press("{");
    await expectFirstIndex(page).toBe("1");
    await page.keyboard.press("ArrowLeft");
    await expectFirstIndex(page).not.toBe("1");

    await page.setViewportSize({ width: 360, height: 640 });
    await page.locator(".logs").evaluate((logs) => logs.scrollIntoView());
    expect(await page.evaluate("scrollY")).toBeGreaterThan(0);
    await turnWheel(page, 0, -FAR_PIXELS);
    await page.waitForFunction(() => Reflect.get(globalThis, "scrollY") === 0);
    expect(await page.getByRole("button", { name: "Follow the logs" }).count()).toBe(0);
  });
});
