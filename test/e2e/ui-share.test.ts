/** Tests in Chromium that a link to the playground shows what its sender sees. */

import { describe, expect, it } from "vitest";
import { RULES } from "../../src/teaching/playground/rules.ts";
import {
  BrowserFixture,
  lacksBrowser,
  writeSimulation,
} from "../support/browser/browser-fixture.ts";
import { region } from "../support/browser/live-page.ts";
import { positionOf, sentenceOf, stepUntil } from "../support/browser/page-contents.ts";
import { PlaygroundDriver } from "../support/browser/playground-page.ts";

function textOf({ page }: PlaygroundDriver): Promise<string | null> {
  return page.locator(".app").textContent();
}

async function linkOf(user: PlaygroundDriver): Promise<string> {
  await user.press("Share");
  const link = await user.page.getByRole("textbox", { name: "Link", exact: true }).inputValue();
  await user.page.keyboard.press("Escape");
  await user.page.getByRole("dialog").waitFor({ state: "hidden" });
  return link;
}

describe.skipIf(lacksBrowser("the links"))("a link to the playground", () => {
  const browser = new BrowserFixture();

  async function open(url: string): Promise<PlaygroundDriver> {
    const user = new PlaygroundDriver(await browser.open(url, { offline: true }));
    await user.waitUntilReady();
    return user;
  }

  /** Crashes the leader in free play, and closes the inspector, which is not part of a link. */
  async function openCrash(): Promise<PlaygroundDriver> {
    const sender = await open(await writeSimulation("--scenario", "sandbox-3"));
    await sender.actOnNode(1, "Crash");
    await sender.page.keyboard.press("Escape");
    return sender;
  }

  /** Solves a challenge, and replays the solution with the rule on. */
  async function openRescue() {
    const sender = await open(await writeSimulation("--scenario", "outdated-leader"));
    await sender.actOnNode(1, "Crash");
    await sender.actOnNode(2, "Reconnect");
    await sender.page.keyboard.press("End");
    const violation = await textOf(sender);
    await sender.press("Replay with the rule on");
    expect(await region(sender.page, "Result").textContent()).toContain("Here the rule");
    return { sender, violation, link: await linkOf(sender) };
  }

  it("shows the result of a replay with the rule on, and leads back to the violation", async () => {
    const { sender, violation, link } = await openRescue();
    const rescue = await textOf(sender);
    const pasting = await open(await writeSimulation());
    await pasting.press("Share");
    await pasting.page.getByRole("textbox", { name: "Open a link" }).fill(link);
    await pasting.press("Open");
    const written = await open(await writeSimulation("--replay", link));
    for (const recipient of [await open(link), pasting, written]) {
      expect(await textOf(recipient)).toBe(rescue);
      await recipient.press("Back to the violation");
      expect(await textOf(recipient)).toBe(violation);
    }
  });

  it("is refused if its run does not result from the run before the flip", async () => {
    const { link } = await openRescue();
    const edited = link.replace(/\/[^/]+&step=/, "&step=");
    const { page } = await open(edited);
    expect(await page.getByRole("alert").textContent()).toContain("incomplete or edited");
  });

  it("reports what a flip has done, and lets Undo take the flip back", async () => {
    const sender = await openCrash();
    await sender.flip("durable-vote");
    const recipient = await open(await linkOf(sender));
    await recipient.press("Rules");
    const dialog = recipient.page.getByRole("dialog");
    expect(await dialog.textContent()).toContain("The run violates nothing so far");
    await recipient.press("Back to the run");
    expect(await textOf(recipient)).toContain(RULES["durable-vote"].title);
    for (const user of [sender, recipient]) await user.press("Undo");
    expect(await textOf(recipient)).toBe(await textOf(sender));
  });

  it("keeps its step in the page of --replay, until the address names another", async () => {
    const sender = await openCrash();
    const action = await sentenceOf(sender.page);
    await stepUntil(sender.page, /becomes the leader/);
    const link = await linkOf(sender);
    const url = await writeSimulation("--replay", link);
    expect(await textOf(await open(url))).toBe(await textOf(sender));
    expect(await positionOf((await open(`${url}#step=0`)).page)).toBe(0);

    const withoutStep = await writeSimulation("--replay", link.replace(/&step=\d+/, ""));
    expect(await sentenceOf((await open(withoutStep)).page)).toBe(action);
  });
});
