/**
 * Records the README's animation of the playground: `npm run animation`.
 *
 * The script operates the page that the executable writes, and adds only a picture of the mouse
 * pointer. It sets the duration of each frame, so the machine's speed does not matter.
 */

import { execFileSync } from "node:child_process";
import { statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { chromium, type Page } from "playwright-core";
import { sentenceOf } from "../test/support/browser/page-contents.ts";
import { PlaygroundDriver } from "../test/support/browser/playground-page.ts";
import { ProcessFixture } from "../test/support/e2e/process-fixture.ts";
import { checkInstalled, findCommand } from "../test/support/programs.ts";

const ANIMATION = ".github/playground.gif";
const PROJECTOR = { width: 1280, height: 720 };

/** The number of frames in one movement of the pointer, and the duration of each. */
const MOVE = { frames: 8, frameMs: 40 };
const CLICK_MS = 400;
const STEP_MS = 1_200;
/** The duration of a step that ends a part of the story. */
const RESULT_MS = 2_400;

/** One palette without dithering lets each frame store only the pixels that have changed. */
const GIF_FILTER = "split[a][b];[a]palettegen=max_colors=128[p];[b][p]paletteuse=dither=none";

/** A screenshot has no pointer, so this script draws one. */
const SHOW_POINTER = `{
  document.body.insertAdjacentHTML("beforeend",
    '<svg width="30" height="30"><path d="M2 2v22l6-5 4 9 4-2-4-8h8z"' +
    ' stroke="white" stroke-width="2"/></svg>');
  const { style } = document.body.lastChild;
  Object.assign(style, { position: "fixed", zIndex: 9, pointerEvents: "none" });
  addEventListener("mousemove", ({ x, y }) =>
    Object.assign(style, { left: x + "px", top: y + "px" }));
}`;

async function tellStory(recorder: Recorder): Promise<void> {
  await recorder.capture(STEP_MS);
  await recorder.click(/^Node 1:/);
  await recorder.click(/^Send$/);
  await recorder.stepUntil(/commits/);
  await recorder.click(/^Crash$/);
  await recorder.stepUntil(/becomes the leader/);
  await recorder.click(/^Node \d: leader/);
  await recorder.stepUntil(/commits/);
}

/** Operates the page, and collects its pictures in a directory. */
class Recorder {
  readonly #page: Page;
  readonly #directory: string;
  /** The frames, in the format of ffmpeg's concat input. */
  readonly #frames: string[] = [];
  #pointer = { x: 260, y: 300 };

  constructor(page: Page, directory: string) {
    this.#page = page;
    this.#directory = directory;
  }

  async capture(durationMs: number): Promise<void> {
    const name = `${this.#frames.length}.png`;
    await this.#page.screenshot({ path: join(this.#directory, name) });
    this.#frames.push(`file ${name}\nduration ${durationMs / 1_000}\n`);
  }

  async click(name: RegExp): Promise<void> {
    const box = (await this.#page.getByRole("button", { name }).boundingBox())!;
    const from = this.#pointer;
    const to = { x: box.x + 0.75 * box.width, y: box.y + 0.7 * box.height };
    for (let frame = 1; frame <= MOVE.frames; frame++) {
      const part = Math.sin((Math.PI / 2) * (frame / MOVE.frames));
      await this.#page.mouse.move(from.x + part * (to.x - from.x), from.y + part * (to.y - from.y));
      await this.capture(frame === MOVE.frames ? CLICK_MS : MOVE.frameMs);
    }
    this.#pointer = to;
    await this.#page.mouse.click(to.x, to.y);
    await new PlaygroundDriver(this.#page).waitUntilReady();
    await this.capture(STEP_MS);
  }

  async stepUntil(pattern: RegExp): Promise<void> {
    const next = this.#page.getByRole("button", { name: "Next step" });
    while (await next.isEnabled()) {
      await this.#page.keyboard.press("ArrowRight");
      if (pattern.test(await sentenceOf(this.#page))) return this.capture(RESULT_MS);
      await this.capture(STEP_MS);
    }
    throw new Error(`no step matches ${pattern}`);
  }

  writeGif(path: string): void {
    const list = join(this.#directory, "frames.txt");
    writeFileSync(list, this.#frames.join(""));
    const input = ["-v", "error", "-f", "concat", "-i", list];
    const timing = ["-fps_mode", "vfr", "-final_delay", String(RESULT_MS / 10)];
    execFileSync("ffmpeg", [...input, "-filter_complex", GIF_FILTER, ...timing, "-y", path]);
  }
}

const missing = checkInstalled("chromium", "chromium") ?? checkInstalled("ffmpeg", "ffmpeg");
if (missing !== null) {
  console.error(`error: cannot record the animation: ${missing}`);
  process.exit(1);
}
// Text without color fringes looks right at any scale, and makes the file smaller.
const args = ["--disable-lcd-text"];
const browser = await chromium.launch({ executablePath: findCommand("chromium")!, args });
const fixture = new ProcessFixture();
try {
  const file = join(fixture.directory, "page.html");
  await fixture.mustRun(["simulate", "--scenario", "sandbox-5", "--html", file]);
  const page = await browser.newPage({ viewport: PROJECTOR, reducedMotion: "reduce" });
  await page.goto(pathToFileURL(file).href);
  await new PlaygroundDriver(page).waitUntilReady();
  await page.evaluate(SHOW_POINTER);
  const recorder = new Recorder(page, fixture.directory);
  await tellStory(recorder);
  const path = fileURLToPath(new URL(`../${ANIMATION}`, import.meta.url));
  recorder.writeGif(path);
  console.log(`Wrote ${ANIMATION} (${Math.round(statSync(path).size / 1_000)} kB).`);
} finally {
  await Promise.all([browser.close(), fixture.end()]);
}
