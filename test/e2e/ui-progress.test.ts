/** Tests in Chromium that the playground remembers the finished lessons. */

import { existsSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Page } from "playwright-core";
import { describe, expect, it } from "vitest";
import { LESSONS, type ScenarioName } from "../../src/teaching/playground/lessons.ts";
import {
  BrowserFixture,
  lacksBrowser,
  writeSimulation,
} from "../support/browser/browser-fixture.ts";
import { visitSteps } from "../support/browser/page-contents.ts";
import { PlaygroundDriver } from "../support/browser/playground-page.ts";
import { createFixture } from "../support/e2e/cluster-fixture.ts";
import type { ProcessFixture } from "../support/e2e/process-fixture.ts";

const TITLES = [LESSONS["one-server"].title, LESSONS["three-servers"].title];

async function serve(fixture: ProcessFixture, ...flags: string[]) {
  const server = fixture.start(["simulate", "--ui", "--no-open", ...flags]);
  const [url] = await server.waitForLine(/^http:\/\/127\.0\.0\.1:\S+$/);
  return { server, url };
}

function folderOf(fixture: ProcessFixture): string {
  return join(fixture.directory, "state", "raft", ".finished-lessons");
}

async function finish(page: Page, name: ScenarioName): Promise<void> {
  const user = new PlaygroundDriver(page);
  await user.waitUntilReady();
  await user.openLesson(name);
  await visitSteps(page, "ArrowRight", "null");
}

async function expectFinished(page: Page, titles: readonly string[]): Promise<void> {
  const user = new PlaygroundDriver(page);
  await user.waitUntilReady();
  await user.press("Lessons");
  const finished = page.getByRole("button", { name: "(finished)" }).locator("b");
  await expect.poll(() => finished.allTextContents(), { timeout: 10_000 }).toEqual(titles);
  await page.keyboard.press("Escape");
}

describe.skipIf(lacksBrowser("the finished lessons"))("the finished lessons", () => {
  const browser = new BrowserFixture();

  it("survive a restart of --ui, also if two servers ran at the same time", async () => {
    const fixture = createFixture();
    const servers = [await serve(fixture), await serve(fixture)];
    const pages = await Promise.all(servers.map(({ url }) => browser.open(url)));
    for (const [at, name] of (["one-server", "three-servers"] as const).entries()) {
      const stored = pages[at]!.waitForResponse(/api\/lessons/, { timeout: 30_000 });
      await Promise.all([stored, finish(pages[at]!, name)]);
      await servers[at]!.server.stop("SIGINT");
    }
    await expectFinished(await browser.open((await serve(fixture)).url), TITLES);
  });

  it("reach the next server if the user has finished them after Ctrl-C", async () => {
    const fixture = createFixture();
    const first = await serve(fixture);
    const page = await browser.open(first.url, { expectedErrors: /Failed to load resource/ });
    await new PlaygroundDriver(page).waitUntilReady();
    await first.server.stop("SIGINT");
    await finish(page, "one-server");
    const { url } = await serve(fixture);
    const nextTab = await page.context().newPage();
    await nextTab.goto(url);
    await expectFinished(nextTab, TITLES.slice(0, 1));
    await expect.poll(() => page.context().cookies(), { timeout: 10_000 }).toEqual([]);
    await expectFinished(await browser.open(url), TITLES.slice(0, 1));
  });

  it.each(["file", "server"])("of two tabs add up, if the page is from a %s", async (source) => {
    const url = source === "file" ? await writeSimulation() : (await serve(createFixture())).url;
    const first = await browser.open(url);
    const second = await first.context().newPage();
    await second.goto(url);
    await expectFinished(second, []);
    await finish(first, "one-server");
    await finish(second, "three-servers");
    for (const page of [first, second]) await expectFinished(page, TITLES);
    await first.reload();
    await expectFinished(first, TITLES);
  });

  it("include a lesson whose steps were seen before and after a reload", async () => {
    const page = await browser.open(await writeSimulation());
    await expectFinished(page, []);
    for (let step = 0; step < 3; step++) await page.keyboard.press("ArrowRight");
    await page.waitForURL(/&step=3$/);
    await page.reload();
    await expectFinished(page, []);
    await visitSteps(page, "ArrowRight", "null");
    await expectFinished(page, TITLES.slice(0, 1));
  });

  it("include a challenge only if no action of its solution is from a link", async () => {
    const { title } = LESSONS["outdated-leader"];
    const solve = async (user: PlaygroundDriver) => {
      await user.actOnNode(1, "Crash");
      await user.actOnNode(2, "Reconnect");
    };
    const expectAtEnd = async (user: PlaygroundDriver, titles: readonly string[]) => {
      await user.waitUntilReady();
      await user.page.keyboard.press("End");
      expect(await user.verdict()).toBe("solved");
      await expectFinished(user.page, titles);
    };
    const url = await writeSimulation("--scenario", "outdated-leader");
    const author = new PlaygroundDriver(await browser.open(url));
    await solve(author);
    const link = author.page.url().replace(/step=\d+/, "step=999");
    await author.page.reload();
    await expectAtEnd(author, [title]);

    const reader = new PlaygroundDriver(await browser.open(link));
    await expectAtEnd(reader, []);
    for (let flips = 0; flips < 2; flips++) await reader.flip("up-to-date-log");
    await expectAtEnd(reader, []);
    await reader.page.keyboard.press("ArrowLeft");
    await reader.actOnNode(3, "Read");
    await reader.page.reload();
    await expectAtEnd(reader, []);
    await reader.press("Start over");
    await solve(reader);
    await expectAtEnd(reader, [title]);
  });

  it("stay in the browser behind a proxy, through which a class can share a server", async () => {
    const fixture = createFixture();
    const { url } = await serve(fixture, "--proxy-origin", "https://lab.example");
    const page = await browser.open(url);
    await finish(page, "one-server");
    await page.reload();
    await expectFinished(page, TITLES.slice(0, 1));
    await expectFinished(await browser.open(url), []);
  });

  it("stay in the browser, with a warning, if the server cannot store them", async () => {
    const fixture = createFixture();
    writeFileSync(join(fixture.directory, "state", "raft"), "");
    const { server, url } = await serve(fixture);
    const page = await browser.open(url);
    await finish(page, "one-server");
    await server.waitForLine(/warning: cannot remember the finished lesson/);
    await page.reload();
    await expectFinished(page, TITLES.slice(0, 1));
  });

  it("are stored only with the token, from the page's origin, and by a lesson's name", async () => {
    const fixture = createFixture();
    const url = new URL((await serve(fixture)).url);
    const authorization = `Bearer ${url.searchParams.get("token")}`;
    const put = async (name: string, headers: Record<string, string>) =>
      (await fetch(new URL(`api/lessons/${name}`, url), { method: "PUT", headers })).status;
    expect(await put("election", {})).toBe(401);
    expect(await put("election", { authorization, origin: "https://other.example" })).toBe(403);
    expect(await put("..%2Felection", { authorization })).toBe(404);
    expect(existsSync(folderOf(fixture))).toBe(false);
    expect(await put("election", { authorization })).toBe(204);
    expect(readdirSync(folderOf(fixture))).toEqual(["election"]);
  });
});
