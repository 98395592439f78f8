/** Tests in Chromium that the playground says where the user is, and offers the way back. */

import type { Page } from "playwright-core";
import { describe, expect, it } from "vitest";
import type { ScenarioName } from "../../src/teaching/playground/lessons.ts";
import {
  BrowserFixture,
  expectPresentable,
  lacksBrowser,
  type PageOptions,
  writeSimulation,
} from "../support/browser/browser-fixture.ts";
import { positionOf, sentenceOf } from "../support/browser/page-contents.ts";
import { PlaygroundDriver } from "../support/browser/playground-page.ts";
import { createFixture } from "../support/e2e/cluster-fixture.ts";

/** Returns the state of each link, in the order 1-2, 1-3, 2-3 and so on. */
function linksOf(page: Page): Promise<string[]> {
  return page
    .getByLabel(/^Link between/)
    .evaluateAll((links) => links.map((link) => link.getAttribute("aria-label").split(": ")[1]));
}

describe.skipIf(lacksBrowser("orientation in the playground"))("the playground", () => {
  const browser = new BrowserFixture();

  async function open(name: ScenarioName, options?: PageOptions) {
    const page = await browser.open(await writeSimulation("--scenario", name), options);
    const user = new PlaygroundDriver(page);
    await user.waitUntilReady();
    return { page, user };
  }

  it("says that an action has ended a lesson early, and offers Undo", async () => {
    const { page, user } = await open("election");
    const banner = page.getByRole("button", { name: /^Lesson ended early/ });
    await page.keyboard.press("End");
    await user.actOnNode(2, "Pause");
    expect(await banner.count(), "after the last step").toBe(0);
    await user.press("Undo");

    for (let steps = 0; steps < 5; steps++) await page.keyboard.press("ArrowLeft");
    const position = await positionOf(page);
    await user.press("Pause");
    expect(await banner.count()).toBe(1);
    await expectPresentable(page);
    await page.reload();
    await user.press(/^Lesson ended early.*Undo$/);
    await banner.waitFor({ state: "detached" });
    expect(await positionOf(page)).toBe(position);
  });

  it("says how to open a link that was saved before a restart", async () => {
    const fixture = createFixture();
    const serve = async (...flags: string[]) => {
      const server = fixture.start(["simulate", "--ui", "--no-open", ...flags]);
      const [url] = await server.waitForLine(/^http:\/\/127\.0\.0\.1:\S+$/);
      return { server, url };
    };
    const first = await serve("--scenario", "sandbox-3");
    const page = await browser.open(first.url, { expectedErrors: /401|404/ });
    const user = new PlaygroundDriver(page);
    await user.actOnNode(2, "Crash");
    const [link, sentence] = [page.url(), await sentenceOf(page)];
    await first.server.stop("SIGINT");

    const { url } = await serve("--port", new URL(link).port);
    expect((await page.reload())!.status()).toBe(401);
    expect(await page.locator("body").textContent()).toMatch(/choose Share.*paste the link/);
    await page.goto(url);
    await user.waitUntilReady();
    await user.press("Share");
    await page.getByLabel("Open a link or a command").fill(link);
    await user.press("Open");
    expect(await sentenceOf(page)).toBe(sentence);
  });

  it("offers both Cut off and Reconnect for a partly connected node", async () => {
    const { page, user } = await open("sandbox-3");
    const offered = () => page.getByRole("button", { name: /^(Cut off|Reconnect)$/ });
    await user.actOnNode(2, "Cut off");
    expect(await offered().allTextContents()).toEqual(["Reconnect"]);
    await user.actOnNode(1, "Cut off");
    await user.press("Reconnect");
    await user.press(/^Node 2:/);
    expect(await linksOf(page)).toEqual(["connected", "connected", "cut"]);
    expect(await offered().allTextContents()).toEqual(["Cut off", "Reconnect"]);
    await expectPresentable(page);

    await user.press("Reconnect");
    expect(await linksOf(page)).toEqual(["connected", "connected", "connected"]);
    expect(await offered().allTextContents()).toEqual(["Cut off"]);
  });

  it("selects a link on a phone if the finger misses it by 11 pixels", async () => {
    const { page } = await open("sandbox-3", {
      viewport: { width: 360, height: 640 },
    });
    await page.keyboard.press("Home");
    // This link is horizontal.
    const link = page.getByLabel("Link between nodes 2 and 3:");
    const { x, y, width, height } = (await link.boundingBox())!;
    await page.mouse.click(x + width / 2, y + height / 2 + 11);
    expect(await link.getAttribute("aria-current")).toBe("true");
  });

  it.each(["sandbox-3", "three-servers"] as const)(
    "sends another text for each quick press of S in %s",
    async (name) => {
      const { page, user } = await open(name);
      await page.keyboard.press("End");
      await user.press(/^Node 1:/);
      // Without a pause for the event loop, no reply from the worker can arrive between the keys.
      await page.evaluate(`(async () => {
      for (const key of "sss") {
        document.dispatchEvent(new KeyboardEvent("keydown", { key }));
        await Promise.resolve();
      }
    })()`);
      await user.waitUntilReady();
      await user.press("Send");
      const texts = [...page.url().matchAll(/send\.1\.([^/&]+)/g)].map(([, text]) => text);
      expect(new Set(texts).size, texts.join()).toBe(4);
    },
  );
});
