/** Opens pages in a real Chromium, and fails a test whose page misbehaves. */

import { join } from "node:path";
import { pathToFileURL } from "node:url";
import axe from "axe-core";
import { type Browser, type BrowserContextOptions, chromium, type Page } from "playwright-core";
import { afterAll, beforeAll, expect, onTestFinished } from "vitest";
import { createFixture } from "../e2e/cluster-fixture.ts";
import { checkInstalled, findCommand } from "../programs.ts";

/** The window sizes that the page is designed for, in CSS pixels. */
export const VIEWPORTS = {
  projector: { width: 1280, height: 720 },
  laptop: { width: 1366, height: 768 },
  phone: { width: 390, height: 844 },
  narrowPhone: { width: 320, height: 568 },
};

const WCAG_22_AA = ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa"];

/** How long Playwright waits for an element. The limit only ends a test that hangs. */
const ACTION_TIMEOUT_MS = 60_000;

/** The options of Playwright's browser context, and the errors that the test expects. */
export interface PageOptions extends BrowserContextOptions {
  /** Console errors that do not fail the test, such as those of a server that it has stopped. */
  readonly expectedErrors?: RegExp;
  /** Another origin to which the page may send requests, because the test plays an attacker. */
  readonly expectedOrigin?: string;
}

/** Returns true and prints the reason if the tests named `subject` cannot run on this machine. */
export function lacksBrowser(subject: string): boolean {
  const reason = checkInstalled("chromium", "chromium");
  if (reason !== null) console.warn(`skipped: ${subject} (${reason})`);
  return reason !== null;
}

/** Runs `raft simulate --html` with further options, and returns the URL of the file. */
export async function writeSimulation(...flags: string[]): Promise<string> {
  const fixture = createFixture();
  const file = join(fixture.directory, "page.html");
  await fixture.mustRun(["simulate", ...flags, "--html", file]);
  return pathToFileURL(file).href;
}

/** One Chromium that runs for the duration of the `describe` block in which it is constructed. */
export class BrowserFixture {
  #browser: Browser | undefined;

  constructor() {
    beforeAll(async () => {
      this.#browser = await chromium.launch({ executablePath: findCommand("chromium")! });
    });
    afterAll(() => this.#browser?.close());
  }

  /**
   * Opens `url` in a new profile that is closed after the current test. By default, the window has
   * the size of a projector and asks for reduced motion, so that every picture is final at once.
   *
   * The test fails if the page throws, logs an error, violates its Content-Security-Policy (which
   * Chromium logs as an error), opens an alert, or sends a request to another origin.
   */
  async open(
    url: string,
    { expectedErrors, expectedOrigin, ...options }: PageOptions = {},
  ): Promise<Page> {
    const context = await this.#browser!.newContext({
      viewport: VIEWPORTS.projector,
      reducedMotion: "reduce",
      ...options,
    });
    context.setDefaultTimeout(ACTION_TIMEOUT_MS);
    const page = await context.newPage();
    const problems: string[] = [];
    page.on("pageerror", (error) => problems.push(`exception: ${error.message}`));
    page.on("console", (message) => {
      if (message.type() !== "error" || expectedErrors?.test(message.text())) return;
      problems.push(`console: ${message.text()}`);
    });
    page.on("dialog", (dialog) => {
      if (dialog.type() !== "beforeunload") problems.push(`alert: ${dialog.message()}`);
      void dialog.dismiss();
    });
    page.on("request", (request) => {
      // The playground loads its worker from memory.
      if (request.url().startsWith("blob:")) return;
      if (![siteOf(url), expectedOrigin].includes(siteOf(request.url())))
        problems.push(`request: ${request.url()}`);
    });
    onTestFinished(async () => {
      await context.close();
      expect(problems).toEqual([]);
    });
    await page.goto(url);
    return page;
  }
}

/** Checks that the page fits into its window, and that axe finds no violation in either theme. */
export async function expectPresentable(page: Page): Promise<void> {
  expect(await measureOverflow(page)).toEqual({ right: 0, down: 0 });
  for (const colorScheme of ["dark", "light"] as const) {
    await page.emulateMedia({ colorScheme });
    await page.locator(`html[data-theme="${colorScheme}"]`).waitFor();
    expect(await findAccessibilityViolations(page)).toEqual([]);
  }
}

/** Returns the violations of WCAG 2.2 AA that axe finds in the page, one line per element. */
export async function findAccessibilityViolations(page: Page): Promise<string[]> {
  // Unlike a script element, an evaluation is exempt from the Content-Security-Policy.
  if (!(await page.evaluate<boolean>("'axe' in window"))) await page.evaluate(axe.source);
  const options = { runOnly: WCAG_22_AA, resultTypes: ["violations"], preload: false };
  const violations = await page.evaluate<axe.Result[]>(
    `axe.run(${JSON.stringify(options)}).then((results) => results.violations)`,
  );
  return violations.flatMap(({ id, nodes }) =>
    nodes.map((node) => `${id}: ${node.target.join(" ")}: ${node.failureSummary}`),
  );
}

/** Returns how many pixels the page can be scrolled to the right and down. */
export function measureOverflow(page: Page): Promise<{ right: number; down: number }> {
  return page.evaluate(`({
    right: document.documentElement.scrollWidth - document.documentElement.clientWidth,
    down: document.documentElement.scrollHeight - document.documentElement.clientHeight,
  })`);
}

/** Returns the origin of a URL. Every local file counts as an origin of its own. */
function siteOf(url: string): string {
  const { protocol, origin, pathname } = new URL(url);
  return protocol === "file:" ? pathname : origin;
}
