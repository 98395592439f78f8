/** Tests the live view of `raft ui` in a real browser, with the executable and real nodes. */

import { spawnSync } from "node:child_process";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import type { Locator, Page } from "playwright-core";
import { describe, expect, it, onTestFinished } from "vitest";
import {
  BrowserFixture,
  findAccessibilityViolations,
  lacksBrowser,
  measureOverflow,
  type PageOptions,
  VIEWPORTS,
} from "../support/browser/browser-fixture.ts";
import {
  actOnNode,
  holdKey,
  pressKeyOf,
  region,
  servePage,
  stepReplay,
  typeEntry,
  waitForRegion,
  waitForRole,
  waitForVerdict,
} from "../support/browser/live-page.ts";
import {
  createFixture,
  type ProcessFixture,
  startCluster,
} from "../support/e2e/cluster-fixture.ts";
import { occupyPort } from "../support/e2e/http-fixture.ts";

/** An election timeout so long that a busy machine alone does not cause an election. */
const STABLE = ["--election-timeout", "1s"];

/** What Chromium logs for a request that fails or is rejected. */
const FAILED_REQUEST = /Failed to load resource/;

const MARKUP = "<img src=x onerror=alert(1)>";

const canSetHostName = spawnSync("unshare", ["--uts", "true"]).status === 0;
if (!canSetHostName) console.warn("skipped: a hostile host name ('unshare --uts' needs root)");

/** Checks that the page fits into its window and that axe finds no violation. */
async function expectPresentable(page: Page): Promise<void> {
  const { right, down } = await measureOverflow(page);
  expect(right).toBe(0);
  if (page.viewportSize()!.width === VIEWPORTS.projector.width) expect(down).toBe(0);
  expect(await findAccessibilityViolations(page)).toEqual([]);
}

/** Checks the page on the narrowest phone and in the dark theme, and restores the window. */
async function expectPresentableOnPhone(page: Page): Promise<void> {
  await page.setViewportSize(VIEWPORTS.narrowPhone);
  await page.emulateMedia({ colorScheme: "dark" });
  await page.locator('html[data-theme="dark"]').waitFor();
  await expectPresentable(page);
  await page.setViewportSize(VIEWPORTS.projector);
  await page.emulateMedia({ colorScheme: "light" });
  await page.locator('html[data-theme="light"]').waitFor();
}

function waitForFocus(element: Locator): Promise<void> {
  return element.and(element.page().locator(":focus")).waitFor();
}

describe.skipIf(lacksBrowser("the live view"))("the live view", () => {
  const browser = new BrowserFixture();

  async function openPage(fixture: ProcessFixture, flags: string[] = [], options?: PageOptions) {
    const served = await servePage(fixture, ...flags);
    return { ...served, page: await browser.open(served.url, options) };
  }

  it("shows the size of the store, and a service that is down", async () => {
    const fixture = createFixture();
    const { port, release } = await occupyPort();
    fixture.up(1, "--size", "1", "--etcd", String(port));
    const { page } = await openPage(fixture);
    await waitForVerdict(page, "Degraded");
    await waitForRegion(page, "Node processes", /store 0% full 0 keys.*store down node 1/);
    await waitForRegion(page, "Problems and remedies", "The store service of node 1 is down");
    await expectPresentable(page);
    await expectPresentableOnPhone(page);
    release();
    await waitForVerdict(page, "Healthy");
    await waitForRegion(page, "Node processes", "store serving node 1");
  });

  it("shows the nodes, logs and panels of a cluster, and appends an entry", async () => {
    const fixture = await startCluster(3, ...STABLE);
    const { page } = await openPage(fixture);
    const [leader, ...followers] = await fixture.roles();
    await waitForVerdict(page, "Healthy");
    await waitForRegion(page, "Health", "3 of 3 voters available");
    await waitForRole(page, leader, "leader");
    for (const id of followers)
      await waitForRegion(
        page,
        "Cluster",
        new RegExp(`Node ${id}: follower, term \\d+, election timer at \\d+ of \\d+ ms, host `),
      );
    await waitForRegion(page, "Locks", "No lock is held");
    await waitForRegion(page, "Commit rate", /\d entries\/s/);
    await waitForRegion(page, "Commit latency", "not measured");
    await expectPresentable(page);

    fixture.start(["lock", "printer", "--", "sleep", "600"]);
    const client = await fixture.client();
    const counter = { initial: () => ({ value: 0 }), apply: () => null };
    await (await client.replicate("counter", counter)).propose(null);
    await page.locator("[data-log] .entry-text", { hasText: "counter null" }).first().waitFor();
    await typeEntry(page, "hello");
    await waitForRegion(page, "Actions", /Done: Entry \d+ was committed/);
    expect(await page.getByRole("textbox").inputValue()).toBe("");
    expect(await fixture.mustRun(["log"])).toContain("hello");
    for (const id of fixture.ids)
      await page
        .locator(`[data-log="${id}"] [data-status="committed"]`, { hasText: "hello" })
        .waitFor();
    await waitForRegion(page, "Locks", /printer held by ana@.*, token \d+/);
    await waitForRegion(page, "Commit latency", /\d ms/);
    await region(page, "Commit rate")
      .getByRole("img", { name: /Highest value: (?!0 )/ })
      .waitFor();
    await expectPresentable(page);
    await expectPresentableOnPhone(page);

    // A paused view keeps its picture, although the page has received the next entry.
    await page.locator(`[data-log="${leader}"] td`, { hasText: "hello" }).click();
    await waitForRegion(page, "Inspector", /committed.*commandhello.*disk ofnodes 1, 2, 3/);
    await pressKeyOf(page, "Pause");
    await waitForVerdict(page, "Paused");
    await waitForRegion(page, "Inspector", "committed (not current)");
    await client.send("unseen");
    await page.waitForResponse(async (response) => (await response.text()).includes("unseen"));
    await expectPresentable(page);
    expect(await page.locator("main").innerText()).not.toContain("unseen");
    await pressKeyOf(page, "Resume");
    await waitForRegion(page, "Logs", "unseen");

    // The diagram takes the focus from an entry that leaves the table.
    await region(page, "Logs").getByRole("button").first().focus();
    await client.send(Array.from({ length: 20 }, () => "filler"));
    await waitForFocus(region(page, "Cluster"));
    await waitForRegion(page, "Inspector", "commandhello");
  });

  it("folds the lease checkpoints of a new leader, and keeps the users' entries", async () => {
    const fixture = await startCluster(3, ...STABLE);
    await fixture.mustRun(["kv", "put", "owner", "ana", "--ttl", "5m"]);
    await fixture.mustRun(["send", "my-entry"]);
    await fixture.mustRun(["stop", "leader", "--kill"]);
    const { page } = await openPage(fixture);
    await waitForRegion(page, "Logs", /put owner.*my-entry.*no-op.*([3-9]|\d\d) internal/);
    expect(await page.locator("main").innerText()).not.toContain("checkpoint");
    await page
      .getByRole("button", { name: /the first of \d+ internal/ })
      .last()
      .click();
    await waitForRegion(page, "Inspector", /^Entry \d+ of node.*checkpoint/);
    await expectPresentable(page);
    await expectPresentableOnPhone(page);
  });

  it("transfers leadership, kills the leader and replays the election both ways", async () => {
    const fixture = await startCluster(3, ...STABLE);
    const { page } = await openPage(fixture);
    const [first, chosen = 0] = await fixture.roles();
    await waitForRole(page, first, "leader");
    await waitForVerdict(page, "Healthy");
    await actOnNode(page, chosen, "Make leader");
    await waitForRegion(page, "Actions", `Done: Node ${chosen} is now the leader`);
    await waitForRole(page, chosen, "leader");
    await holdKey(page, "l");
    await waitForRegion(page, "Inspector", `Node ${chosen} is already the leader`);
    await expectPresentable(page);
    const { term } = await fixture.leader(1);

    const stopButton = page.getByRole("button", { name: "Stop or kill" });
    const placeBefore = await stopButton.boundingBox();
    const { width } = (await region(page, "Logs").boundingBox())!;
    const dialog = page.getByRole("dialog", { name: `Stop node ${chosen} on ` });
    await stopButton.click();
    await dialog.getByText("This page cannot start it again").waitFor();
    expect(await dialog.innerText()).not.toContain("quorum");
    // The focus starts on a button that does no harm.
    await page.keyboard.press("Enter");
    await dialog.waitFor({ state: "detached" });
    await actOnNode(page, chosen, "Stop or kill");
    await pressKeyOf(page, "Kill, like a power failure");
    await fixture.node(chosen).exited;
    const next = await fixture.leader(term);
    await waitForRole(page, chosen, "killed");
    await waitForRole(page, next.id, "leader");
    await waitForVerdict(page, "Degraded");
    await waitForRegion(page, "Problems and remedies", `Start node ${chosen} again`);
    await holdKey(page, "r");
    await waitForRegion(page, "Inspector", `This page cannot start node ${chosen}`);
    expect(await stopButton.boundingBox()).toEqual(placeBefore);
    expect(await region(page, "Logs").boundingBox()).toMatchObject({ width });
    await expectPresentable(page);

    await pressKeyOf(page, "Replay the election");
    const sentences = [await page.locator(".sentence").innerText()];
    expect(sentences[0]).toMatch(new RegExp(`${chosen} is killed`));
    while (!sentences.at(-1)!.includes(`Node ${next.id} becomes the leader`))
      sentences.push(await stepReplay(page, "ArrowRight"));
    expect(sentences.join("\n")).toMatch(/election timer.*pre-vote.*votes for node/s);
    await waitForRole(page, next.id, "leader");
    await page.keyboard.press(String(next.id));
    await waitForRegion(page, "Inspector", /leader.*currentTerm.*follower\d+matchIndex\d+$/);
    await expectPresentable(page);
    for (const sentence of sentences.toReversed().slice(1))
      expect(await stepReplay(page, "ArrowLeft")).toBe(sentence);
    await waitForRole(page, next.id, "follower");

    // The replay grows while it is open, and stays at its step.
    const position = await page.locator(".position b").innerText();
    await fixture.mustRun(["send", "later"]);
    await page.locator(".position b").filter({ hasNotText: position }).waitFor();
    expect(await page.locator(".sentence").innerText()).toBe(sentences[0]);
  });

  it.each(["mouse", "keyboard"])(
    "stops a follower, appends, restarts it and shows it catch up, by %s",
    async (device) => {
      const fixture = createFixture();
      const demo = fixture.start(["up", "--local", "3", "--ui", ...STABLE]);
      const page = await browser.open((await demo.waitForLine(/http:\S+#token=\w+/))[0]);
      await waitForVerdict(page, "Healthy");
      const id = await page
        .locator('.node[data-role="follower"]')
        .first()
        .getAttribute("data-node");
      const button = (name: string) => page.getByRole("button", { name });
      const activate = async (target: Locator, tabKey = "Tab") => {
        if (device === "mouse") return target.click();
        await target.and(page.locator(':not([aria-disabled="true"])')).waitFor();
        for (let tabs = 0; (await target.and(page.locator(":focus")).count()) === 0; tabs++) {
          expect(tabs).toBeLessThan(12);
          await page.keyboard.press(tabKey);
        }
        await page.keyboard.press("Enter");
      };
      const expectFocus = async (target: Locator) => {
        if (device === "keyboard") await waitForFocus(target);
      };

      await activate(button(`Node ${id}:`));
      await expectFocus(region(page, "Inspector"));
      await activate(button("Stop or kill"));
      const question = await page.getByRole("dialog").innerText();
      expect(question).toContain("is not the leader. You can restart it");
      expect(question).not.toMatch(/quorum|leadership|election/);
      await activate(button("Stop gracefully"));
      await waitForRegion(page, "Inspector", `Node ${id} stopped, last known state`);
      await expectFocus(button("Stop or kill"));

      await activate(page.getByRole("textbox"));
      await page.keyboard.type("missed");
      await activate(button("Append"));
      const copies = page.locator('[data-status="committed"]', { hasText: "missed" });
      await copies.nth(1).waitFor();
      expect(await page.locator(`[data-log="${id}"]`).innerText()).not.toContain("missed");
      await expectFocus(button("Append"));
      await expectPresentable(page);

      await activate(button("Restart"), "Shift+Tab");
      await copies.nth(2).waitFor();
      await waitForRegion(page, "Inspector", `Node ${id} follower`);
      await waitForVerdict(page, "Healthy");
      await expectFocus(button("Restart"));
      await activate(button("Close the inspector"));
      await region(page, "Locks").waitFor();
      await expectFocus(button(`Node ${id}:`));
    },
  );

  it("restarts the nodes of a local cluster with their services, even after three kills", async () => {
    const fixture = createFixture();
    const demo = fixture.start(["up", "--local", "3", "--ui", "--etcd", "0", ...STABLE]);
    const page = await browser.open((await demo.waitForLine(/http:\S+#token=\w+/))[0]);
    await waitForVerdict(page, "Healthy");
    await fixture.mustRun(["kv", "put", "color", "blue"]);
    await page.keyboard.press("1");
    await holdKey(page, "r");
    await waitForRegion(page, "Inspector", "Node 1 is still running");
    for (const id of ["1", "2"]) await fixture.mustRun(["stop", id, "--kill"]);
    await waitForVerdict(page, "No leader");
    await waitForRegion(
      page,
      "Problems and remedies",
      /^Nodes 1 and 2 are not running.*in the Live view, and press “Restart”/,
    );
    expect(await page.locator("main").innerText()).not.toMatch(/--local|partitioned/);
    await fixture.mustRun(["stop", "3", "--kill"]);
    await waitForVerdict(page, "Stopped");
    await expectPresentableOnPhone(page);

    await expectPresentable(page);
    for (const id of [3, 1, 2]) {
      await actOnNode(page, id, "Restart");
      await waitForRegion(page, "Actions", `Done: Restarted node ${id}`);
    }
    await waitForVerdict(page, "Healthy");
    expect(await fixture.mustRun(["kv", "get", "color"])).toContain("blue");
    await page.keyboard.press("Escape");
    await waitForRegion(page, "Node processes", /store serving nodes 1, 2/);
    await waitForRegion(page, "Node processes", "ui serving node 3");
    await page.close();
    expect(await demo.stop("SIGINT")).toBe(130);
  });

  it("copies a suggested command", async () => {
    const permissions = ["clipboard-read", "clipboard-write"];
    const fixture = createFixture({ env: { RAFT_CLUSTER: "" } });
    const { page } = await openPage(fixture, ["--timeout", "1s"], { permissions });
    await page.getByRole("button", { name: /^Copy: .* up --local 3/ }).click();
    await page.getByRole("button", { name: /^Copied/ }).waitFor();
    expect(await page.evaluate("navigator.clipboard.readText()")).toContain("up --local 3");
  });

  it("follows a cluster that bootstraps, loses its quorum, disappears and returns", async () => {
    const fixture = createFixture();
    const flags = ["--size", "2", ...STABLE];
    fixture.up(1, ...flags);
    const { page } = await openPage(fixture, ["--timeout", "1s"]);
    await waitForVerdict(page, "Not bootstrapped");
    await waitForRegion(page, "Problems and remedies", "--id 2");
    await expectPresentable(page);
    fixture.up(2, ...flags);
    await waitForVerdict(page, "Healthy");
    const [leader, follower = 0] = await fixture.roles();
    await waitForRole(page, leader, "leader");

    await actOnNode(page, leader, "Stop or kill");
    await page.getByRole("dialog").getByText("The cluster will have no quorum").waitFor();
    await expectPresentableOnPhone(page);
    await pressKeyOf(page, "Stop gracefully");
    await waitForRole(page, leader, "stopped");
    await waitForVerdict(page, "No leader");
    await page.getByRole("button", { name: "Stop or kill", disabled: true }).waitFor();
    await page.getByRole("button", { name: "Append", disabled: true }).waitFor();
    await page.keyboard.type("/patient\n");
    await waitForRegion(page, "Actions", "Without a leader, the page cannot append");
    expect(await page.getByRole("textbox").inputValue()).toBe("patient");
    await expectPresentable(page);
    await page.keyboard.press("Escape");

    await fixture.node(follower).kill();
    await waitForVerdict(page, "Unreachable");
    await waitForRegion(page, "Cluster", "Not current");
    await expectPresentable(page);
    await pressKeyOf(page, "Replay the election");
    await stepReplay(page, "ArrowLeft");
    await page.getByText("Now: Unreachable").waitFor();
    await page.keyboard.press("v");

    for (const id of fixture.ids) fixture.restart(id);
    await waitForVerdict(page, "Healthy");
    expect(await region(page, "Cluster").innerText()).not.toContain("Not current");
    expect(await page.getByRole("textbox").inputValue()).toBe("patient");
  });

  it("shows an entry without a quorum as uncommitted, and explains its unknown outcome", async () => {
    // The leader must not notice the loss of its follower before the append arrives.
    const fixture = await startCluster(2, "--election-timeout", "3s");
    const { page } = await openPage(fixture, ["--timeout", "2s"]);
    const [leader, follower = 0] = await fixture.roles();
    await waitForVerdict(page, "Healthy");
    await fixture.node(follower).pause();
    await page.keyboard.type("/maybe\n");
    await waitForRegion(page, "Problems and remedies", "may still be committed");
    const advice = await region(page, "Problems and remedies").innerText();
    expect(advice.match(/outcome unknown/gi)).toHaveLength(1);
    expect(advice).toMatch(/^Outcome unknown at \d\d:\d\d:\d\d: The entry was sent/m);
    expect(advice).not.toContain("request ID");
    const entry = page.locator(`[data-log="${leader}"] [data-status]`, { hasText: "maybe" });
    expect(await entry.getAttribute("data-status")).not.toBe("committed");
    await expectPresentable(page);

    // Outside the field, the keys are shortcuts. New text replaces the text that has come back.
    await page.keyboard.press("Escape");
    await holdKey(page, "x");
    await page.locator(".live-result:not([data-outcome])").waitFor({ state: "attached" });
    await page.keyboard.type("/next");
    expect(await page.getByRole("textbox").inputValue()).toBe("next");
  });

  it("needs the token, hides it, and survives a restart of raft ui", async () => {
    const fixture = await startCluster(1);
    await fixture.mustRun(["send", "secret"]);
    const { server, url } = await servePage(fixture);
    const { origin, port } = new URL(url);
    const page = await browser.open(origin, { expectedErrors: FAILED_REQUEST });
    await waitForVerdict(page, "No token");
    await expectPresentable(page);
    await page.goto(`${origin}/#token=0123`);
    await waitForVerdict(page, "Wrong token");
    expect(await page.content()).not.toContain("secret");

    await page.goto(url);
    await waitForRegion(page, "Logs", "secret");
    expect(page.url()).toBe(`${origin}/`);
    await page.reload();
    await waitForRole(page, 1, "leader");
    await expectPresentable(page);

    // The response to this append never arrives.
    await server.pause();
    await typeEntry(page, "maybe");
    await waitForRegion(page, "Actions", "Appending the entry");
    await server.kill();
    await waitForVerdict(page, "Disconnected");
    await waitForRegion(page, "Problems and remedies", /Outcome unknown.*may still be committed/);
    await waitForRegion(page, "Cluster", "Not current");
    await expectPresentable(page);
    await page.keyboard.press("v");
    await stepReplay(page, "ArrowRight");
    await page.keyboard.press("v");

    const restarted = await servePage(fixture, "--port", port);
    await waitForVerdict(page, "Token expired");
    await page.goto(restarted.url);
    await waitForVerdict(page, "Healthy");
    expect(await page.getByRole("textbox").inputValue()).toBe("maybe");
  });

  it("can be driven by keys alone, starts afresh with a new cluster, and closes stale dialogs", async () => {
    const fixture = await startCluster(1);
    const { page, server } = await openPage(fixture, [], { expectedErrors: FAILED_REQUEST });
    await page.clock.install();
    await waitForRole(page, 1, "leader");
    await page.keyboard.type("/stale\n");
    await page.keyboard.press("Escape");
    await waitForRegion(page, "Actions", "Done: Entry");
    await waitForRegion(page, "Logs", "stale");
    await page.clock.fastForward(10_000);
    await page.locator(".live-result:not([data-outcome])").waitFor({ state: "attached" });
    await waitForVerdict(page, "Healthy");

    await actOnNode(page, 1, "Stop or kill");
    await page.getByRole("dialog").waitFor();
    await fixture.mustRun(["stop", "all"]);
    await fixture.mustRun(["wipe", "all", "--yes"]);
    fixture.up(1, "--size", "1");
    await waitForRegion(page, "Actions", "the page has started afresh");
    await waitForRole(page, 1, "leader");
    expect(await page.getByRole("dialog").count()).toBe(0);
    await pressKeyOf(page, "Replay the election");
    await page.keyboard.press("End");
    await page.locator(".sentence").waitFor();
    expect(await page.locator("main").innerText()).not.toContain("stale");
    await page.keyboard.press("v");

    await actOnNode(page, 1, "Stop or kill");
    await page.getByRole("dialog").waitFor();
    await server.kill();
    await page.getByRole("dialog").waitFor({ state: "detached" });
    await waitForRegion(page, "Problems and remedies", `raft ui --cluster ${fixture.cluster}`);
  });

  it("lets a client key append, but not stop a node", async () => {
    const fixture = createFixture();
    await fixture.mustRun(["key", "new", "--key-file", "raft.key"]);
    await fixture.mustRun(["key", "client", "--key-file", "raft.key"]);
    await fixture.bootstrap(1, "--key-file", "raft.key");
    const { page } = await openPage(fixture, ["--key-file", "client.key"]);
    await waitForRole(page, 1, "leader");
    await waitForRegion(page, "Actions", "to inspect it");
    await page.keyboard.press("1");
    await page.getByRole("button", { name: "Stop or kill", disabled: true }).press("Enter");
    await waitForRegion(page, "Inspector", "A client key cannot");
    await expectPresentable(page);
    expect(await page.getByRole("dialog").count()).toBe(0);
    await typeEntry(page, "allowed");
    await waitForRegion(page, "Logs", "allowed");
    expect(fixture.node(1).isRunning).toBe(true);
  });

  it("cannot be read, used or framed by a page from another origin, even with the token", async () => {
    const fixture = await startCluster(1);
    const { url } = await servePage(fixture);
    const { origin, hash } = new URL(url);
    const site = createServer((_, response) => response.end("<!doctype html>"));
    onTestFinished(() => void site.close());
    await new Promise<void>((resolve) => site.listen(0, "127.0.0.1", resolve));
    const page = await browser.open(`http://127.0.0.1:${(site.address() as AddressInfo).port}`, {
      expectedErrors: /CORS|Failed to load resource|frame-ancestors/,
      expectedOrigin: origin,
    });
    const headers = { Authorization: `Bearer ${hash.replace("#token=", "")}` };
    const append = (text: string) => ({
      method: "POST",
      headers,
      body: JSON.stringify({ type: "append", text }),
    });
    const attempt = (path: string, init: object) =>
      page.evaluate(
        `fetch("${origin}${path}", ${JSON.stringify(init)}).then((response) => response.text(), () => "")`,
      );
    for (const mode of ["cors", "no-cors"]) {
      expect(await attempt("/api/live?cursor=0", { headers, mode })).toBe("");
      expect(await attempt("/api/action", { ...append("forged"), mode })).toBe("");
    }
    await page.setContent(`<iframe src="${url}"></iframe>`);
    expect(await page.frameLocator("iframe").locator("#app").count()).toBe(0);

    // The same request succeeds from the page's own origin.
    await page.goto(url);
    expect(await attempt("/api/action", append("genuine"))).toContain("done");
    expect(await fixture.mustRun(["log"])).toMatch(/^\d+ +genuine\n$/);
  });

  it("shows markup and control characters in entries and lock names as text", async () => {
    const fixture = await startCluster(1);
    await (await fixture.client()).send([`\u202Eab\x1b[2J\n${"W".repeat(500)}`, MARKUP]);
    fixture.start(["lock", `${MARKUP}${"W".repeat(30)}`, "--", "sleep", "600"]);
    const { page } = await openPage(fixture);
    await waitForRegion(page, "Logs", MARKUP);
    await waitForRegion(page, "Logs", String.raw`\u202eab\x1b[2J\nWWW`);
    await waitForRegion(page, "Locks", MARKUP);
    await expectPresentable(page);
    await expectPresentableOnPhone(page);
    expect(await page.locator("img").count()).toBe(0);
    await page.locator("td", { hasText: "u202eab" }).click();
    await waitForRegion(page, "Inspector", String.raw`command\u202eab\x1b[2J\nWWW`);
    expect(await page.locator("img").count()).toBe(0);
    expect(await page.locator("#app").innerHTML()).not.toContain("\u202E");
    await expectPresentable(page);
    await expectPresentableOnPhone(page);
  });

  it.skipIf(!canSetHostName)(
    "shows a long host name with markup and control characters as text",
    async () => {
      const fixture = createFixture();
      const setHostName = 'printf %s "$HOST" >/proc/sys/kernel/hostname && exec "$@"';
      fixture.start(["up", "--id", "1", "--size", "1"], {
        wrapper: ["unshare", "--uts", "sh", "-c", setHostName, "sh"],
        env: { HOST: `${MARKUP}\u202E\x1b${"W".repeat(30)}` },
      });
      const { page } = await openPage(fixture);
      await page.locator(".node-host", { hasText: "<img src=x" }).waitFor();
      await actOnNode(page, 1, "Stop or kill");
      await page.getByRole("dialog", { name: String.raw`on ${MARKUP}\u202e\x1bWWW` }).waitFor();
      expect(await page.locator("img").count()).toBe(0);
      await expectPresentableOnPhone(page);
    },
  );

  it("fits nine nodes on a projector, and says when they are too busy to record everything", async () => {
    const fixture = await startCluster(9, ...STABLE);
    const { page } = await openPage(fixture);
    await waitForRegion(page, "Health", "9 of 9 voters available");
    await page.locator('.node[data-role="follower"]').nth(7).waitFor();
    expect(await page.locator("[data-log]").count()).toBe(9);
    await expectPresentable(page);
    await expectPresentableOnPhone(page);
    const [, follower = 0] = await fixture.roles();
    await actOnNode(page, follower, "Make leader");
    await waitForRegion(page, "Inspector", /leader.*matchIndex/);
    await expectPresentable(page);
    await expectPresentableOnPhone(page);

    // The leader of nine nodes has the most events per append, so it starts to sample soonest.
    const client = await fixture.client();
    const sampling = page.getByText("The cluster is busy, so the replay shows a sample");
    while (!(await sampling.isVisible()))
      for (let count = 0; count < 20; count++) await client.send("load");
    await sampling.waitFor({ state: "detached" });
    await pressKeyOf(page, "Replay the election");
    await page.getByText("The cluster was busy, so the replay shows a sample").waitFor();
    await expectPresentable(page);
  });

  it("says that a node's buffer has overflowed, and still replays the rest", async () => {
    const fixture = await startCluster(2, ...STABLE);
    const client = await fixture.client();
    // A node never samples elections, so they fill its buffer fastest.
    while ((await client.trace(1)).firstSequence === 0)
      for (let count = 0; count < 20; count++) await client.transferLeadership();
    // With an empty buffer in node 2, the page has room for all the events of node 1.
    await fixture.node(2).kill();
    fixture.restart(2);
    const { page } = await openPage(fixture);
    await waitForRegion(page, "Actions", "A buffer overflowed");
    await pressKeyOf(page, "Replay the election");
    await page.locator("header").getByText("A buffer overflowed").waitFor();
    await stepReplay(page, "ArrowLeft");
    await expectPresentable(page);
  });
});
