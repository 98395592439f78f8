/** Tests the Keys view of `raft ui` in a real browser, with the executable and real nodes. */

import { rmSync } from "node:fs";
import type { Page } from "playwright-core";
import { describe, expect, it } from "vitest";
import {
  BrowserFixture,
  expectPresentable,
  lacksBrowser,
  measureOverflow,
  VIEWPORTS,
} from "../support/browser/browser-fixture.ts";
import { pressKeyOf, pressShortcut, region, waitForRegion } from "../support/browser/live-page.ts";
import {
  createFixture,
  type ProcessFixture,
  startCluster,
} from "../support/e2e/cluster-fixture.ts";
import { UiFixture } from "../support/e2e/ui-fixture.ts";
import { until } from "../support/e2e/wait.ts";

const MARKUP = "<img src=x onerror=alert(1)>";
const KEY_COUNT = process.env["RAFT_TEST_LARGE"] === "1" ? 100_000 : 200;

const button = (page: Page, name: string, disabled = false) =>
  page.getByRole("button", { name, exact: true, disabled });
const row = (page: Page, text: string) => page.locator(".keys-row", { hasText: text }).first();
const draftOf = (page: Page) => page.getByLabel("Your draft");
const waitForKey = (page: Page, text: string | RegExp) => waitForRegion(page, "Selected key", text);

describe.skipIf(lacksBrowser("the Keys view"))("the Keys view", () => {
  const browser = new BrowserFixture();

  async function openKeys(fixture: ProcessFixture, ...flags: string[]) {
    const ui = await UiFixture.start(fixture, ["ui", "--no-open", ...flags]);
    const page = await browser.open(ui.url, { expectedErrors: /Failed to load resource/ });
    await button(page, "Keys").click();
    return { ui, page };
  }

  /** Selects the only key of a new cluster. */
  async function openColor() {
    const fixture = await startCluster(1);
    const { kv } = await fixture.client({ timeoutMs: 60_000 });
    await kv.put("color", "blue");
    const { page } = await openKeys(fixture);
    await row(page, "color").click();
    await waitForKey(page, "Current value");
    return { kv, page };
  }

  it("creates, edits and deletes a key by keyboard, with only a client key", async () => {
    const fixture = createFixture();
    await fixture.mustRun(["key", "new", "--key-file", "raft.key"]);
    await fixture.mustRun(["key", "client", "--key-file", "raft.key"]);
    await fixture.bootstrap(1, "--key-file", "raft.key");
    const flags = ["--key-file", "client.key", "--timeout", "60s"];
    const get = async () => (await fixture.run(["kv", "get", "color", ...flags])).stdout.trim();
    const { page } = await openKeys(fixture, ...flags);
    const { keyboard } = page;
    await waitForRegion(page, "Keys", "The store is empty");
    await pressKeyOf(page, "New key");
    await button(page, "Save", true).waitFor();
    await keyboard.type("color\nblue");
    await button(page, "Save").waitFor();
    await expectPresentable(page);
    await keyboard.press("Control+Enter");
    await waitForKey(page, "Saved at revision 2.");
    expect(await get()).toBe("blue");

    await keyboard.type("/x");
    await waitForRegion(page, "Keys", "No key starts with this prefix");
    await keyboard.press("Escape");
    await pressKeyOf(page, "Up");
    await row(page, "color blue").waitFor();
    await pressKeyOf(page, "Edit");
    await keyboard.type("-green");
    // The draft survives a visit to the live view, and a reload that the user cancels there.
    for (const key of ["Escape", "v"]) await keyboard.press(key);
    await Promise.all([page.waitForEvent("dialog"), page.evaluate("location.reload()")]);
    for (const key of ["k", "Escape"]) await pressShortcut(page, key);
    await pressKeyOf(page, "Save");
    await waitForKey(page, "Saved at revision 3.");
    expect(await get()).toBe("blue-green");

    await pressKeyOf(page, "Delete");
    await expectPresentable(page);
    for (const key of ["Tab", "Enter"]) await keyboard.press(key);
    await waitForKey(page, /no longer exists.*Deleted at revision 4/);
    expect(await get()).toBe("");
    // Without a draft, the browser does not ask.
    await page.reload();
  });

  it("keeps the draft and the lease through a conflict, and overwrites nothing", async () => {
    const fixture = await startCluster(1);
    const { kv } = await fixture.client({ timeoutMs: 60_000 });
    const { id: lease } = await kv.grantLease(600_000);
    await kv.put("app/color", "blue", { lease });
    const { page } = await openKeys(fixture);
    await row(page, "app/color").click();
    await waitForKey(page, new RegExp(`Expires in \\d+ min \\d+ s unless lease ${lease}`));
    const countdown = () => region(page, "Keys").locator(".keys-lease").innerText();
    const initial = await countdown();
    // The second click lands on Save, and must neither write nor take the focus.
    await button(page, "Edit").dblclick();
    await page.keyboard.type("!");
    expect(await draftOf(page).inputValue()).toBe("blue!");
    await draftOf(page).fill("mine");
    const box = await draftOf(page).boundingBox();

    // The other write arrives after the click, so only the server can notice it.
    await page.route("**/api/keys*", async (route) => {
      if (route.request().postData()!.includes('"write"'))
        await kv.put("app/color", "theirs", { lease });
      await route.continue();
    });
    await button(page, "Save").click();
    await waitForKey(page, /was changed in the meantime.*theirs.*Nothing was changed/);
    await page.unrouteAll({ behavior: "wait" });
    expect(await kv.get("app/color")).toMatchObject({ value: "theirs" });
    await button(page, "Save", true).waitFor();
    await expectPresentable(page);

    await draftOf(page).press("Home");
    await kv.put("app/added", "new");
    await row(page, "app/added new").waitFor();
    await page.keyboard.type("still ");
    expect(await draftOf(page).boundingBox()).toEqual(box);
    await button(page, "Continue with my draft").click();
    await button(page, "Save").click();
    await waitForKey(page, "Saved at revision");
    expect(await kv.get("app/color")).toMatchObject({ value: "still mine", lease });
    await until("the countdown advances", async () => (await countdown()) !== initial);

    await button(page, "Delete").click();
    await kv.put("app/color", "later");
    await page
      .getByRole("dialog")
      .getByRole("button", { name: "Delete", disabled: true })
      .waitFor();
    await button(page, "Cancel").click();
    await button(page, "Delete").click();
    await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
    await waitForKey(page, "Deleted at revision");
    expect(await kv.get("app/color")).toBeNull();
  });

  it("does not deny a write that arrives late", async () => {
    const { kv, page } = await openColor();
    await button(page, "Edit").click();
    await draftOf(page).fill("mine");
    let attempts = 0;
    await page.route("**/api/keys*", async (route) => {
      if (!route.request().postData()!.includes('"write"')) return route.continue();
      if (++attempts < 3) return route.fulfill({ status: attempts === 1 ? 504 : 429 });
      await kv.put("color", "mine");
      return route.continue();
    });
    for (const text of [/unknown.*504/, /unknown.*429/, /may have been your earlier attempt/]) {
      await button(page, "Save").click();
      await waitForKey(page, text);
    }
  });

  it("calls no value current while a reading hangs", async () => {
    const { page } = await openColor();
    const resumed = Promise.withResolvers<void>();
    await page.route("**/api/keys*", (route) => resumed.promise.then(() => route.continue()));
    await waitForRegion(page, "Keys", "Not current");
    await waitForKey(page, "Last known value");
    resumed.resolve();
    await waitForKey(page, "Current value");
  });

  it("shows any bytes as text, and pages through keys and versions", async () => {
    const fixture = await startCluster(1);
    const { kv } = await fixture.client({ timeoutMs: 60_000 });
    for (let version = 1; version <= 13; version++) await kv.put("counter", `count ${version}`);
    await kv.compact(3);
    await kv.put("large", "x".repeat(1 << 20));
    for (let first = 0; first < KEY_COUNT; first += 100) {
      const names = Array.from({ length: 100 }, (_, at) => String(first + at).padStart(5, "0"));
      await kv.transaction({
        success: names.map((it) => ({ put: `pods/${it}`, value: `p${it}` })),
      });
    }
    const samples = [
      [`${MARKUP}\u202e`, `${MARKUP}\\xe2\\x80\\xae`, `\n${MARKUP}\\n`, `\n${MARKUP}\\n`],
      ["dos\n", "dos\\n", "\ufeffa\r\n\\b\r", "\\xef\\xbb\\xbfa\\r\n\\\\b\\r"],
      [Uint8Array.of(0xff, 0), "\\xff\\x00", Uint8Array.of(0, 0xc3, 13), "\\x00\\xc3\\x0d"],
    ] as const;
    for (const [key, , value] of samples) await kv.put(key, value);
    const { page } = await openKeys(fixture);
    for (const [key, name, value, text] of samples) {
      await row(page, name).click();
      expect(await page.getByLabel("Current value").textContent()).toBe(text);
      await button(page, "Edit").click();
      await page.keyboard.type("!");
      await button(page, "Save").click();
      await waitForKey(page, "Saved at revision");
      expect([...(await kv.get(key))!.valueBytes]).toEqual([...Buffer.from(value), 0x21]);
    }
    await row(page, "large").click();
    await waitForKey(page, /raft kv put.*1,048,576 bytes, cut after 64 KiB/);
    await button(page, "Edit", true).waitFor();

    await row(page, "counter").click();
    await button(page, "Older").click();
    await waitForRegion(page, "Versions", /^Version 3.*Version 2 .*have been compacted/);
    await row(page, "Version 2").click();
    await expectPresentable(page);
    await button(page, "Delete").click();
    expect(await page.getByRole("dialog").innerText()).toContain("count 13");
    await button(page, "Cancel").click();
    await button(page, "Restore").click();
    await button(page, "Save").click();
    await waitForKey(page, "Current value: version 14");
    expect(await fixture.mustRun(["kv", "get", "counter"])).toContain("count 2");

    const total = `${KEY_COUNT.toLocaleString("en-US")} keys`;
    await row(page, `pods/ ${total}`).click();
    await button(page, "Next").click();
    await pressKeyOf(page, "Next");
    await waitForRegion(page, "Keys", `101 to 150 of ${total}`);
    await pressKeyOf(page, "Previous");
    await waitForRegion(page, "Keys", `51 to 100 of ${total}`);
    for (const key of ["l", "ArrowDown", "Enter"]) await page.keyboard.press(key);
    await waitForKey(page, /pods\/00051.*p00051/);
    await page.setViewportSize(VIEWPORTS.narrowPhone);
    expect((await measureOverflow(page)).right).toBe(0);
  });

  it("keeps a draft through a lost response, a lost quorum and a new cluster", async () => {
    const fixture = await startCluster(2);
    await fixture.mustRun(["kv", "put", "color", "blue"]);
    const { page, ui } = await openKeys(fixture);
    await row(page, "color").click();
    await button(page, "Edit").click();
    await draftOf(page).fill("mine");
    let body = "";
    await page.route("**/api/keys*", (route) => {
      if (!route.request().postData()!.includes('"write"')) return route.continue();
      body = route.request().postData()!;
      return route.abort();
    });
    await button(page, "Save").click();
    await waitForKey(page, /Outcome unknown.*safe to try again/);

    await fixture.node(2).kill();
    await waitForRegion(page, "Keys", /The keys cannot be read.*Start node 2 again/);
    await button(page, "Save", true).waitFor();
    await expectPresentable(page);

    await fixture.node(1).kill();
    for (const id of [1, 2]) rmSync(fixture.dataDirOf(id), { recursive: true });
    await fixture.up(1, "--size", "1").ready();
    await fixture.mustRun(["kv", "put", "color", "red"]);
    await waitForKey(page, /The cluster was replaced.*revision 2.*red/);
    expect(await draftOf(page).inputValue()).toBe("mine");
    const post = (headers: Record<string, string>) =>
      ui.http.fetch("/api/keys?generation=0", { method: "POST", headers, body });
    expect((await post({})).status).toBe(401);
    expect((await post({ ...ui.authorization, origin: "http://example.com" })).status).toBe(403);
    expect(await (await post(ui.authorization)).text()).toContain("a previous cluster");
  });
});
