/** Tests in a real browser how the live page treats locks, registrations and the user's text. */

import type { Page } from "playwright-core";
import { describe, expect, it } from "vitest";
import type { LiveUpdate } from "../../src/web/portable/api.ts";
import {
  BrowserFixture,
  expectPresentable,
  lacksBrowser,
} from "../support/browser/browser-fixture.ts";
import { region, servePage, waitForRegion, waitForVerdict } from "../support/browser/live-page.ts";
import { startCluster } from "../support/e2e/cluster-fixture.ts";

const button = (page: Page, name: string, disabled = false) =>
  page.getByRole("button", { name, exact: true, disabled });
const row = (page: Page, text: string) =>
  region(page, "Keys").locator(".keys-row", { hasText: text });
const waitForKey = (page: Page, text: string | RegExp) => waitForRegion(page, "Selected key", text);

describe.skipIf(lacksBrowser("the live page"))("the live page", () => {
  const browser = new BrowserFixture();

  async function openPage(view: "Live" | "Keys") {
    const fixture = await startCluster(1);
    const client = await fixture.client({ timeoutMs: 60_000 });
    const { url } = await servePage(fixture);
    const page = await browser.open(url, { expectedErrors: /Failed to load resource/ });
    await waitForVerdict(page, "Healthy");
    await button(page, view).click();
    return { fixture, client, kv: client.kv, page };
  }

  it("tells a lock's holder from its waiters, and restores neither", async () => {
    const { kv, page } = await openPage("Keys");
    const { id: lease } = await kv.grantLease(600_000);
    // The oldest key holds the lock, although it is not the first in the list.
    await kv.put("locks/nightly/b", "ana@lab", { lease });
    await kv.put("locks/nightly/a", "ben@lab", { lease });
    await row(page, "nightly/a").filter({ hasText: "waiting" }).click();
    await button(page, "Delete").click();
    await page.getByRole("dialog").getByText("removes a waiter").waitFor();
    await button(page, "Cancel").click();
    await button(page, "Live").click();
    await waitForRegion(page, "Locks", /nightly 1 waiting, held by ana@lab/);
    await waitForRegion(page, "Node processes", "store serving");

    await button(page, "Keys").click();
    await row(page, "nightly/b").filter({ hasText: "holder" }).click();
    await waitForKey(page, "Current value");
    await button(page, "Edit", true).waitFor();
    await button(page, "Delete").click();
    await page.getByRole("dialog").getByText("stops the holder's job").waitFor();
    await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
    await row(page, "nightly/a").filter({ hasText: "holder" }).waitFor();
    await waitForKey(page, /no longer exists.*belong to locks/);
    await button(page, "Restore", true).waitFor();
  });

  it("creates no key below locks/ or snapshots/, but one beside them", async () => {
    const { kv, page } = await openPage("Keys");
    await button(page, "New key").click();
    const name = page.getByLabel("Name of the new key");
    for (const prefix of ["locks/", "snapshots/"]) {
      await name.fill(`${prefix}a/b`);
      await waitForKey(page, `The keys below ${prefix} belong to`);
      await button(page, "Save", true).waitFor();
    }
    await name.fill("locksmith/a");
    await button(page, "Save").click();
    await waitForKey(page, "Saved at revision");
    expect(await kv.get("locksmith/a")).not.toBeNull();
  });

  it("asks before it saves a key without its earlier lease", async () => {
    const { kv, page } = await openPage("Keys");
    const { id: lease } = await kv.grantLease(600_000);
    await kv.put("web/lab-5", "10.0.0.5:80", { lease });
    await row(page, "web/lab-5").click();
    await button(page, "Edit").click();
    await waitForKey(page, /keeps the lease.*may write its own value again/);
    await kv.revokeLease(lease);
    await waitForKey(page, /lease expired.*would never expire/);
    await button(page, "Discard").click();

    await button(page, "Restore").click();
    await waitForKey(page, "would never expire");
    await button(page, "Save", true).waitFor();
    await button(page, "Continue with my draft").click();
    await button(page, "Save").click();
    await waitForKey(page, "Saved at revision");
    expect(await kv.get("web/lab-5")).toMatchObject({ lease: null });
  });

  it("marks a space at the end of a name, and lets no phone correct a text", async () => {
    const { kv, page } = await openPage("Keys");
    for (const key of ["port", "port "]) await kv.put(key, "80");
    await row(page, "trailing space").waitFor();
    expect(await row(page, "port").allTextContents()).toEqual([
      "port 80 ",
      "port trailing space 80 ",
    ]);
    await button(page, "New key").click();
    expect(await page.locator('[autocapitalize="off"][autocorrect="off"]').count()).toBe(3);
  });

  it("drops an unknown outcome together with its draft", async () => {
    const { kv, page } = await openPage("Keys");
    await kv.put("color", "blue");
    await row(page, "color").click();
    await button(page, "Edit").click();
    await page.route("**/api/keys*", (route) =>
      route.request().postData()!.includes('"write"')
        ? route.fulfill({ status: 504 })
        : route.continue(),
    );
    await button(page, "Save").click();
    await waitForKey(page, "Outcome unknown");
    await button(page, "Discard").click();
    await waitForKey(page, "Current value");
    expect(await region(page, "Selected key").innerText()).not.toContain("Outcome unknown");
    await page.locator(".notice p", { hasText: "may still take effect" }).waitFor();
  });

  it("opens the replay only when it has the remaining events", async () => {
    const { page } = await openPage("Live");
    const resumed = Promise.withResolvers<void>();
    let requests = 0;
    // The first response has no events, as if they had not fit.
    await page.route("**/api/live*", async (route) => {
      if (!route.request().url().endsWith("cursor=0")) return route.continue();
      if (++requests > 1) return resumed.promise.then(() => route.continue());
      const update = (await (await route.fetch()).json()) as LiveUpdate;
      return route.fulfill({ json: { ...update, events: [], cursor: 0, hasMore: true } });
    });
    await page.reload();
    await region(page, "Actions").waitFor();
    await page.keyboard.press("e");
    await page.getByText("Reading the remaining events").waitFor();
    resumed.resolve();
    await page.locator(".sentence").waitFor();
  });

  it("clears the text of a dismissed entry from the field", async () => {
    const { page } = await openPage("Live");
    const json = { outcome: "failed", message: "The disk is full." };
    await page.route("**/api/action*", (route) => route.fulfill({ json }));
    await page.keyboard.type("/dropme\n");
    await button(page, "Dismiss “dropme”").click();
    await page.getByRole("textbox").click();
    await page.keyboard.type("fresh");
    expect(await page.getByRole("textbox").inputValue()).toBe("fresh");
  });

  it("runs only the first letter of a word that consists of shortcuts", async () => {
    const { page } = await openPage("Live");
    await page.clock.install();
    await page.clock.pauseAt(Date.now() + 1_000_000);
    const theme = () => page.locator("html").getAttribute("data-theme");
    await page.keyboard.type("dkv");
    await page.clock.runFor(3_000);
    expect(await theme()).toBe("dark");
    expect(await page.locator(".notice").textContent()).toContain("part of a text");
    // Two shortcuts with a short pause between them are no word.
    await page.keyboard.press("k");
    await page.clock.runFor(700);
    await page.keyboard.press("d");
    await page.clock.runFor(3_000);
    expect(await theme()).toBe("light");
    await page.keyboard.press("d");
    await page.keyboard.press("Escape");
    await page.clock.runFor(3_000);
    // A repeated key is no word, and neither is a letter with a symbol.
    await page.keyboard.type("ddd/draft");
    await page.clock.runFor(100);
    expect(await theme()).toBe("light");
    expect(await page.getByRole("textbox").inputValue()).toBe("draft");
  });

  it("shows all of the longest entry that it can append", async () => {
    const { client, page } = await openPage("Live");
    const texts = [`Short ${"is long ".repeat(12)}here.`, `Long ${"語".repeat(9_995)}`];
    await client.send([...texts, `Huge ${"x".repeat(50_000)}`]);
    for (const text of texts) {
      await page.locator("td", { hasText: text.slice(0, 6) }).click();
      await waitForRegion(page, "Inspector", `command${text}`);
    }
    await expectPresentable(page);
    await page.locator("td", { hasText: "Huge" }).click();
    await waitForRegion(page, "Inspector", "command begins withHuge");
  });
});
