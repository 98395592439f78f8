/** Starts `raft ui` and reads its live view. This file does not depend on a test runner. */

import type { Locator, Page } from "playwright-core";
import type { NodeId } from "../../../src/base/types.ts";
import type { ProcessFixture } from "../e2e/process-fixture.ts";
import type { RunningProcess } from "../e2e/running-process.ts";

/** Starts `raft ui`, on a free port unless `flags` has one, and returns the address of its page. */
export async function servePage(
  fixture: ProcessFixture,
  ...flags: string[]
): Promise<{ server: RunningProcess; url: string }> {
  const port = flags.includes("--port") ? [] : ["--port", "0"];
  const server = fixture.start(["ui", "--no-open", ...port, ...flags]);
  const [url] = await server.waitForLine(/http:\S+#token=\w+/);
  return { server, url };
}

/** Returns the part of the page with the given name, such as "Locks". */
export function region(page: Page, name: string): Locator {
  return page.getByRole("region", { name, exact: true });
}

/** Waits until the part of the page with the given name contains `text`. */
export function waitForRegion(page: Page, name: string, text: string | RegExp): Promise<void> {
  return region(page, name).filter({ hasText: text }).waitFor();
}

/** Waits until the verdict has the given title, such as "Healthy". */
export function waitForVerdict(page: Page, title: string | RegExp): Promise<void> {
  return region(page, "Health").getByRole("status").filter({ hasText: title }).waitFor();
}

/** Waits until the diagram shows node `id` with a role, or with the reason why it is down. */
export function waitForRole(page: Page, id: NodeId, role: string): Promise<void> {
  return page.locator(`.node[data-node="${id}"][data-role="${role}"]`).waitFor();
}

/** Appends an entry with the keyboard, and leaves the text field. Does not wait for the result. */
export async function typeEntry(page: Page, text: string): Promise<void> {
  await page.getByRole("button", { name: "Append", disabled: false }).waitFor();
  await page.keyboard.press("/");
  await page.keyboard.insertText(text);
  await page.keyboard.press("Enter");
  await page.keyboard.press("Escape");
}

/** Holds the key of a destructive action down until the page has stopped asking for that. */
export async function holdKey(page: Page, key: string): Promise<void> {
  await page.keyboard.down(key);
  await page.locator(".notice p", { hasText: /^Hold / }).waitFor({ state: "detached" });
  await page.keyboard.up(key);
}

/** Waits until the button with the given name is enabled, and presses or holds its key. */
export async function pressKeyOf(page: Page, name: string): Promise<void> {
  const button = page.getByRole("button", { name, disabled: false });
  const key = (await button.getAttribute("aria-keyshortcuts"))!;
  if ((await button.getAttribute("data-destructive")) === "true") await holdKey(page, key);
  else await pressShortcut(page, key);
}

/** Presses a shortcut. Another key comes first, so that two letters do not count as a word. */
export async function pressShortcut(page: Page, key: string): Promise<void> {
  await page.keyboard.press("Control");
  await page.keyboard.press(key);
}

/**
 * Opens the inspector of node `id` with the keyboard, and presses the key of one of its buttons.
 */
export async function actOnNode(page: Page, id: NodeId, button: string): Promise<void> {
  await page.keyboard.press(String(id));
  await waitForRegion(page, "Inspector", `Node ${id}`);
  await pressKeyOf(page, button);
}

/** Presses a key in the replay, and returns the sentence of the step to which it leads. */
export async function stepReplay(page: Page, key: "ArrowRight" | "ArrowLeft"): Promise<string> {
  const number = Number(
    /[\d,]+/.exec(await page.locator(".position").innerText())![0].replaceAll(",", ""),
  );
  const next = number + (key === "ArrowRight" ? 1 : -1);
  const button = key === "ArrowRight" ? "Next step" : "Previous step";
  await page.getByRole("button", { name: button, disabled: false }).waitFor();
  await page.keyboard.press(key);
  await page.locator(".position", { hasText: `Step ${next.toLocaleString("en-US")} of` }).waitFor();
  return page.locator(".sentence").innerText();
}
