/** Tests the playground in Chromium: its actions, inspector, history, links and failures. */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import type { Page } from "playwright-core";
import { describe, expect, it } from "vitest";
import { version } from "../../package.json";
import {
  LESSONS,
  SCENARIO_NAMES,
  type ScenarioName,
} from "../../src/teaching/playground/lessons.ts";
import { buildReplay } from "../../src/teaching/trace/replay.ts";
import {
  BrowserFixture,
  expectPresentable,
  lacksBrowser,
  measureOverflow,
  VIEWPORTS,
  writeSimulation,
} from "../support/browser/browser-fixture.ts";
import { renderWithReply, replyWith } from "../support/browser/fake-worker.ts";
import { region, waitForRole } from "../support/browser/live-page.ts";
import {
  columnOf,
  positionOf,
  sentenceOf,
  stepUntil,
  visitSteps,
} from "../support/browser/page-contents.ts";
import { PlaygroundDriver } from "../support/browser/playground-page.ts";
import { recordingOf, startEvent } from "../support/browser/scenes.ts";
import { createFixture } from "../support/e2e/cluster-fixture.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";

/** Returns the actions in the page's address without their moments, such as "crash.1". */
async function actionsOf(page: Page): Promise<string[]> {
  const [run] = (await page.evaluate<string>("location.hash")).split("&");
  return run!
    .split("/")
    .slice(4)
    .map((action) => action.replace(/^\d+\.\d+\./, ""));
}

describe.skipIf(lacksBrowser("the playground"))("the playground", () => {
  const browser = new BrowserFixture();

  /** Opens the file that `raft simulate --html` writes, without a network. */
  async function open(scenario: ScenarioName, fragment = "") {
    const url = await writeSimulation("--scenario", scenario);
    const page = await browser.open(url + fragment, { offline: true });
    const user = new PlaygroundDriver(page);
    await user.waitUntilReady();
    return { page, user, url };
  }

  function openHtml(html: string): Promise<Page> {
    const file = join(temporaryDirectory("page"), "page.html");
    writeFileSync(file, html);
    return browser.open(pathToFileURL(file).href);
  }

  it.each(["mouse", "keyboard"] as const)("performs every action by %s", async (device) => {
    const { page } = await open("sandbox-3");
    const user = new PlaygroundDriver(page, device);
    await user.send(1, "hi");
    await stepUntil(page, /appends "hi"/);
    await user.actOnMessage(1, 2, "Drop");
    expect(await sentenceOf(page)).toMatch(/(loses|drop).*"hi".*node 2/);
    await user.actOnMessage(1, 3, "Delay 2 s");
    expect(await sentenceOf(page)).toMatch(/delay.*"hi".*node 3/);
    await page.keyboard.press("End");
    await user.actOnNode(2, "Read");
    await stepUntil(page, /reads "hi" from node 2/);

    for (const [button, state] of [
      ["Pause", /paused/],
      ["Resume", /follower/],
      ["Cut off", /cut off/],
      ["Reconnect", /term 1, election timer/],
      ["Time out", /timed out/],
      ["Crash", /crashed/],
    ] as const) {
      await user.press(button);
      expect(await page.getByLabel(/^Node 2:/).getAttribute("aria-label")).toMatch(state);
    }
    await user.press("Restart");
    await page.keyboard.press("End");
    await waitForRole(page, 2, "follower");

    await user.actOnLink(2, 3, "Cut link");
    expect(await sentenceOf(page)).toContain("nodes 2 and 3 is cut");
    await user.press("Heal link");
    expect(await sentenceOf(page)).toContain("nodes 2 and 3 works again");
    expect(await page.locator('.mark[data-kind="action"]').count()).toBe(13);
    await user.press("Speed: 1×");
    expect(await page.locator(".speed").textContent()).toBe("2×");
  });

  it("queues the keys that are pressed during a simulation, and acts at one instant", async () => {
    const { page, user } = await open("sandbox-3");
    // Without a pause for the event loop, no reply from the worker can arrive between the keys.
    await page.evaluate(`(async () => {
      for (const key of "1tsc2rr3e") {
        document.dispatchEvent(new KeyboardEvent("keydown", { key }));
        await Promise.resolve();
      }
    })()`);
    await user.waitUntilReady();
    // A leader cannot time out, and a repeated key does not restart the node.
    expect(await actionsOf(page)).toEqual(["send.1.ant", "isolate.1", "crash.2", "pause.3"]);
    expect(await page.locator(".position").textContent()).toContain("0.000 s");
  });

  it("ignores the second click of a double click only if the button has changed", async () => {
    const { page, user } = await open("sandbox-3");
    await user.actOnNode(1, "Crash");
    await page.mouse.down({ clickCount: 2 });
    await page.mouse.up({ clickCount: 2 });
    await user.waitUntilReady();
    expect(await actionsOf(page)).toEqual(["crash.1"]);
    const position = await positionOf(page);
    await page.getByRole("button", { name: "Next step" }).dblclick();
    expect(await positionOf(page)).toBe(position + 2);
    await page.locator(".speed").dblclick();
    expect(await page.locator(".speed").textContent()).toBe("4×");
  });

  it("plays with Space after a click on an action, until a verdict or a fresh start", async () => {
    const { page, user } = await open("two-leaders");
    await page.clock.install();
    await page.clock.pauseAt(Date.now() + 3_600_000);
    const isPlaying = () => page.getByTitle("Pause (Space)").isVisible();
    await user.actOnNode(1, "Crash");
    await page.keyboard.press("Space");
    await user.press("Restart");
    expect([await isPlaying(), await actionsOf(page)]).toEqual([true, ["crash.1", "restart.1"]]);

    await user.press("Start over");
    await user.press("Cut off");
    expect(await isPlaying()).toBe(false);
    await user.press("See what happens");
    while (await isPlaying()) await page.clock.runFor(10_000);
    expect(await user.verdict()).toBe("solved");
    expect(await page.locator('.node[data-role$="leader"]').count()).toBe(2);
  });

  it("shows the fields of a node, message and entry, with markup as text", async () => {
    const { page, user } = await open("sandbox-3");
    const logs = await region(page, "Logs").boundingBox();
    await user.send(1, "<img src=x>");
    await stepUntil(page, /appends "<img src=x>"/);
    expect(await user.fields()).toEqual({
      currentTerm: "1",
      votedFor: "1",
      commitIndex: "1",
      lastLogIndex: "2",
    });
    const rows = await page.getByLabel("Followers").locator("tr").allInnerTexts();
    expect(rows).toEqual(["follower\t2\t3", "nextIndex\t3\t3", "matchIndex\t1\t1"]);
    const timeOut = page.getByRole("button", { name: "Time out", disabled: true });
    expect(await timeOut.getAttribute("title")).toBe("A leader has no election timer.");
    expect(await region(page, "Logs").boundingBox()).toEqual(logs);
    await expectPresentable(page);

    await page.keyboard.press("m");
    expect(await user.fields()).toEqual({
      term: "1",
      prevLogIndex: "1",
      prevLogTerm: "1",
      entries: "[2]",
      leaderCommit: "1",
    });
    await expectPresentable(page);

    await stepUntil(page, /commits/);
    await new PlaygroundDriver(page, "keyboard").press(/^Entry 2 of node 1/);
    expect(await user.fields()).toMatchObject({
      command: "<img src=x>",
      "on the disk of": "nodes 1, 2, 3",
      "known as committed by": "node 1",
    });
    expect(await page.locator("img").count()).toBe(0);
    await page.keyboard.press("Escape");
    expect(await page.locator(":focus").getAttribute("aria-label")).toMatch(/^Entry 2 of node 1/);

    await page.setViewportSize(VIEWPORTS.narrowPhone);
    await user.actOnNode(1, "Pause");
    expect((await measureOverflow(page)).right).toBe(0);
  });

  it("branches from Figure 8 so that the entry survives, and brings each future back", async () => {
    const { page, user } = await open("figure-8");
    const finalEntry = async () => {
      await page.keyboard.press("End");
      return (await columnOf(page, 2))[1];
    };
    await stepUntil(page, /is on a majority.*§5\.4\.2/);
    const fork = await positionOf(page);
    await user.actOnNode(5, "Cut off");
    expect(await finalEntry()).toBe("x = 2 term 2 committed");

    await user.press("Undo");
    expect(await positionOf(page)).toBe(fork);
    expect(await finalEntry()).toMatch(/x = 3 term 3 on disk$/);
    await page.goForward();
    await page.locator('.mark[data-kind="action"]').waitFor();

    await page.keyboard.press("Home");
    await user.actOnNode(4, "Pause");
    expect(await actionsOf(page)).toEqual(["pause.4"]);
    await page.goBack();
    await waitForRole(page, 4, "follower");
    expect(await actionsOf(page)).toEqual(["isolate.5"]);
    await user.press("Start over");
    expect([await positionOf(page), await actionsOf(page)]).toEqual([0, []]);
  });

  it("folds pre-votes away until the student asks, and remembers that", async () => {
    const { page, user, url } = await open("election");
    const story = async () => {
      await page.keyboard.press("Home");
      const text = `document.querySelector(".narration").textContent`;
      return visitSteps<string>(page, "ArrowRight", text);
    };
    expect((await story()).join()).not.toMatch(/pre-?vote/i);
    await page.getByRole("button", { name: "Pre-votes", pressed: false }).click();
    await page.reload();
    await user.waitUntilReady();
    const position = (await story()).findIndex((text) => text.includes("starts a pre-vote"));
    expect(position).toBeGreaterThan(0);
    await expectPresentable(page);

    await page.keyboard.press("v");
    expect((await story()).join()).not.toMatch(/pre-?vote/i);
    // A link names the same step, whatever its reader has chosen.
    await page.goto(`${url}#step=${position}`);
    await expect.poll(() => sentenceOf(page)).toContain("starts a pre-vote");
    await page.keyboard.press("ArrowRight");
    expect(await sentenceOf(page)).toContain("so it starts term 2");
  });

  it("shows no internal entry and no safety checks in the first lesson", async () => {
    const { page } = await open("one-server");
    await page.keyboard.press("End");
    expect(await page.locator(".cell .entry-text").allTextContents()).toEqual(["x = 5"]);
    expect(await page.locator(".safety, .pre-votes").count()).toBe(0);
  });

  it("opens with one sentence of instructions, and adds the rest when a step uses it", async () => {
    const { page, user } = await open("one-server");
    const shownText = () => page.locator("main").innerText();
    expect
      .soft(await page.locator(".details, .prompt, .context-text").allInnerTexts())
      .toEqual(["", "", "Press Play, or step with the arrow keys."]);
    expect.soft(await shownText()).not.toMatch(/term|link|committed|overwritten/i);
    await expectPresentable(page);

    const legend = `document.querySelector(".log-legend").innerText.trim().split(/\\n+/).join()`;
    expect([...new Set(await visitSteps(page, "ArrowRight", legend))]).toEqual([
      "",
      "in memory",
      "in memory,committed",
    ]);
    await page.keyboard.press("ArrowLeft");
    expect(await shownText()).toContain("Click the node");
    expect(await shownText()).not.toMatch(/term|link/i);
    await user.actOnNode(1, "Restart");
    await page.keyboard.press("End");
    expect(await shownText()).toContain("term 2");
  });

  it("keeps a step through a reload that comes before the address has changed", async () => {
    const url = await writeSimulation("--scenario", "election");
    const page = await browser.open(url);
    const user = new PlaygroundDriver(page);
    const readPosition = async () => {
      await user.waitUntilReady();
      return page.locator(".position").innerText();
    };
    const first = await readPosition();
    const stepAndReload = async () => {
      // A paused clock cannot hold the address back, because Playwright's also hides the reload.
      await page.evaluate("history.replaceState = () => {}");
      await user.press("Next step");
      const position = await readPosition();
      await page.reload();
      expect(await readPosition()).toBe(position);
    };
    await stepAndReload();

    // A link still opens at its own step.
    await page.goto("about:blank");
    await page.goto(`${url}#step=0`);
    expect(await readPosition()).toBe(first);

    await user.press("Next step");
    await user.actOnNode(1, "Crash");
    await stepAndReload();
  });

  it("takes one action for a double click, and for an Enter that is held down", async () => {
    const { page, user } = await open("sandbox-3");
    await user.press(/^Node 1:/);
    for (const name of ["Send", "Read"]) {
      await page.getByRole("button", { name, exact: true }).dblclick();
      await user.waitUntilReady();
    }
    await page.getByRole("textbox", { name: "Entry" }).fill("once");
    for (let repeats = 0; repeats < 3; repeats++) await page.keyboard.down("Enter");
    await user.waitUntilReady();
    expect(await actionsOf(page)).toEqual([
      expect.stringMatching(/^send\.1\./),
      "read.1",
      "send.1.once",
    ]);
  });

  it("counts an emoji as one character, and names the limit that an entry exceeds", async () => {
    const { page, user } = await open("sandbox-3");
    await user.send(1, "🎉".repeat(11));
    expect(await sentenceOf(page)).toContain("🎉".repeat(11));
    await stepUntil(page, /commits/);
    await page.reload();
    await user.waitUntilReady();
    await user.press(/^Node 1:/);
    await page.getByRole("textbox", { name: "Entry" }).fill("👍🏽".repeat(11));
    await page.keyboard.press("Enter");
    await page.getByText("at most 60 bytes here, and this one has 88").waitFor();
    expect(await actionsOf(page)).toHaveLength(1);
  });

  it("shares a link that another page and the terminal replay", async () => {
    const { page, user } = await open("sandbox-3");
    await user.send(2, "a/b.c&d#é");
    await stepUntil(page, /commits/);
    await user.actOnNode(1, "Crash");
    await stepUntil(page, /becomes the leader/);
    const sentence = await sentenceOf(page);
    await user.press("Share");
    const link = await page.getByRole("textbox", { name: "Link", exact: true }).inputValue();
    const command = await page.getByLabel("Command for a terminal").inputValue();
    const stdout = await createFixture().mustRun(["simulate", "--replay", link]);
    expect(stdout.replaceAll(/\s+/g, " ")).toContain(sentence);
    expect(command).toBe(`raft simulate --replay "${/#run=([^&]+)/.exec(link)![1]}"`);

    const teacher = await open("sandbox-5");
    await teacher.user.press("Share");
    const field = teacher.page.getByLabel("Open a link");
    await field.fill("homework");
    await teacher.user.press("Open");
    expect(await teacher.page.getByRole("alert").textContent()).toContain("does not contain a run");
    await expectPresentable(teacher.page);
    await field.fill(link);
    await teacher.user.press("Open");
    await teacher.page.reload();
    expect(await sentenceOf(teacher.page)).toBe(sentence);
    // The second click must not cancel the first.
    await teacher.page.getByRole("button", { name: "Undo" }).evaluate((button) => {
      button.click();
      button.click();
    });
    await teacher.user.waitUntilReady();
    await waitForRole(teacher.page, 1, "leader");
    expect(await actionsOf(teacher.page)).toHaveLength(1);
  });

  it("does not cancel an Undo with a second Undo while the earlier run is simulated", async () => {
    const { page, user } = await open("sandbox-3");
    await user.actOnNode(3, "Crash");
    // The reload empties the cache of runs.
    await page.reload();
    await user.waitUntilReady();
    const undo = await page.getByRole("button", { name: "Undo" }).elementHandle();
    await undo.evaluate((button) =>
      button.ownerDocument.defaultView.addEventListener("popstate", () => button.click()),
    );
    await user.press("Undo");
    expect(await actionsOf(page)).toEqual([]);
  });

  it("explains a link that it cannot show, and offers a way out", async () => {
    const { page, user, url } = await open("sandbox-3", "#run=0.9.0/election/1/00000000");
    expect(await page.getByRole("alert").textContent()).toContain("is from raft 0.9.0");
    await expectPresentable(page);
    await user.openLesson("sandbox-3");
    await user.actOnNode(3, "Crash");
    const start = `run=${version}/sandbox-3/1/00000000`;
    for (const [fragment, problem] of [
      ["nonsense", "does not contain a run"],
      [`${start}/1.1.<img>.1`, "is malformed"],
      [start + "/1.1.crash.1".repeat(20_000), "is too long"],
      [start, "goes differently here"],
    ] as const) {
      await page.goto(`${url}#${fragment}`);
      expect(await page.getByRole("alert").textContent()).toContain(problem);
      if (fragment === start) await expectPresentable(page);
      await user.press("Back to the previous run");
      expect(await actionsOf(page)).toEqual(["crash.3"]);
    }
  });

  it("lets the user cancel a simulation that never ends", async () => {
    const page = await openHtml(renderWithReply(null));
    await expectPresentable(page);
    const user = new PlaygroundDriver(page);
    await user.press("Cancel");
    await user.press("Choose a lesson");
    expect(await page.locator("dialog li").count()).toBe(SCENARIO_NAMES.length);
  });

  it("reports a failure of the simulator", async () => {
    const page = await openHtml(renderWithReply({ type: "failed", reason: "out of memory" }));
    expect(await page.getByRole("alert").textContent()).toContain("has failed: out of memory");
  });

  it("reports a violation with all rules on as a bug, and a run at its limit", async () => {
    const recording = recordingOf({ events: [startEvent(1, {})] });
    const { id: stepId, moment } = buildReplay(recording).steps[0]!;
    const description = "Election Safety: term 1 has two leaders";
    const violation = {
      ...({ property: "Election Safety", description, stepId, moment } as const),
      ...{ nodes: [1], term: 1, lostEntry: null, entries: [], loss: "There are two logs." },
      ...{ otherProperties: [], breach: "But term 1 has two leaders." },
    };
    const page = await openHtml(
      renderWithReply(
        replyWith({ recording, violation, violations: [description], isTruncated: true }),
      ),
    );
    const user = new PlaygroundDriver(page);
    await user.press("Next step");
    expect(await page.getByRole("status").textContent()).toContain("size limit");
    expect(await region(page, "Result").textContent()).toContain("this is a bug in raft");
    expect(await region(page, "Result").getByRole("button").count()).toBe(0);
    await user.press(/Election Safety is violated.*Log Matching holds.*A check has failed/);
    expect(await page.getByRole("dialog").textContent()).toContain(description);
    await expectPresentable(page);
  });

  it("shows the client and value in the first lesson, and the checks in the next", async () => {
    const { page, user } = await open("one-server");
    const checks = async () => Number.parseInt(await page.getByText("checks passed").innerText());
    await stepUntil(page, /client learns/);
    expect(await page.locator(".client-label, .node-value").allTextContents()).toEqual([
      "committed",
      "value: x = 5",
    ]);
    await page.keyboard.press("1");
    expect(await page.getByRole("textbox").inputValue()).toBe("x = 6");
    await visitSteps(page, "ArrowRight", "null");
    await user.press("Next lesson");
    const checksAtStart = await checks();
    await stepUntil(page, /client learns/);
    expect(await checks()).toBeGreaterThan(checksAtStart);
    await page.reload();
    await user.waitUntilReady();
    await page.keyboard.press("l");
    expect(await page.locator(":focus b").textContent()).toBe(LESSONS["three-servers"].title);
    const finished = page.getByRole("button", { name: "(finished)" }).locator("b");
    expect(await finished.allTextContents()).toEqual([LESSONS["one-server"].title]);
    await expectPresentable(page);
  });
});
