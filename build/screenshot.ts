/**
 * Takes the README's pictures of the live view after a failover, one for each color scheme:
 * `npm run screenshot`.
 *
 * The script starts the cluster of `npm run demo`, and operates its page as a user does.
 */

import { fileURLToPath } from "node:url";
import { chromium, type Page } from "playwright-core";
import {
  actOnNode,
  pressKeyOf,
  typeEntry,
  waitForRegion,
  waitForVerdict,
} from "../test/support/browser/live-page.ts";
import { ProcessFixture } from "../test/support/e2e/process-fixture.ts";
import { checkInstalled, findCommand } from "../test/support/programs.ts";

const PROJECTOR = { width: 1280, height: 720 };

/** On a scale of 0 to 100. This keeps the text sharp, and the file smaller than a PNG file. */
const WEBP_QUALITY = 90;

async function causeFailover(page: Page): Promise<void> {
  await waitForVerdict(page, "Healthy");
  await append(page, "hello", 3);
  await append(page, "world", 3);
  const leader = await page.locator('.node[data-role="leader"]').getAttribute("data-node");
  await actOnNode(page, Number(leader), "Stop or kill");
  await pressKeyOf(page, "Kill, like a power failure");
  await waitForVerdict(page, "Degraded");
  await append(page, "still here", 2);
}

/** Appends an entry, and waits until the page shows it as committed on `nodeCount` nodes. */
async function append(page: Page, text: string, nodeCount: number): Promise<void> {
  await typeEntry(page, text);
  await waitForRegion(page, "Actions", /Done: Entry \d+ was committed/);
  const cells = page.locator('[data-log] [data-status="committed"]', { hasText: text });
  await cells.nth(nodeCount - 1).waitFor();
}

async function writePicture(page: Page, colorScheme: "light" | "dark"): Promise<void> {
  await page.emulateMedia({ colorScheme });
  await page.locator(`html[data-theme="${colorScheme}"]`).waitFor();
  const name = `.github/failover-${colorScheme}.webp`;
  const path = fileURLToPath(new URL(`../${name}`, import.meta.url));
  const { length } = await page.screenshot({ path, type: "webp", quality: WEBP_QUALITY });
  console.log(`Wrote ${name} (${Math.round(length / 1_000)} kB).`);
}

const missing = checkInstalled("chromium", "chromium");
if (missing !== null) {
  console.error(`error: cannot take the screenshots: ${missing}`);
  process.exit(1);
}
// Text without color fringes looks right at any scale, and makes the file smaller.
const args = ["--disable-lcd-text"];
const browser = await chromium.launch({ executablePath: findCommand("chromium")!, args });
const fixture = new ProcessFixture({ env: { RAFT_CLUSTER: "" } });
try {
  const nodes = fixture.start(["up", "--local", "3", "--ui"]);
  const [url] = await nodes.waitForLine(/http:\S+#token=\w+/);
  const page = await browser.newPage({ viewport: PROJECTOR, reducedMotion: "reduce" });
  await page.goto(url);
  await causeFailover(page);
  await writePicture(page, "light");
  await writePicture(page, "dark");
} finally {
  await Promise.all([browser.close(), fixture.end()]);
}
