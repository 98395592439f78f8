/** Tests in a real browser that the Keys view keeps the user's text, and the user's place. */

import type { Page } from "playwright-core";
import { describe, expect, it } from "vitest";
import {
  BrowserFixture,
  expectPresentable,
  lacksBrowser,
} from "../support/browser/browser-fixture.ts";
import { region, servePage, waitForRegion } from "../support/browser/live-page.ts";
import { startCluster } from "../support/e2e/cluster-fixture.ts";

const PATH = String.raw`C:\temp\new`;
const JOINED = "👩\u200d💻 می\u200cخواهم";

const button = (page: Page, name: string) =>
  page.getByRole("button", { name, exact: true, disabled: false });
const heading = (page: Page) => region(page, "Selected key").getByRole("heading");
const rows = (page: Page) => region(page, "Keys").locator(".keys-row");

describe.skipIf(lacksBrowser("the text of the Keys view"))("the Keys view", () => {
  const browser = new BrowserFixture();

  async function openKeys() {
    const fixture = await startCluster(1);
    const { kv } = await fixture.client({ timeoutMs: 60_000 });
    const page = await browser.open((await servePage(fixture)).url);
    await button(page, "Keys").click();
    return { kv, page };
  }

  async function create(page: Page, name: string, value: string, { usesEscapes = false } = {}) {
    await button(page, "New key").click();
    await page.getByLabel("Use escapes").setChecked(usesEscapes);
    await page.getByLabel("Name of the new key").fill(name);
    await page.getByLabel("Your draft").fill(value);
    await button(page, "Save").click();
    await waitForRegion(page, "Selected key", /Current value.*Saved at revision/s);
  }

  it("reads a backslash as an escape only if the box of the field is ticked", async () => {
    const { kv, page } = await openKeys();
    await create(page, PATH, PATH);
    expect(await kv.get(PATH)).toMatchObject({ value: PATH });
    expect(await heading(page).textContent()).toBe(PATH);
    await create(page, PATH, PATH, { usesEscapes: true });
    expect(await kv.get("C:\temp\new")).toMatchObject({ value: "C:\temp\new" });
    expect(await heading(page).textContent()).toBe(`${PATH}escaped`);

    const search = page.getByLabel("Search by prefix");
    await search.fill("C:\\t");
    await waitForRegion(page, "Keys", "1 key");
    expect(await rows(page).textContent()).not.toContain("escaped");
    await region(page, "Keys").getByLabel("Escapes").check();
    expect(await search.inputValue()).toBe("C:\\\\t");
    await search.fill("C:\\t");
    await rows(page).filter({ hasText: "escaped" }).waitFor();
    expect(await rows(page).count()).toBe(1);

    // A new key starts with the bytes of the prefix, and the box never changes those.
    await search.fill("D:\\\\");
    await button(page, "New key").click();
    await page.getByLabel("Use escapes").uncheck();
    expect(await page.getByLabel("Name of the new key").inputValue()).toBe("D:\\");
    await button(page, "Save").click();
    await waitForRegion(page, "Selected key", "Saved at revision");
    expect(await kv.get("D:\\")).not.toBeNull();
  });

  it("shows emoji and Persian as typed, and lets no invisible character go unnoticed", async () => {
    const { kv, page } = await openKeys();
    await create(page, JOINED, `${JOINED} \\`);
    expect(await page.getByLabel("Current value").textContent()).toBe(`${JOINED} \\`);
    expect(await heading(page).locator("bdi").textContent()).toBe(JOINED);
    expect(await rows(page).locator("code").allTextContents()).toEqual([JOINED, `${JOINED} \\`]);
    await expectPresentable(page);
    await button(page, "Edit").click();
    expect(await page.getByLabel("Your draft").inputValue()).toBe(`${JOINED} \\`);
    expect(await page.getByLabel("Use escapes").isChecked()).toBe(false);
    await button(page, "Discard").click();

    await kv.put("admin", "no");
    await kv.put("admin\u200b", "no\u{e0041}");
    await rows(page)
      .filter({ hasText: /admin.*invisible characters/ })
      .click();
    await page.getByLabel("Show its invisible characters").check();
    await waitForRegion(page, "Selected key", String.raw`no\xf3\xa0\x81\x81`);
    await button(page, "Delete").click();
    expect(await page.getByRole("dialog").innerText()).toContain(String.raw`admin\xe2\x80\x8b`);
    await button(page, "Cancel").click();

    const success = Array.from({ length: 60 }, (_, at) => ({
      put: `ad\u3164min/${at}`,
      value: "",
    }));
    await kv.transaction({ success });
    await rows(page).filter({ hasText: "60 keys" }).click();
    const prefix = await page.getByLabel("Search by prefix").inputValue();
    expect(prefix).toBe(String.raw`ad\xe3\x85\xa4min/`);

    await button(page, "Live").click();
    await page.locator(".entry-text", { hasText: "👩\u200d💻" }).waitFor();
  });

  it("marks each preview of a value that could be mistaken for another value", async () => {
    const { kv, page } = await openKeys();
    const values = ["no", "no\u200b", "no\u200f", "no\u202e", "no\n", "no\\n"];
    for (const [at, value] of values.entries()) await kv.put(`k${at}`, value);
    await expect
      .poll(() => rows(page).allTextContents(), { timeout: 30_000 })
      .toEqual([
        "k0 no ",
        "k1 no\u200binvisible characters ",
        "k2 no\u200finvisible characters ",
        "k3 no\\xe2\\x80\\xaeescaped ",
        "k4 no\\nescaped ",
        "k5 no\\n ",
      ]);

    await kv.put("k0", `no\u200b${"w".repeat(200)}`);
    await rows(page).first().click();
    await waitForRegion(page, "Versions", /Version 2 no.*invisible characters.*Version 1 no rev/);
    await expectPresentable(page);
    await button(page, "Delete").click();
    expect(await page.getByRole("dialog").innerText()).toMatch(/Value: no.*invisible characters/s);
  });

  it("returns to the same prefix, page and key after a reload", async () => {
    const { kv, page } = await openKeys();
    const success = Array.from({ length: 60 }, (_, at) => ({ put: `k${100 + at}`, value: "v" }));
    await kv.transaction({ success: [...success, { put: "other", value: "v" }] });
    await page.getByLabel("Search by prefix").fill("k");
    await waitForRegion(page, "Keys", "1 to 50 of 60 keys");
    await button(page, "Next").click();
    await rows(page).filter({ hasText: "k155" }).click();
    await page.reload();
    await page.getByRole("heading", { name: /^Cluster “/ }).waitFor();
    expect(await button(page, "Keys").getAttribute("aria-pressed")).toBe("true");
    await waitForRegion(page, "Keys", "51 to 60 of 60 keys");
    await waitForRegion(page, "Selected key", /k155.*Current value/);
    expect(await page.getByLabel("Search by prefix").inputValue()).toBe("k");

    await button(page, "Live").click();
    await page.reload();
    await region(page, "Logs").waitFor();
  });
});
