/** Tests in a real browser that nothing looks lost after a restart, a trim or a restore. */

import { join } from "node:path";
import type { Page } from "playwright-core";
import { describe, expect, it } from "vitest";
import {
  BrowserFixture,
  expectPresentable,
  lacksBrowser,
} from "../support/browser/browser-fixture.ts";
import { servePage, waitForRegion } from "../support/browser/live-page.ts";
import { createFixture, startCluster } from "../support/e2e/cluster-fixture.ts";

/** Waits until the cell of node `id` at `index` contains `text`. */
function waitForCell(page: Page, id: number, index: number, text: RegExp): Promise<void> {
  return page.locator(`[data-log="${id}"] [data-index="${index}"]`, { hasText: text }).waitFor();
}

describe.skipIf(lacksBrowser("the web UI after a restart"))("the web UI", () => {
  const browser = new BrowserFixture();

  it("shows the entries of the first demo in the second, until they are trimmed", async () => {
    const fixture = createFixture();
    const startDemo = async () => {
      const demo = fixture.start(["up", "--local", "3", "--ui"]);
      const [url] = await demo.waitForLine(/http:\S+#token=\w+/);
      await demo.waitForLine(/ready:/);
      return { demo, url };
    };
    const first = await startDemo();
    const client = await fixture.client();
    const { index } = await client.send(["hello", "world"]);
    expect(await first.demo.stop("SIGINT")).toBe(130);

    const page = await browser.open((await startDemo()).url);
    for (const id of [1, 2, 3]) await waitForCell(page, id, index, /^hello term \d+ committed$/);
    await page.getByLabel(`Entry ${index} of node 1`, { exact: true }).click();
    await waitForRegion(page, "Inspector", /command\s*hello/);

    await fixture.mustRun(["trim", "--before", String(index + 1), "--yes"]);
    for (const id of [1, 2, 3]) await waitForCell(page, id, index, /^trimmed$/);
    await waitForCell(page, 1, index + 1, /^world term \d+ committed$/);
    await waitForRegion(page, "Inspector", `Entry ${index} of node 1 trimmed`);
    expect(await page.locator(`[data-index="${index}"] .icon`).count()).toBe(0);
    await expectPresentable(page);

    // The election was before the trim.
    await page.keyboard.press("e");
    await page.locator(".replay").waitFor();
    await waitForCell(page, 1, index, /^hello term/);
  });

  it("shows no entries at the indexes that a restore has skipped", async () => {
    const fixture = await startCluster(1);
    const backup = join(fixture.directory, "backup");
    await fixture.mustRun(["send", "hello"]);
    await fixture.mustRun(["backup", backup]);
    await fixture.node(1).stop();
    await fixture.mustRun(["restore", backup, "--id", "2"]);
    await fixture.up(2).ready();

    const page = await browser.open((await servePage(fixture)).url);
    const firstCell = page.locator('[data-log="2"] td').first();
    await firstCell.filter({ hasText: /^no entry$/ }).click();
    await waitForRegion(page, "Inspector", /of node 2 no entry.*a restore or recovery has skipped/);
    expect(await firstCell.locator(".icon").count()).toBe(0);
    await expectPresentable(page);
  });
});
