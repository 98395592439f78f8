/**
 * Takes the README's picture of `raft ui`: `npm run screenshot`.
 *
 * The script starts five real nodes, uses the page to append entries and to kill the leader, and
 * steps through the replay of the election that follows. The winner differs from run to run.
 */

import { statSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { chromium, type Page } from "playwright-core";
import {
  pressKeyOf,
  servePage,
  stepReplay,
  typeEntry,
  waitForRegion,
  waitForVerdict,
} from "../test/support/browser/live-page.ts";
import { ProcessFixture } from "../test/support/e2e/process-fixture.ts";
import { checkInstalled, findCommand } from "../test/support/programs.ts";

const PICTURE = ".github/screenshot.png";
const PROJECTOR = { width: 1280, height: 720 };

/** The sentence of the step that the picture shows. */
const VOTE = /^Nodes? [\d, and]+ votes? for node \d/;

async function append(page: Page, ...entries: string[]): Promise<void> {
  for (const entry of entries) {
    await typeEntry(page, entry);
    await waitForRegion(page, "Newest entries", entry);
  }
}

async function goToVote(page: Page): Promise<void> {
  await waitForVerdict(page, "Healthy");
  await append(page, "ant", "bee");
  // A second term gives the logs a second color.
  await pressKeyOf(page, "Transfer leadership");
  await pressKeyOf(page, "Automatic");
  await waitForRegion(page, "Actions", "is now the leader");
  await append(page, "cat", "dog");
  await pressKeyOf(page, "Stop the leader");
  await pressKeyOf(page, "Kill, like a power failure");
  await waitForVerdict(page, "Degraded");
  await append(page, "eel");
  await pressKeyOf(page, "Replay the election");
  while (!VOTE.test(await stepReplay(page, "ArrowRight")));
}

const missing = checkInstalled("chromium", "chromium");
if (missing !== null) {
  console.error(`error: cannot take the screenshot: ${missing}`);
  process.exit(1);
}
// Text without color fringes looks right at any scale, and makes the file smaller.
const args = ["--disable-lcd-text"];
const browser = await chromium.launch({ executablePath: findCommand("chromium")!, args });
const fixture = new ProcessFixture({ cluster: "lab" });
try {
  // With the default timeout, a busy machine would add elections of its own.
  await fixture.bootstrap(5, "--election-timeout", "2s");
  const page = await browser.newPage({ viewport: PROJECTOR, reducedMotion: "reduce" });
  await page.goto((await servePage(fixture)).url);
  await goToVote(page);
  const path = fileURLToPath(new URL(`../${PICTURE}`, import.meta.url));
  // The page has few colors, so a palette makes the file much smaller.
  await Bun.write(
    path,
    await new Bun.Image(await page.screenshot()).png({ palette: true }).bytes(),
  );
  console.log(`Wrote ${PICTURE} (${Math.round(statSync(path).size / 1_000)} kB).`);
} finally {
  await Promise.all([browser.close(), fixture.end()]);
}
