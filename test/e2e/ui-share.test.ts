/** Tests in Chromium that a link to the playground shows what its sender sees. */

import { describe, expect, it } from "vitest";
import {
  BrowserFixture,
  lacksBrowser,
  writeSimulation,
} from "../support/browser/browser-fixture.ts";
import { region } from "../support/browser/live-page.ts";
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
    for (const url of [edited, await writeSimulation("--replay", edited)]) {
      const { page } = await open(url);
      expect(await page.getByRole("alert").textContent()).toContain("incomplete or edited");
    }
  });
});
