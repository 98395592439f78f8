/** Tests in a real browser that the live view reads the entries that the user scrolls to. */

import type { Page } from "playwright-core";
import { describe, expect, it } from "vitest";
import { MAX_TERM_RUNS } from "../../src/formats/trace/events.ts";
import {
  BrowserFixture,
  findAccessibilityViolations,
  lacksBrowser,
  measureOverflow,
} from "../support/browser/browser-fixture.ts";
import { region, servePage, waitForRegion } from "../support/browser/live-page.ts";
import { type ProcessFixture, startCluster } from "../support/e2e/cluster-fixture.ts";

const ENTRIES_URL = "**/api/entries*";

const entry = (page: Page, text: string | RegExp) =>
  region(page, "Logs").getByText(text, { exact: true }).first();

async function sendNumbered(fixture: ProcessFixture, count: number): Promise<void> {
  const client = await fixture.client({ timeoutMs: 60_000 });
  await client.send(Array.from({ length: count }, (_, offset) => `m${offset + 1}`));
}

describe.skipIf(lacksBrowser("reading earlier entries"))("the logs of the live view", () => {
  const browser = new BrowserFixture();

  async function openPage(fixture: ProcessFixture, newest: string | RegExp): Promise<Page> {
    const { url } = await servePage(fixture);
    const page = await browser.open(url, { expectedErrors: /Failed to load resource/ });
    await entry(page, newest).waitFor();
    return page;
  }

  it("show each earlier entry, and forget those that are far from the screen", async () => {
    const fixture = await startCluster(1);
    await sendNumbered(fixture, 6_000);
    const page = await openPage(fixture, "m6000");
    await page.keyboard.press("{");
    await entry(page, "m1").waitFor();
    await page.keyboard.press("]");
    await entry(page, "m10").waitFor();
    await page.locator('.cell-button[title="m10"]').click();

    await page.keyboard.press("}");
    for (let count = 0; count < 30; count++) await page.keyboard.press("[");
    await entry(page, /^m5[78]\d\d$/).waitFor();
    await entry(page, "…").waitFor({ state: "detached" });
    await waitForRegion(page, "Inspector", "m10");

    // The first entries must be read again. A read that fails is reported and repeated.
    await page.route(ENTRIES_URL, (route) => route.abort());
    await page.keyboard.press("{");
    await page.locator(".notice p", { hasText: "could not be read" }).waitFor();
    expect(await entry(page, "m1").count()).toBe(0);
    await page.unroute(ENTRIES_URL);
    await entry(page, "m1").waitFor();
  });

  it("show entries that exceed the size of one read, and start after a trim", async () => {
    const fixture = await startCluster(1);
    const client = await fixture.client({ timeoutMs: 60_000 });
    const { index } = await client.send(["gone", "kept"]);
    for (let number = 1; number <= 6; number++) await client.send(`big${number}`.padEnd(1e6, "."));
    await sendNumbered(fixture, 200);
    await fixture.mustRun(["trim", "--before", String(index + 1), "--yes"]);
    const page = await openPage(fixture, "m200");
    await page.keyboard.press("{");
    await entry(page, "kept").waitFor();
    await entry(page, "…").waitFor({ state: "detached" });
    await page.keyboard.press("]");
    await entry(page, /^big6/).waitFor();
  });

  it("show entries of terms that the nodes no longer list", async () => {
    const fixture = await startCluster(2);
    const client = await fixture.client({ timeoutMs: 60_000 });
    const { term } = await client.send("oldest");
    for (let count = 0; count <= MAX_TERM_RUNS + 1; count++)
      await client.transferLeadership(1 + (count % 2));
    await client.send("newest");
    const page = await openPage(fixture, "newest");
    await page.keyboard.press("{");
    for (const id of fixture.ids)
      await page.locator(`[data-log="${id}"] .entry`, { hasText: `oldest term ${term}` }).waitFor();
  });

  it("reach the first entry with one tap on a phone", async () => {
    const fixture = await startCluster(1);
    await sendNumbered(fixture, 200);
    const page = await openPage(fixture, "m200");
    await page.setViewportSize({ width: 360, height: 640 });
    await page.getByRole("button", { name: "First entries" }).click();
    await entry(page, "m1").waitFor();
    expect((await measureOverflow(page)).right).toBe(0);
    expect(await findAccessibilityViolations(page)).toEqual([]);
  });

  it("are read only with the token, and only in a short range", async () => {
    const { url } = await servePage(await startCluster(1));
    const statusOf = async (range: unknown, token = url.split("=")[1]!) => {
      const headers = { authorization: `Bearer ${token}` };
      const request = { method: "POST", headers, body: JSON.stringify(range) };
      return (await fetch(new URL("/api/entries?generation=0", url), request)).status;
    };
    expect(await statusOf({ from: 1, to: 256 })).toBe(200);
    expect(await statusOf({ from: 1, to: 256 }, "wrong")).toBe(401);
    for (const range of [null, { from: 1, to: 257 }, { from: 0, to: 1 }, { from: 2, to: 1 }])
      expect(await statusOf(range)).toBe(400);
  });
});
