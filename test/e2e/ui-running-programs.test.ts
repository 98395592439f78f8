/** Tests in a real browser how the live page treats locks, registrations and the user's text. */

import type { Page } from "playwright-core";
import { describe, expect, it } from "vitest";
import type { LiveUpdate } from "../../src/web/portable/api.ts";
import {
  BrowserFixture,
  expectPresentable,
  lacksBrowser,
} from "../support/browser/browser-fixture.ts";
import { region, servePage, waitForRegion, waitForVerdict } from "../support/browser/live-page.ts";
import {
  executable,
  type ProcessFixture,
  type RunningProcess,
  startCluster,
  until,
} from "../support/e2e/cluster-fixture.ts";

const PATIENT = { env: { RAFT_TIMEOUT: "60s" } };
/** A job that prints its process ID, and runs until it reads a line. */
const JOB = "echo started $$; read line";
const KEEPER_WARNING = /If a program keeps this key.*writes its own value again/;

const button = (page: Page, name: string, disabled = false) =>
  page.getByRole("button", { name, exact: true, disabled });
const row = (page: Page, text: string) =>
  region(page, "Keys").locator(".keys-row", { hasText: text });
const waitForKey = (page: Page, text: string | RegExp) => waitForRegion(page, "Selected key", text);
const waitForDialog = (page: Page, text: RegExp) =>
  page.getByRole("dialog").filter({ hasText: text }).waitFor();
const waitForNoStatus = (page: Page) =>
  page.locator(".keys-status:empty").waitFor({ state: "attached" });

/** Runs a script under a lock whose TTL outlasts the test. `$0` is the executable. */
function startLock(fixture: ProcessFixture, script: string, ...flags: string[]): RunningProcess {
  const command = ["sh", "-c", script, executable];
  return fixture.start(["lock", "nightly", "--ttl", "600s", ...flags, "--", ...command], PATIENT);
}

/**
 * Waits until {@link JOB} starts, from line `from` of the output on, and returns its process ID.
 */
async function waitForJob(lock: RunningProcess, from = 0): Promise<number> {
  return Number((await lock.waitForLine(/^started (\d+)$/, undefined, from))[1]);
}

/** Deletes the key of a row, after the dialog has stated the `effect`. */
async function deleteRow(page: Page, text: string, effect: RegExp): Promise<void> {
  await row(page, text).click();
  await button(page, "Delete").click();
  await waitForDialog(page, effect);
  await page.getByRole("dialog").getByRole("button", { name: "Delete", disabled: false }).click();
  await waitForKey(page, "Deleted at revision");
}

/** Saves a value in the key of a row, after the editor has stated the `effect`. */
async function editRow(page: Page, text: string, value: string, effect: RegExp): Promise<void> {
  await row(page, text).click();
  await button(page, "Edit").click();
  await waitForKey(page, effect);
  await page.locator("textarea").fill(value);
  await button(page, "Save").click();
  await waitForKey(page, "Saved at revision");
}

describe.skipIf(lacksBrowser("the live page"))("the live page", () => {
  const browser = new BrowserFixture();

  async function openPage(view: "Live" | "Keys") {
    const fixture = await startCluster(1);
    const client = await fixture.client({ timeoutMs: 60_000 });
    const { url } = await servePage(fixture);
    const page = await browser.open(url, { expectedErrors: /Failed to load resource/ });
    await waitForVerdict(page, "Healthy");
    await button(page, view).click();
    return { fixture, client, kv: client.kv, page };
  }

  it("tells a lock's holder from its waiters, and restores neither", async () => {
    const { kv, page } = await openPage("Keys");
    const { id: lease } = await kv.grantLease(600_000);
    // The oldest key holds the lock, although it is not the first in the list.
    await kv.put("locks/nightly/b", "ana@lab", { lease });
    await kv.put("locks/nightly/a", "ben@lab", { lease });
    await row(page, "nightly/a").filter({ hasText: "waiting" }).click();
    await button(page, "Delete").click();
    await waitForDialog(page, /cancels nothing/);
    await button(page, "Cancel").click();
    await button(page, "Live").click();
    await waitForRegion(page, "Locks", /nightly 1 waiting, held by ana@lab/);
    await waitForRegion(page, "Node processes", "store serving");

    await button(page, "Keys").click();
    await row(page, "nightly/b").filter({ hasText: "holder" }).click();
    await waitForKey(page, "Current value");
    await button(page, "Edit", true).waitFor();
    await button(page, "Delete").click();
    await waitForDialog(page, /holds a lock/);
    await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
    await row(page, "nightly/a").filter({ hasText: "holder" }).waitFor();
    await waitForKey(page, /no longer exists.*belong to locks/);
    await button(page, "Restore", true).waitFor();
  });

  it("says that deleting a waiter cancels nothing, and that stopping it does", async () => {
    const { fixture, kv, page } = await openPage("Keys");
    const holder = startLock(fixture, JOB);
    await waitForJob(holder);
    const waiter = startLock(fixture, JOB);
    await deleteRow(page, "waiting", /cancels nothing.*queue again.*stop it on its machine/);
    holder.write("done\n");
    await waitForJob(waiter);

    const stopped = startLock(fixture, JOB);
    await row(page, "waiting").waitFor();
    await stopped.stop();
    waiter.write("done\n");
    await waiter.exited;
    expect((await kv.list({ prefix: "locks/" })).count).toBe(0);
    expect(stopped.stdoutLines).toEqual([]);
  });

  it("says that deleting a holder kills its command, which can overlap with the next", async () => {
    const { fixture, page } = await openPage("Keys");
    const holder = startLock(fixture, `trap "" TERM; ${JOB}`);
    const pid = await waitForJob(holder);
    const waiter = startLock(fixture, JOB);
    await row(page, "waiting").waitFor();
    await holder.pause();
    await deleteRow(page, "holder", /even if the holder still runs.*kills its command/);
    await waitForJob(waiter);
    expect(() => process.kill(pid, 0)).not.toThrow();
    holder.resume();
    await holder.exited;
    expect(() => process.kill(pid, 0)).toThrow("ESRCH");
    expect(holder.stdoutLines).toHaveLength(1);
  });

  it("says that a deleted holder with --restart runs its command again", async () => {
    const { fixture, page } = await openPage("Keys");
    const holder = startLock(fixture, JOB, "--restart");
    const pid = await waitForJob(holder);
    const lineCount = holder.lines.length;
    await deleteRow(page, "holder", /With --restart, it.*runs the command again/);
    await waitForJob(holder, lineCount);
    expect(() => process.kill(pid, 0)).toThrow("ESRCH");
  });

  it.each([
    ["deletion", (page: Page) => deleteRow(page, "web/a", KEEPER_WARNING)],
    ["edit", (page: Page) => editRow(page, "web/a", "down", KEEPER_WARNING)],
  ])("warns that --keep undoes the %s, and then stops reporting it", async (_, change) => {
    const { fixture, kv, page } = await openPage("Keys");
    const keeper = fixture.start(["kv", "put", "web/a", "up", "--ttl", "15s", "--keep"], PATIENT);
    await keeper.waitForLine(/^Stored/);
    // The keeper is paused until the page has reported the change, so the test renews the lease.
    await keeper.pause();
    const { lease } = (await kv.get("web/a"))!;
    const renewals = setInterval(() => void kv.renewLease(lease!).catch(() => {}), 500);
    await change(page).finally(() => clearInterval(renewals));
    expect((await kv.get("web/a"))?.value).not.toBe("up");
    keeper.resume();
    await until("the value is back", async () => (await kv.get("web/a"))?.value === "up");
    await waitForNoStatus(page);

    // The report does not return when the key is gone again.
    await keeper.stop();
    await waitForKey(page, "no longer exists");
    await waitForNoStatus(page);
  });

  it.each(["--ttl 1h", "--while-locked"])(
    "says that an edited key of %s ends with its lease, and then stops reporting the edit",
    async (flags) => {
      const { fixture, kv, page } = await openPage("Keys");
      const holder = startLock(fixture, `"$0" kv put active lab-5 ${flags}; ${JOB}`);
      await waitForJob(holder);
      const { lease } = (await kv.get("active"))!;
      await editRow(
        page,
        "active",
        "lab-6",
        / left\. The key is deleted when the lease ends\. If a/,
      );
      expect(await kv.get("active")).toMatchObject({ value: "lab-6", lease });
      if (flags === "--while-locked") holder.write("done\n");
      else await kv.revokeLease(lease!);
      await waitForKey(page, "no longer exists");
      await waitForNoStatus(page);
    },
  );

  it("shows the whole name of a lock and of its holder in a narrow panel", async () => {
    const { kv, page } = await openPage("Live");
    await kv.put("locks/nightly-db-backup/a", `root@${"database".repeat(6)}`);
    await waitForRegion(page, "Locks", "held by root@");
    const countCutTexts = `[...document.querySelectorAll(".live-named, .live-named bdi")]
      .filter((text) => text.scrollWidth > text.clientWidth).length`;
    // The second size is the first at a zoom of 200%.
    for (const [width, height] of [
      [1280, 800],
      [640, 400],
      [360, 640],
    ] as const) {
      await page.setViewportSize({ width, height });
      expect(await page.evaluate(countCutTexts), `${width} by ${height}`).toBe(0);
    }
  });

  it("creates no key below locks/ or snapshots/, but one beside them", async () => {
    const { kv, page } = await openPage("Keys");
    await button(page, "New key").click();
    const name = page.getByLabel("Name of the new key");
    for (const prefix of ["locks/", "snapshots/"]) {
      await name.fill(`${prefix}a/b`);
      await waitForKey(page, `The keys below ${prefix} belong to`);
      await button(page, "Save", true).waitFor();
    }
    await name.fill("locksmith/a");
    await button(page, "Save").click();
    await waitForKey(page, "Saved at revision");
    expect(await kv.get("locksmith/a")).not.toBeNull();
  });

  it("asks before it saves a key without its earlier lease", async () => {
    const { kv, page } = await openPage("Keys");
    const { id: lease } = await kv.grantLease(600_000);
    await kv.put("web/lab-5", "10.0.0.5:80", { lease });
    await row(page, "web/lab-5").click();
    await button(page, "Edit").click();
    await waitForKey(page, "keeps the lease");
    await kv.revokeLease(lease);
    await waitForKey(page, /lease expired.*would never expire/);
    await button(page, "Discard").click();

    await button(page, "Restore").click();
    await waitForKey(page, "would never expire");
    await button(page, "Save", true).waitFor();
    await button(page, "Continue with my draft").click();
    await button(page, "Save").click();
    await waitForKey(page, "Saved at revision");
    expect(await kv.get("web/lab-5")).toMatchObject({ lease: null });
  });

  it("marks a space at the end of a name, and lets no phone correct a text", async () => {
    const { kv, page } = await openPage("Keys");
    for (const key of ["port", "port "]) await kv.put(key, "80");
    await row(page, "trailing space").waitFor();
    expect(await row(page, "port").allTextContents()).toEqual([
      "port 80 ",
      "port trailing space 80 ",
    ]);
    await button(page, "New key").click();
    expect(await page.locator('[autocapitalize="off"][autocorrect="off"]').count()).toBe(3);
  });

  it("drops an unknown outcome together with its draft", async () => {
    const { kv, page } = await openPage("Keys");
    await kv.put("color", "blue");
    await row(page, "color").click();
    await button(page, "Edit").click();
    await page.route("**/api/keys*", (route) =>
      route.request().postData()!.includes('"write"')
        ? route.fulfill({ status: 504 })
        : route.continue(),
    );
    await button(page, "Save").click();
    await waitForKey(page, "Outcome unknown");
    await button(page, "Discard").click();
    await waitForKey(page, "Current value");
    expect(await region(page, "Selected key").innerText()).not.toContain("Outcome unknown");
    await page.locator(".notice p", { hasText: "may still take effect" }).waitFor();
  });

  it("opens the replay only when it has the remaining events", async () => {
    const { page } = await openPage("Live");
    const resumed = Promise.withResolvers<void>();
    let requests = 0;
    // The first response has no events, as if they had not fit.
    await page.route("**/api/live*", async (route) => {
      if (!route.request().url().endsWith("cursor=0")) return route.continue();
      if (++requests > 1) return resumed.promise.then(() => route.continue());
      const update = (await (await route.fetch()).json()) as LiveUpdate;
      return route.fulfill({ json: { ...update, events: [], cursor: 0, hasMore: true } });
    });
    await page.reload();
    await region(page, "Actions").waitFor();
    await page.keyboard.press("e");
    await page.getByText("Reading the remaining events").waitFor();
    resumed.resolve();
    await page.locator(".sentence").waitFor();
  });

  it("clears the text of a dismissed entry from the field", async () => {
    const { page } = await openPage("Live");
    const json = { outcome: "failed", message: "The disk is full." };
    await page.route("**/api/action*", (route) => route.fulfill({ json }));
    await page.keyboard.type("/dropme\n");
    await button(page, "Dismiss “dropme”").click();
    await page.getByRole("textbox").click();
    await page.keyboard.type("fresh");
    expect(await page.getByRole("textbox").inputValue()).toBe("fresh");
  });

  it("runs only the first letter of a word that consists of shortcuts", async () => {
    const { page } = await openPage("Live");
    await page.clock.install();
    await page.clock.pauseAt(Date.now() + 1_000_000);
    const theme = () => page.locator("html").getAttribute("data-theme");
    await page.keyboard.type("dkv");
    await page.clock.runFor(3_000);
    expect(await theme()).toBe("dark");
    expect(await page.locator(".notice").textContent()).toContain("part of a text");
    // Two shortcuts with a short pause between them are no word.
    await page.keyboard.press("k");
    await page.clock.runFor(700);
    await page.keyboard.press("d");
    await page.clock.runFor(3_000);
    expect(await theme()).toBe("light");
    await page.keyboard.press("d");
    await page.keyboard.press("Escape");
    await page.clock.runFor(3_000);
    // A repeated key is no word, and neither is a letter with a symbol.
    await page.keyboard.type("ddd/draft");
    await page.clock.runFor(100);
    expect(await theme()).toBe("light");
    expect(await page.getByRole("textbox").inputValue()).toBe("draft");
  });

  it("shows all of the longest entry that it can append", async () => {
    const { client, page } = await openPage("Live");
    const texts = [`Short ${"is long ".repeat(12)}here.`, `Long ${"語".repeat(9_995)}`];
    await client.send([...texts, `Huge ${"x".repeat(50_000)}`]);
    for (const text of texts) {
      await page.locator("td", { hasText: text.slice(0, 6) }).click();
      await waitForRegion(page, "Inspector", `command${text}`);
    }
    await expectPresentable(page);
    await page.locator("td", { hasText: "Huge" }).click();
    await waitForRegion(page, "Inspector", "command begins withHuge");
  });
});
