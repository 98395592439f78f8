/** Tests in Chromium that a link to the playground shows what its sender sees. */

import { execFileSync } from "node:child_process";
import { fileURLToPath } from "node:url";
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
import { createFixture } from "../support/e2e/cluster-fixture.ts";

function textOf({ page }: PlaygroundDriver): Promise<string | null> {
  return page.locator(".app").textContent();
}

async function linkOf(user: PlaygroundDriver, name = "Link"): Promise<string> {
  await user.press("Share");
  const link = await user.page.getByRole("textbox", { name, exact: true }).inputValue();
  await user.page.keyboard.press("Escape");
  await user.page.getByRole("dialog").waitFor({ state: "hidden" });
  return link;
}

function commandOf(user: PlaygroundDriver): Promise<string> {
  return linkOf(user, "Command for a terminal");
}

async function paste(user: PlaygroundDriver, text: string): Promise<void> {
  await user.press("Share");
  await user.page.getByRole("textbox", { name: "Open a link" }).fill(text);
  await user.press("Open");
  expect(await user.page.getByRole("alert").allTextContents()).toEqual([]);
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
    await paste(pasting, link);
    const written = await open(await writeSimulation("--replay", link));
    for (const recipient of [await open(link), pasting, written]) {
      expect(await textOf(recipient)).toBe(rescue);
      await recipient.press("Back to the violation");
      expect(await textOf(recipient)).toBe(violation);
    }
  });

  it("has a command that repeats the replay with the rule on, in a shell and in Open", async () => {
    const { sender } = await openRescue();
    const command = await commandOf(sender);
    const words = execFileSync("sh", ["-c", `printf '%s\\n' ${command}`], { encoding: "utf8" });
    const output = await createFixture().mustRun(words.trim().split("\n").slice(1));
    expect(output).toMatch(/Solved\.[^]*After the rule switch[^]*At step \d+, the rule/);
    expect(output).not.toContain("Not solved");

    const recipient = await open(await writeSimulation());
    await paste(recipient, command);
    expect(await textOf(recipient)).toBe(await textOf(sender));
    await sender.page.keyboard.press("Home");
    expect(await textOf(sender)).toContain(`$ ${command}`);
  });

  it.each(["--scenario figure-8", "--seed 7 --nodes 3 --entries 2 --crash 1 --loss 0.1"])(
    "has a command that Open accepts, for %s",
    async (flags) => {
      const sender = await open(await writeSimulation(...flags.split(" ")));
      const recipient = await open(await writeSimulation());
      await paste(recipient, await commandOf(sender));
      expect(await textOf(recipient)).toBe(await textOf(sender));
    },
  );

  it("keeps its step if the punctuation of a sentence follows it", async () => {
    const sender = await openCrash();
    await stepUntil(sender.page, /becomes the leader/);
    const link = await linkOf(sender);
    for (const end of [".", ">,"])
      expect(await textOf(await open(link + end))).toBe(await textOf(sender));
  });

  it("opens from a bookmark of the first lesson, after a restart with another lesson", async () => {
    const fixture = createFixture();
    const serve = async (scenario: string) => {
      const server = fixture.start(["simulate", "--scenario", scenario, "--ui", "--no-open"]);
      const [url] = await server.waitForLine(/^http:\/\/127\.0\.0\.1:\S+$/);
      const user = new PlaygroundDriver(await browser.open(url));
      await user.waitUntilReady();
      return { server, user };
    };
    const first = await serve("election");
    expect(first.user.page.url()).toMatch(/#run=[^/]+\/election\//);
    await first.user.press("Next step");
    await first.user.page.waitForURL(/step=[1-9]\d*$/);
    const [bookmark, text] = [first.user.page.url(), await textOf(first.user)];
    await first.server.stop("SIGINT");

    const { user } = await serve("figure-8");
    await paste(user, bookmark);
    expect(await textOf(user)).toBe(text);
  });

  it("keeps its run in a file that is written again, whereas a reload shows the new run", async () => {
    const url = await writeSimulation("--scenario", "election");
    const user = await open(url);
    const [bookmark, text] = [user.page.url(), await textOf(user)];
    const args = ["simulate", "--scenario", "figure-8", "--html", fileURLToPath(url)];
    await createFixture().mustRun(args);
    expect(await textOf(await open(bookmark))).toBe(text);
    await user.page.reload();
    await user.waitUntilReady();
    expect(await textOf(user)).toBe(await textOf(await open(url)));
  });

  it("opens after a mail program has wrapped or quoted it, and so does its command", async () => {
    const { sender, link } = await openRescue();
    const recipient = await open(await writeSimulation());
    for (const text of [link, await commandOf(sender)]) {
      for (const lineBreak of ["\r\n", "\n> > "]) {
        await recipient.openLesson("election");
        await paste(recipient, text.replace(/.{40}/g, `$&${lineBreak}`));
        expect(await textOf(recipient)).toBe(await textOf(sender));
      }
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
