/** Measures in Chromium how long a user of the playground waits for the page and for a branch. */
import { execFileSync } from "node:child_process";
import { statSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { type Browser, chromium } from "playwright-core";
import { formatFragment } from "../../../src/teaching/playground/link.ts";
import { type Run, RUN_LIMITS, type TimedAction } from "../../../src/teaching/playground/run.ts";
import { simulate } from "../../../src/teaching/simulator/simulate.ts";
import { buildReplay } from "../../../src/teaching/trace/replay.ts";
import { PlaygroundDriver } from "../../support/browser/playground-page.ts";
import { executable } from "../../support/e2e/process-fixture.ts";
import { Player } from "../../support/playground.ts";
import { checkInstalled, findCommand } from "../../support/programs.ts";
import { measurement, type Scenario } from "../scenario.ts";

/** The number of steps that the page plays in about five minutes. */
const LESSON_STEPS = 100;
const LONG_RUN_MS = 300_000;

/** The links to the last step of each run, by name. Rounds share them, to save time. */
let links: Readonly<Record<string, string>> | undefined;

/** The scenario that measures the playground. */
export const playgroundScenario: Scenario = {
  name: "playground",
  description: "size of the playground, and the time to open it and to branch, in Chromium",
  isDefault: false,
  usesLoopback: true,
  settings: { lessonSteps: LESSON_STEPS, longRunMs: LONG_RUN_MS },
  async run(context) {
    const reason = checkInstalled("chromium", "chromium");
    if (reason !== null) throw new Error(reason);
    context.reportProgress("preparing the runs");
    links ??= await prepareLinks();
    const file = join(context.directory, "playground.html");
    execFileSync(context.isBefore ? context.before! : executable, ["simulate", "--html", file], {
      stdio: "pipe",
    });
    const browser = await chromium.launch({ executablePath: findCommand("chromium")! });
    context.defer(() => browser.close());
    const measurements = [measurement("file", statSync(file).size / 1e3, "kB")];
    for (const [name, fragment] of Object.entries({ "first lesson": "", ...links })) {
      const { openMs, branchMs } = await measureRun(browser, pathToFileURL(file).href + fragment);
      measurements.push(
        measurement(`${name}: open`, openMs, "ms"),
        measurement(`${name}: branch`, branchMs, "ms"),
      );
    }
    return { measurements, verified: 0 };
  },
};

async function prepareLinks(): Promise<Record<string, string>> {
  const lesson = await Player.open("sandbox-5");
  while (lesson.steps.length < LESSON_STEPS) await crashAndRestartLeader(lesson);
  return {
    "figure-8": linkToEnd(await Player.open("figure-8")),
    "figure-7": linkToEnd(await Player.open("figure-7")),
    [`${LESSON_STEPS} steps`]: linkToEnd(lesson),
    [`${LONG_RUN_MS / 1_000} simulated s`]: await linkToLongRun(),
  };
}

async function crashAndRestartLeader(player: Player): Promise<void> {
  const node = player.goToEnd().step.scene.nodes.find(({ state }) => state?.role === "leader")!.id;
  await player.act({ type: "crash", node });
  await player.goToEnd().act({ type: "restart", node });
}

/** Crashes and restarts the nodes in turn. A `Player` would simulate the run once per action. */
async function linkToLongRun(): Promise<string> {
  const count = RUN_LIMITS.actions - 2;
  const actions = Array.from({ length: count }, (_, i): TimedAction => ({
    type: i % 2 === 0 ? "crash" : "restart",
    node: (Math.floor(i / 2) % 3) + 1,
    at: { events: i + 1, timeMs: Math.round((i * LONG_RUN_MS) / (count - 1)) },
  }));
  const run: Run = { scenario: "sandbox-3", seed: 1, rulesOff: [], actions };
  const outcome = await simulate(run);
  return linkToEnd({ run, outcome, steps: buildReplay(outcome.recording).steps });
}

function linkToEnd({ run, outcome, steps }: Pick<Player, "run" | "outcome" | "steps">): string {
  return formatFragment({ run, fingerprint: outcome.fingerprint, step: steps.length - 1 });
}

/** Opens a link in a new profile, and then reads from node 1, which is possible at every step. */
async function measureRun(browser: Browser, url: string) {
  const page = await browser.newPage({ reducedMotion: "reduce" });
  const driver = new PlaygroundDriver(page);
  // The driver's own check backs off to half a second, which would distort the times.
  const untilReady = () =>
    page.evaluate(`(async () => {
      while (!document.querySelector('[data-is-busy="false"]'))
        await new Promise((resolve) => setTimeout(resolve, 10));
    })()`);
  const openedMs = performance.now();
  await page.goto(url);
  await untilReady();
  const openMs = performance.now() - openedMs;
  await driver.press(/^Node 1:/);
  await page.getByRole("button", { name: "Read", exact: true }).focus();
  const pressedMs = performance.now();
  await page.keyboard.press("Enter");
  await untilReady();
  const branchMs = performance.now() - pressedMs;
  if (!(await page.evaluate<string>("location.hash")).includes(".read.1"))
    throw new Error("the page has not branched");
  await page.close();
  return { openMs, branchMs };
}
