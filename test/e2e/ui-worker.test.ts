/** Tests the simulator in Chromium's worker, in the file that `raft simulate --html` writes. */

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import type { Page } from "playwright-core";
import { describe, expect, it } from "vitest";
import { SCENARIO_NAMES } from "../../src/teaching/playground/lessons.ts";
import { initialRunOf, type Outcome, type Run } from "../../src/teaching/playground/run.ts";
import { bundle } from "../../src/web/bundle.ts";
import { renderPage } from "../../src/web/html.ts";
import { WORKER_ELEMENT_ID } from "../../src/web/portable/api.ts";
import {
  BrowserFixture,
  lacksBrowser,
  writeSimulation,
} from "../support/browser/browser-fixture.ts";
import { createFixture } from "../support/e2e/cluster-fixture.ts";
import { root } from "../support/guides.ts";
import { playRandomly } from "../support/playground.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";

const SEEDS = Number(process.env["RAFT_SEEDS"] ?? 3);
const ACTIONS_PER_RUN = 6;
const SHORT_RUN: Run = { scenario: "sandbox-3", seed: 1, rulesOff: [], actions: [] };

async function writePlayground(): Promise<string> {
  return readFileSync(new URL(await writeSimulation()), "utf8");
}

async function fingerprintOfExecutable(...args: string[]): Promise<string> {
  const json = await createFixture().mustRun(["simulate", ...args, "--json"], {
    timeoutMs: 120_000,
  });
  return (JSON.parse(json) as Pick<Outcome, "fingerprint">).fingerprint;
}

/** Runs a simulation with the page's `simulator`. Text leaves the browser faster than an object. */
async function simulateIn(page: Page, run: Run): Promise<Outcome> {
  const call = `simulator.run(${JSON.stringify(run)}, globalThis.stopper?.signal)`;
  return JSON.parse(await page.evaluate<string>(`${call}.then(JSON.stringify)`)) as Outcome;
}

function withWorkerCode(code: string): (html: string) => string {
  const element = new RegExp(`(?<=id="${WORKER_ELEMENT_ID}">)[^<]*`);
  return (html) => html.replace(element, JSON.stringify(code));
}

describe("the playground's file", () => {
  it("is below 1.5 MB, and has the license of every library that it contains", async () => {
    const html = await writePlayground();
    expect(Buffer.byteLength(html)).toBeLessThan(1_500_000);
    const libraries = ["@noble/ciphers", "@noble/curves", "@noble/hashes", "base64-js", "buffer"];
    for (const name of [...libraries, "crc-32", "ieee754", "msgpackr", "preact"]) {
      const read = (file: string) => readFileSync(join(root, "node_modules", name, file), "utf8");
      const { version } = JSON.parse(read("package.json")) as { version: string };
      const license = read("LICENSE").replaceAll("\r", "");
      const notice = `from ${name} ${version}, under this license.\n\n${license}-->`;
      expect(html.includes(notice), name).toBe(true);
    }
  });

  it("has a worker, unlike the page of a running cluster", () => {
    const hasWorker = (run: Run | null) =>
      renderPage(run && { run }).includes(`id="${WORKER_ELEMENT_ID}"`);
    expect([SHORT_RUN, null].map(hasWorker)).toEqual([true, false]);
  });
});

describe.skipIf(lacksBrowser("the playground's worker"))("Simulator", () => {
  const browser = new BrowserFixture();

  /** Opens the file with its policy and its worker. A global `simulator` replaces its script. */
  async function open(edit = (html: string) => html, expectedErrors?: RegExp): Promise<Page> {
    const directory = temporaryDirectory("worker");
    const [file, script] = [join(directory, "page.html"), join(directory, "script.ts")];
    const html = (await writePlayground()).replace(/<script type="module">.*<\/script>/s, "");
    writeFileSync(file, edit(html));
    const source = JSON.stringify(join(root, "src/web/page/playground/simulator.ts"));
    writeFileSync(script, `import { Simulator } from ${source}; self.simulator = new Simulator();`);
    const page = await browser.open(pathToFileURL(file).href, { offline: true, expectedErrors });
    await page.evaluate(bundle(script).code);
    return page;
  }

  it("gives each scenario the executable's fingerprint, all in one worker", async () => {
    const page = await open();
    let workerCount = 0;
    page.on("worker", () => workerCount++);
    for (const scenario of SCENARIO_NAMES) {
      const [{ fingerprint, violations }, expected] = await Promise.all([
        simulateIn(page, initialRunOf(scenario)),
        fingerprintOfExecutable("--scenario", scenario),
      ]);
      expect([fingerprint, violations], scenario).toEqual([expected, []]);
    }
    expect(workerCount).toBe(1);
  });

  it(
    "gives random actions the executable's fingerprint, and no safety violation",
    { timeout: SEEDS * 60_000 },
    async () => {
      const page = await open();
      for (let count = 0; count < SEEDS; count++) {
        // The first of these seeds selects random faults instead of a script.
        const { run, link, outcome } = await playRandomly(
          SCENARIO_NAMES.length + count,
          ACTIONS_PER_RUN,
        );
        const [inBrowser, expected] = await Promise.all([
          simulateIn(page, run),
          fingerprintOfExecutable("--replay", link),
        ]);
        expect([inBrowser.fingerprint, inBrowser.violations], link).toEqual([expected, []]);
        expect(inBrowser, link).toEqual(JSON.parse(JSON.stringify(outcome)));
      }
    },
  );

  it("explains an impossible run, and then runs the next one", async () => {
    const page = await open();
    const actions = [{ type: "crash", node: 1, at: { events: 9_999, timeMs: 0 } }] as const;
    await expect(simulateIn(page, { ...SHORT_RUN, actions })).rejects.toThrow(
      /Error: The run ends before/,
    );
    expect((await simulateIn(page, SHORT_RUN)).violations).toEqual([]);
  });

  it.each([
    ["is aborted", (page: Page) => page.evaluate("stopper.abort(new Error('enough'))"), "enough"],
    ["takes a minute", (page: Page) => page.clock.runFor(60_000), "within 60 seconds"],
  ])("terminates the worker if a run %s", async (_, stop, message) => {
    const page = await open(withWorkerCode("onmessage = () => {};"));
    await page.clock.install();
    await page.evaluate("self.stopper = new AbortController()");
    const started = page.waitForEvent("worker");
    const failure = simulateIn(page, SHORT_RUN).catch(String);
    const worker = await started;
    await Promise.all([worker.waitForEvent("close"), stop(page)]);
    expect(await failure).toContain(message);
  });

  it("reports an exception in the worker", async () => {
    const page = await open(withWorkerCode("throw new Error('too old')"));
    await expect(simulateIn(page, SHORT_RUN)).rejects.toThrow(/simulator has failed: .*too old/);
  });

  it("suggests the terminal if workers are forbidden or missing", async () => {
    const page = await open(
      (html) => html.replace("worker-src blob:", "worker-src 'none'"),
      /worker-src/,
    );
    const advice = /run a Web Worker.*raft simulate --replay/;
    await expect(simulateIn(page, SHORT_RUN)).rejects.toThrow(advice);
    await page.evaluate("delete self.Worker");
    await expect(simulateIn(page, SHORT_RUN)).rejects.toThrow(advice);
  });
});
