/** Tests in a real browser that an edit in the Keys view changes only what the user has edited. */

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

const button = (page: Page, name: string) =>
  page.getByRole("button", { name, exact: true, disabled: false });
const row = (page: Page, name: string) =>
  region(page, "Keys").locator(".keys-row", { hasText: name });
const draftOf = (page: Page) => page.getByLabel("Your draft");
const waitForKey = (page: Page, text: string | RegExp) => waitForRegion(page, "Selected key", text);

/** Pastes a text into the draft through the browser's clipboard. */
async function paste(page: Page, text: string): Promise<void> {
  await draftOf(page).focus();
  await page.evaluate(`document.addEventListener("copy", (event) => {
    event.clipboardData.setData("text/plain", ${JSON.stringify(text)});
    event.preventDefault();
  }, { once: true })`);
  for (const key of ["Control+c", "Control+v"]) await page.keyboard.press(key);
}

/** Drops a text from another program at the end of the draft. */
async function drop(page: Page, text: string): Promise<void> {
  const { x, y, width, height } = (await draftOf(page).boundingBox())!;
  const data = { items: [{ mimeType: "text/plain", data: text }], dragOperationsMask: 1 };
  const target = { x: x + width / 2, y: y + height - 10, data };
  const session = await page.context().newCDPSession(page);
  for (const type of ["dragEnter", "dragOver", "drop"] as const)
    await session.send("Input.dispatchDragEvent", { type, ...target });
}

describe.skipIf(lacksBrowser("the edits of the Keys view"))("the Keys view", () => {
  const browser = new BrowserFixture();

  async function openKeys() {
    const fixture = await startCluster(1);
    const { kv } = await fixture.client({ timeoutMs: 60_000 });
    const page = await browser.open((await servePage(fixture)).url);
    await button(page, "Keys").click();
    /** Saves the draft, and returns the stored value with one character for each byte. */
    const save = async (key: string) => {
      await button(page, "Save").click();
      await waitForKey(page, "Saved at revision");
      return Buffer.from((await kv.get(key))!.valueBytes).toString("latin1");
    };
    return { kv, page, save };
  }

  it("adds a typed line to any kind of value, and changes no other byte", async () => {
    const { kv, page, save } = await openKeys();
    const samples = [
      ["windows", "a\r\nb\r\n", "\r\n"],
      ["mixed", "a\r\nb\n", "\n"],
      ["lone", "a\rb\r", "\n"],
      ["backslashes", "\\r\\\\\\x00\\", "\n"],
      ["bom", "\xef\xbb\xbfa\\n\r\n", "\r\n"],
      ["latin", "gr\xfcn\r\n", "\r\n"],
      ["binary", "\0\xff\\\r\n\n\r", "\n"],
    ] as const;
    for (const [key, value, lineEnd] of samples) {
      await kv.put(key, Buffer.from(value, "latin1"));
      await row(page, key).click();
      await button(page, "Edit").click();
      await draftOf(page).press("Control+End");
      await page.keyboard.type(`${PATH}\n`);
      expect(await save(key)).toBe(value + PATH + lineEnd);
    }
    await row(page, "windows").click();
    await waitForKey(page, /bytes, CRLF line ends/);
    expect(await page.getByLabel("Current value").textContent()).toBe(`a\nb\n${PATH}\n`);

    await row(page, "bom").click();
    await button(page, "Edit").click();
    await expectPresentable(page);
    const text = await draftOf(page).inputValue();
    await draftOf(page).fill(text.replace("›", ""));
    await waitForKey(page, "Undo your change to the ‹…› mark");
    await draftOf(page).fill(text);
    await page.getByLabel("Use escapes").check();
    await page.getByLabel("CRLF line ends").uncheck();
    expect(await save("bom")).toBe(`\xef\xbb\xbfa\\n\n${PATH}\n`);
  });

  it("keeps the line ends of a pasted text, or says that it has changed them", async () => {
    const { page, save } = await openKeys();
    const samples = { mixed: "a\r\nb\nc\rd", unix: "a\nb\n", windows: `${PATH}\r\nb\r\n` };
    for (const [key, text] of Object.entries(samples)) {
      await button(page, "New key").click();
      await page.getByLabel("Name of the new key").fill(key);
      await paste(page, text);
      expect(await save(key)).toBe(text);
    }
    for (const [key, text, lineEnd, saved] of [
      ["unix", "c\r\n", "LF", "c\n"],
      ["windows", "c\n", "CRLF", "c\r\n"],
    ] as const) {
      await row(page, key).click();
      await button(page, "Edit").click();
      await draftOf(page).press("Control+End");
      await paste(page, text);
      await page.getByText(`The inserted lines now end with ${lineEnd},`).waitFor();
      expect(await save(key)).toBe(samples[key] + saved);
    }
  });

  it("says that it has changed the line ends of a dropped text", async () => {
    const { kv, page, save } = await openKeys();
    for (const [key, value, text] of [
      ["CRLF", "a\r\n", "a\n"],
      ["LF", "a\n", "a\r\n"],
    ] as const) {
      await kv.put(`to ${key}`, value);
      await row(page, `to ${key}`).click();
      await button(page, "Edit").click();
      await drop(page, text);
      await expect
        .poll(() => page.locator(".notice").textContent(), { timeout: 10_000 })
        .toContain(`The inserted lines now end with ${key},`);
      expect(await save(`to ${key}`)).toBe(value + value);
    }
  });

  it("saves text that looks like a mark as text, also beside a real mark", async () => {
    const { kv, page, save } = await openKeys();
    const text = String.raw`‹\x00›‹\x41›‹\r›`;
    for (const [key, value] of Object.entries({ plain: "a", binary: "\0" })) {
      await kv.put(key, value);
      await row(page, key).click();
      await button(page, "Edit").click();
      await draftOf(page).press("Control+End");
      await page.keyboard.type(text);
      await paste(page, `${text}\r`);
      await drop(page, text);
      await save(key);
      expect((await kv.get(key))!.value).toBe(`${value}${text}${text}\r${text}`);
    }
  });

  it("keeps the bytes of a mark that is cut and pasted, or damaged and restored", async () => {
    const { kv, page, save } = await openKeys();
    const press = async (...keys: string[]) => {
      for (const key of keys) await draftOf(page).press(key);
    };
    await kv.put("binary", "\0a");
    await row(page, "binary").click();
    await button(page, "Edit").click();
    await press("End", "ArrowLeft", "Shift+Home", "Control+x", "End", "Control+v", "Control+v");
    await press("Backspace");
    expect(await draftOf(page).inputValue()).toMatch(/x00$/);
    await waitForKey(page, "Undo your change");
    await press("Control+z");
    expect(await save("binary")).toBe("a\0\0");
  });

  it("shows the versions of a deleted key after a reload, until they are compacted", async () => {
    const { kv, page, save } = await openKeys();
    for (const value of ["red", "blue"]) await kv.put("color", value);
    await row(page, "color").click();
    await button(page, "Delete").click();
    await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
    await waitForKey(page, "Deleted at revision 4");
    for (let reloads = 0; reloads < 2; reloads++) {
      await page.reload();
      await waitForKey(page, /no longer exists.*Version 2 blue.*Version 1 red/);
    }
    await button(page, "Restore").click();
    expect(await save("color")).toBe("blue");

    await waitForKey(page, "Current value");
    await kv.delete("color");
    await kv.compact(6);
    await page.reload();
    await waitForKey(page, /no longer exists.*have been compacted/);
  });
});
