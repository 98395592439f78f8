/** Tests in a real browser that the pages do what the user has typed, and nothing else. */

import type { Locator, Page } from "playwright-core";
import { describe, expect, it } from "vitest";
import {
  BrowserFixture,
  expectPresentable,
  lacksBrowser,
  writeSimulation,
} from "../support/browser/browser-fixture.ts";
import {
  actOnNode,
  pressKeyOf,
  region,
  servePage,
  waitForRegion,
  waitForRole,
  waitForVerdict,
} from "../support/browser/live-page.ts";
import { PlaygroundDriver } from "../support/browser/playground-page.ts";
import {
  createFixture,
  type ProcessFixture,
  startCluster,
} from "../support/e2e/cluster-fixture.ts";

const ACTION_URL = "**/api/action*";
const PROBLEMS = "Problems and remedies";
const OPTIONS = {
  expectedErrors: /Failed to load resource/,
  permissions: ["clipboard-read", "clipboard-write"],
};

/** Returns the texts of the users' entries. */
async function readLog(fixture: ProcessFixture): Promise<string[]> {
  const lines = (await fixture.mustRun(["log"])).split("\n").slice(0, -1);
  return lines.map((line) => line.replace(/^ *\d+ +/, ""));
}

async function paste(page: Page, text: string): Promise<void> {
  await page.evaluate(`navigator.clipboard.writeText(${JSON.stringify(text)})`);
  await page.keyboard.press("Control+v");
}

function waitForNotice(page: Page, text: string | RegExp): Promise<void> {
  return page.locator(".notice", { hasText: text }).locator("p").waitFor();
}

/** Clicks a disabled control, which Playwright does only by force, and waits for its reason. */
async function expectReason(control: Locator, reason: string): Promise<void> {
  await control.click({ force: true });
  await waitForNotice(control.page(), reason);
}

/** Stops the page's clock, so that the speed of the machine cannot put a pause into a text. */
async function freezeTime(page: Page): Promise<void> {
  await page.clock.install();
  await page.clock.pauseAt(Date.now() + 1_000_000);
}

/** Types a text with a pause after each character. The page's clock must be frozen. */
async function typeWithPauses(page: Page, text: string, pauseMs: number): Promise<void> {
  for (const character of text) {
    await page.keyboard.type(character);
    await page.clock.runFor(pauseMs);
  }
}

describe.skipIf(lacksBrowser("typing in the web UI"))("typing", () => {
  const browser = new BrowserFixture();

  async function openLivePage() {
    const fixture = await startCluster(1);
    const page = await browser.open((await servePage(fixture)).url, OPTIONS);
    await waitForRole(page, 1, "leader");
    await waitForVerdict(page, "Healthy");
    return { fixture, page, field: page.getByRole("textbox", { name: "Text of a new entry" }) };
  }

  describe("in the live view", () => {
    it("appends entries in order if they are typed before the first response", async () => {
      const { fixture, page, field } = await openLivePage();
      const typed = Promise.withResolvers<void>();
      await page.route(ACTION_URL, (route) => typed.promise.then(() => route.continue()));
      await field.click();
      await page.keyboard.type("red\ngreen\nred\nblue\nnext");
      expect(await field.inputValue()).toBe("next");
      typed.resolve();
      await waitForRegion(page, "Logs", "blue");
      expect(await readLog(fixture)).toEqual(["red", "green", "red", "blue"]);
      expect(await field.inputValue()).toBe("next");
    });

    it("holds a failed entry and its successors, without overwriting newer text", async () => {
      const { fixture, page, field } = await openLivePage();
      const typed = Promise.withResolvers<void>();
      const json = { outcome: "failed", message: "The disk is full." };
      await page.route(ACTION_URL, (route) => typed.promise.then(() => route.fulfill({ json })));
      await field.click();
      await page.keyboard.type("red\ngreen\nblu");
      expect(await field.inputValue()).toBe("blu");
      typed.resolve();
      await waitForRegion(page, PROBLEMS, /disk is full.*“red”.*not sent.*“green”/);
      expect(await field.inputValue()).toBe("blu");
      await expectPresentable(page);

      // A text that comes back into the empty field does not become the start of the next one.
      await page.keyboard.type("e\n");
      await waitForRegion(page, PROBLEMS, "“blue”");
      expect(await field.inputValue()).toBe("blue");
      await page.keyboard.type("next");
      await page.unroute(ACTION_URL);
      await page.getByRole("button", { name: "Retry" }).click();
      await region(page, PROBLEMS).waitFor({ state: "detached" });
      expect(await readLog(fixture)).toEqual(["red", "green", "blue"]);
      expect(await field.inputValue()).toBe("next");
    });

    it("lets a text that is typed after a failure wait for Retry or Dismiss", async () => {
      const { fixture, page, field } = await openLivePage();
      const json = { outcome: "failed", message: "The disk is full." };
      const typeAfterFailure = async (failing: string, next: string) => {
        await page.route(ACTION_URL, (route) => route.fulfill({ json }), { times: 1 });
        await field.click();
        await page.keyboard.type(`${failing}\n`);
        await waitForRegion(page, PROBLEMS, `“${failing}”`);
        await page.keyboard.type(`${next}\n`);
        await waitForRegion(page, PROBLEMS, new RegExp(`“${failing}”.*not sent.*“${next}”`));
        await waitForNotice(page, /Retry.*Dismiss/);
      };
      await typeAfterFailure("red", "green");
      await page.getByRole("button", { name: "Retry" }).click();
      await region(page, PROBLEMS).waitFor({ state: "detached" });
      await typeAfterFailure("bleu", "blue");
      await page.getByRole("button", { name: "Dismiss “bleu”" }).click();
      await field.press("Enter");
      await waitForRegion(page, "Logs", "blue");
      expect(await readLog(fixture)).toEqual(["red", "green", "blue"]);
    });

    it("names the entries of a retry, and dismisses each one alone", async () => {
      const { fixture, page, field } = await openLivePage();
      const button = (name: string) => page.getByRole("button", { name, exact: true });
      const json = { outcome: "unknown", message: "The leader did not respond." };
      await page.route(ACTION_URL, (route) => route.fulfill({ json }), { times: 1 });
      await field.click();
      for (const text of ["maybe", "helo", "hello"]) {
        await page.keyboard.type(`${text}\n`);
        await waitForRegion(page, PROBLEMS, `“${text}”`);
      }
      await button("Retry “maybe”, “helo” and 1 more").waitFor();
      await expectPresentable(page);
      await button("Dismiss “helo”").click();
      await button("Retry “maybe” and “hello”").waitFor();
      await waitForRegion(page, PROBLEMS, /Outcome unknown.*“maybe”.*may still be committed/);
      await pressKeyOf(page, "Dismiss “maybe”");
      await waitForNotice(page, /“maybe” may still be committed/);

      const retried = Promise.withResolvers<void>();
      await page.route(ACTION_URL, (route) => retried.promise.then(() => route.continue()));
      await button("Retry “hello”").click();
      await expectReason(button("Dismiss “hello”"), "being retried");
      retried.resolve();
      await region(page, PROBLEMS).waitFor({ state: "detached" });
      expect(await readLog(fixture)).toEqual(["hello"]);
    });

    it("gives the time of a failure, and later stops stating its cause beside Retry", async () => {
      const { page, field } = await openLivePage();
      const json = { outcome: "failed", message: "The disk is full." };
      await page.route(ACTION_URL, (route) => route.fulfill({ json }));
      const failedMs = Date.now();
      await page.clock.setFixedTime(failedMs);
      await field.click();
      await page.keyboard.type("red\n");
      await waitForRegion(page, PROBLEMS, "“red”");
      const actions = region(page, "Actions");
      expect(await actions.textContent()).toMatch(/Failed at [\d:]{8}: The disk is full.*Retry/);

      await page.clock.setFixedTime(failedMs + 60_000);
      await waitForRegion(
        page,
        "Actions",
        /Failed at [\d:]{8}: The list of problems has the reason.*Retry/,
      );
      await waitForRegion(page, PROBLEMS, /Failed at [\d:]{8}: The disk is full/);
      await expectPresentable(page);
    });

    it("runs no shortcut in the middle of a text, but does after a pause", async () => {
      const { fixture, page, field } = await openLivePage();
      await freezeTime(page);
      for (const text of ["this is a test\n", "a test\n", "and/or\n"]) {
        await page.keyboard.type(text);
        expect(await page.locator("input:focus").count()).toBe(0);
        await page.clock.runFor(3_000);
      }
      // X is a shortcut only if it is held down.
      await page.keyboard.type("x/");
      await waitForNotice(page, "part of a text");
      await page.clock.runFor(3_000);
      await page.keyboard.type("/draft");
      expect(await field.inputValue()).toBe("draft");

      // Escape moves the focus to the Append button, which the Enter of a text must not press.
      await page.keyboard.press("Escape");
      await page.keyboard.type("oh\n");
      expect(await field.inputValue()).toBe("draft");
      await page.keyboard.press("Escape");
      await page.keyboard.press("Enter");
      await page.clock.resume();
      await waitForRegion(page, "Actions", "Done");
      expect(await readLog(fixture)).toEqual(["draft"]);
    });

    it("keeps the order if Enter repeats the text that has come back", async () => {
      const { fixture, page, field } = await openLivePage();
      const json = { outcome: "failed", message: "The disk is full." };
      await page.route(ACTION_URL, (route) => route.fulfill({ json }));
      await field.click();
      for (const text of ["red", "green"]) {
        await page.keyboard.type(`${text}\n`);
        await waitForRegion(page, PROBLEMS, `“${text}”`);
      }
      await page.unroute(ACTION_URL);
      await page.keyboard.press("Enter");
      await waitForRegion(page, "Logs", "green");
      expect(await readLog(fixture)).toEqual(["red", "green"]);
    });

    it("keeps the order if the cluster fails while an entry is in flight", async () => {
      const { fixture, page, field } = await openLivePage();
      const typed = Promise.withResolvers<void>();
      const json = { outcome: "failed", message: "There is no leader." };
      await page.route(ACTION_URL, (route) => typed.promise.then(() => route.fulfill({ json })));
      await field.click();
      await page.keyboard.type("red\n");
      await fixture.node(1).kill();
      await page.getByRole("button", { name: "Append", disabled: true }).waitFor();
      await page.keyboard.type("green\n");
      typed.resolve();
      await waitForRegion(page, PROBLEMS, /“red”.*“green”/);
    });

    it("keeps the focus in the field after Enter and after a click on Append", async () => {
      const { fixture, page, field } = await openLivePage();
      await page.keyboard.type("1/first\nsecond msg");
      expect(await field.inputValue()).toBe("second msg");
      await page.getByRole("button", { name: "Append" }).click();
      await page.keyboard.type("third");
      await page.keyboard.press("Escape");
      await page.keyboard.type("/ msg\n");
      await waitForRegion(page, "Logs", "third");
      expect(await readLog(fixture)).toEqual(["first", "second msg", "third msg"]);
    });

    it("stops no node if a text is typed outside the field", async () => {
      const { fixture, page } = await openLivePage();
      const actions: unknown[] = [];
      page.on("request", (request) => {
        if (request.url().includes("api/action")) actions.push(request.postDataJSON());
      });
      await page.keyboard.press("1");
      await freezeTime(page);
      await page.clock.runFor(100);
      for (const text of ["skip it", "msg", "risk", "sg is short", "sk"]) {
        await page.keyboard.type(text);
        if (text === "sk") await page.keyboard.press("Backspace");
        await page.clock.runFor(3_000);
        // S opens the dialog only as the first letter.
        const opensDialog = text.startsWith("s");
        expect(await page.getByRole("dialog").count(), text).toBe(Number(opensDialog));
        if (opensDialog) await page.getByRole("button", { name: "Cancel" }).click();
      }
      for (const text of ["skip", "msg"]) {
        await typeWithPauses(page, text, 2_500);
        expect(actions, text).toEqual([]);
        await page.getByRole("button", { name: "Cancel" }).click();
      }
      await page.keyboard.press("s");
      await page.getByRole("button", { name: "Stop gracefully" }).focus();
      await typeWithPauses(page, "no \n", 2_500);
      expect(actions).toEqual([]);

      await page.keyboard.down("k");
      await page.clock.resume();
      await fixture.node(1).exited;
      // The key repeats until it is released, and must not open the Keys view meanwhile.
      await page.keyboard.down("k");
      expect(await region(page, "Logs").count()).toBe(1);
    });

    it("restarts no node if a text is typed outside the field", async () => {
      const fixture = createFixture();
      const demo = fixture.start(["up", "--local", "3", "--ui"]);
      const page = await browser.open((await demo.waitForLine(/http:\S+#token=\w+/))[0], OPTIONS);
      await waitForVerdict(page, "Healthy");
      await fixture.mustRun(["stop", "3", "--kill"]);
      await page.keyboard.press("3");
      await page.getByRole("button", { name: "Restart", disabled: false }).waitFor();
      await freezeTime(page);
      await page.keyboard.type("run");
      await page.clock.runFor(3_000);
      expect(await region(page, "Actions").innerText()).not.toContain("Restart");
      await page.clock.resume();
      await pressKeyOf(page, "Restart");
      await waitForRegion(page, "Actions", "Done: Restarted node 3");
    });

    it("appends all of a long paste, or refuses it and names the limit", async () => {
      const { fixture, page, field } = await openLivePage();
      const longest = "語".repeat(10_000);
      await field.click();
      await paste(page, `${longest}!`);
      expect((await field.inputValue()).length).toBe(10_001);
      await page.keyboard.press("Enter");
      await waitForNotice(page, /10,001 characters.*at most 10,000/);
      await expectPresentable(page);
      await page.keyboard.press("Backspace");
      await page.keyboard.press("Enter");
      await waitForRegion(page, "Actions", "Done");
      expect(await readLog(fixture)).toEqual([longest]);

      await paste(page, "two\nlines");
      await waitForNotice(page, "several lines");
      expect(await field.inputValue()).toBe("");
    });

    it("keeps an unknown outcome through a restart, and retries without a duplicate", async () => {
      const fixture = createFixture();
      // The leader must not notice the loss of its follower before the append arrives.
      const demo = fixture.start(["up", "--local", "2", "--ui", "--election-timeout", "3s"]);
      const page = await browser.open((await demo.waitForLine(/http:\S+#token=\w+/))[0], OPTIONS);
      await waitForVerdict(page, "Healthy");
      const follower = page.locator('.node[data-role="follower"]');
      const id = Number(await follower.getAttribute("data-node"));
      await page.route(
        ACTION_URL,
        async (route) => {
          await fixture.mustRun(["stop", String(id), "--kill"]);
          await route.continue();
        },
        { times: 1 },
      );
      await page.keyboard.type("/maybe\n");
      await waitForRegion(page, PROBLEMS, "Outcome unknown");
      await page.keyboard.press("Escape");
      await actOnNode(page, id, "Restart");
      // A button beside "Done" would seem to dismiss that result, and not the entry.
      await waitForRegion(page, "Actions", /Done: Restarted(?![^]*Dismiss)/);
      await waitForVerdict(page, "Healthy");
      expect(await page.locator("main").innerText()).toMatch(/Outcome unknown.*“maybe”/s);
      await pressKeyOf(page, "Retry");
      await waitForRegion(page, "Actions", "already committed");
      await region(page, PROBLEMS).waitFor({ state: "detached" });
      expect(await readLog(fixture)).toEqual(["maybe"]);
      expect(await page.getByRole("textbox").inputValue()).toBe("");
    });

    it("makes no duplicate after a lost response, a failed retry and a dismissal", async () => {
      const { fixture, page, field } = await openLivePage();
      await page.route(ACTION_URL, (route) => route.fetch().then(() => route.abort()));
      await page.keyboard.type("/once\n");
      await waitForRegion(page, PROBLEMS, "Outcome unknown");
      await page.route(ACTION_URL, (route) => route.fulfill({ status: 400 }));
      await Promise.all([page.waitForResponse(ACTION_URL), field.press("Enter")]);
      await waitForRegion(page, "Actions", /Outcome unknown|Failed/);
      expect(await region(page, PROBLEMS).innerText()).toContain("Outcome unknown");

      await page.unroute(ACTION_URL);
      await page.getByRole("button", { name: "Dismiss" }).click();
      await region(page, PROBLEMS).waitFor({ state: "detached" });
      await field.press("Enter");
      await page.keyboard.type("next\n");
      await waitForRegion(page, "Actions", "Done");
      expect(await readLog(fixture)).toEqual(["once", "next"]);
    });

    it("does not advise raft ui after Ctrl-C has stopped a local cluster", async () => {
      const demo = createFixture().start(["up", "--local", "3", "--ui"]);
      const page = await browser.open((await demo.waitForLine(/http:\S+#token=\w+/))[0], OPTIONS);
      await waitForVerdict(page, "Healthy");
      await demo.stop("SIGINT");
      await waitForVerdict(page, "Disconnected");
      expect(await page.locator("main").innerText()).not.toContain("raft ui");
      await waitForRegion(page, PROBLEMS, "raft up --local has stopped");
    });
  });

  describe("in the Keys view", () => {
    async function openEditor() {
      const { fixture, page } = await openLivePage();
      await fixture.mustRun(["kv", "put", "color", "blue"]);
      await page.keyboard.press("k");
      await pressKeyOf(page, "New key");
      return { page, draft: page.getByRole("textbox", { name: "Your draft" }) };
    }

    it("keeps the draft if a text is typed outside the field", async () => {
      const { page, draft } = await openEditor();
      await draft.fill("precious");
      await freezeTime(page);
      for (const text of ["quiet", "iraq"]) {
        await page.keyboard.press("Escape");
        await page.keyboard.type(text);
        await page.clock.runFor(3_000);
        expect(await draft.count(), text).toBe(1);
      }
      await typeWithPauses(page, "quiet", 2_500);
      expect(await draft.count()).toBe(1);
      await page.getByRole("button", { name: "Discard" }).focus();
      await typeWithPauses(page, "to \n", 2_500);
      expect(await draft.count()).toBe(1);

      // The page never learns that a key was released in another window.
      await page.keyboard.down("q");
      await page.evaluate(`dispatchEvent(new Event("blur"))`);
      await page.clock.runFor(3_000);
      await page.keyboard.up("q");
      expect(await draft.count()).toBe(1);
      await waitForNotice(page, "Hold Q for a second");
      await page.keyboard.down("q");
      await page.clock.resume();
      await draft.waitFor({ state: "detached" });
    });

    it("accepts no conflict if a text is typed outside the field", async () => {
      const { page, draft } = await openEditor();
      await page.getByRole("textbox", { name: "Name of the new key" }).fill("color");
      await draft.fill("mine");
      const accept = page.getByRole("button", { name: "Continue with my draft", disabled: false });
      await accept.waitFor();
      await freezeTime(page);
      for (const text of ["much", "come"]) {
        await page.keyboard.press("Escape");
        await page.keyboard.type(text);
      }
      expect(await draft.inputValue()).toBe("mine");
      await page.clock.runFor(3_000);
      expect(await page.getByRole("button", { name: "Continue with my draft" }).count()).toBe(1);
    });

    it("says why a disabled control does nothing", async () => {
      const { page } = await openEditor();
      const button = (name: string) => page.getByRole("button", { name });
      await expectReason(button("Previous"), "This is the first page");
      await expectReason(button("Save"), "Enter the name of the key");
      await expectReason(button("color"), "Save or discard your edit first");
      const box = page.getByRole("checkbox", { name: "Use escapes" });
      await box.check();
      await page.getByRole("textbox", { name: "Name of the new key" }).fill(String.raw`\xff`);
      await expectReason(box, "without escapes");
      expect(await box.isChecked()).toBe(true);
      await button("Next").press("u");
      await waitForNotice(page, "already has all keys");
    });
  });

  describe("in the playground", () => {
    async function openPlayground() {
      const page = await browser.open(await writeSimulation("--scenario", "election"), OPTIONS);
      const driver = new PlaygroundDriver(page);
      await driver.waitUntilReady();
      return { page, driver, field: page.getByRole("textbox", { name: "Entry" }) };
    }

    it("replaces its suggestion, even after a click into the focused field", async () => {
      const { page, driver, field } = await openPlayground();
      await page.keyboard.press("End");
      await page.keyboard.press("1");
      await field.click();
      await page.keyboard.type("one\n");
      await driver.waitUntilReady();
      await field.click();
      await page.keyboard.type("two");
      expect(await field.inputValue()).toBe("two");
    });

    it("sends its suggestion with the button, but not with a second Enter", async () => {
      const { page, driver, field } = await openPlayground();
      await page.keyboard.press("End");
      await page.keyboard.press("1");
      await field.click();
      await page.keyboard.type("red\n\n");
      await driver.waitUntilReady();
      expect(page.url().match(/send/g)).toHaveLength(1);
      await waitForNotice(page, "Type a text first");
      const suggestion = await field.inputValue();
      await driver.press("Send");
      expect(page.url()).toMatch(new RegExp(`red.*${suggestion}`));
    });

    it("sends one entry after another, and refuses a long one without cutting it", async () => {
      const { page, driver, field } = await openPlayground();
      await page.keyboard.press("End");
      await page.keyboard.press("1");
      await field.click();
      await page.keyboard.type("red\ngreen\nmore than twenty characters");
      expect(await field.inputValue()).toBe("more than twenty characters");
      await driver.waitUntilReady();
      await page.keyboard.press("Enter");
      await waitForNotice(page, "at most 20 characters");
      await driver.press("Share");
      expect(await page.getByRole("textbox", { name: "Link", exact: true }).inputValue()).toMatch(
        /red.*green/,
      );
    });

    it("says why a disabled control does nothing", async () => {
      const { page, field } = await openPlayground();
      const button = (name: string) => page.getByRole("button", { name, exact: true });
      await expectReason(button("Undo"), "nothing to undo");
      await page.keyboard.press("o");
      await waitForNotice(page, "not changed this run");
      await page.keyboard.press("u");
      await waitForNotice(page, "nothing to undo");
      await expectReason(button("Previous step"), "This is the first step");
      await page.keyboard.press("End");
      await page.keyboard.press("1");
      await field.fill("");
      await expectReason(button("Send"), "An entry needs a text");
    });
  });
});
