/** Reads what the replay shows, in a form that a test can compare. */

import type { Page } from "playwright-core";

/** Returns the sentence of the current step, with ordinary spaces. */
export async function sentenceOf(page: Page): Promise<string> {
  return (await page.locator(".sentence").textContent())!.replaceAll(/\s/g, " ");
}

/** Returns the position of the timeline. In a simulation, it is the number of the step. */
export async function positionOf(page: Page): Promise<number> {
  return Number(await page.getByRole("slider").getAttribute("aria-valuenow"));
}

/** Returns the cells at one index from top to bottom, such as "ant term 2 on disk". */
export async function columnOf(page: Page, index: number): Promise<string[]> {
  const cells = page.locator(`td[data-index="${index}"]`);
  return cells.evaluateAll((all) =>
    all.map((cell) =>
      [...cell.querySelectorAll(".entry")].map((entry) => entry.textContent.trim()).join(" / "),
    ),
  );
}

/** Presses the right arrow key until the sentence matches. Throws if the replay ends first. */
export async function stepUntil(page: Page, pattern: RegExp): Promise<void> {
  const found = await visitSteps<boolean>(
    page,
    "ArrowRight",
    `${pattern}.test(document.querySelector(".sentence").textContent)`,
    { stopsIfTrue: true },
  );
  if (!found.includes(true)) throw new Error(`no step matches ${pattern}`);
}

/**
 * Evaluates a JavaScript expression in the page at the current step, and again after each press of
 * `key` until the position no longer changes. It runs inside the page, because a round trip for
 * each step would make a test slow.
 */
export function visitSteps<T>(
  page: Page,
  key: "ArrowLeft" | "ArrowRight",
  expression: string,
  { stopsIfTrue = false } = {},
): Promise<T[]> {
  return page.evaluate(`(async () => {
    const position = () => document.querySelector("[role=slider]").ariaValueNow;
    const results = [];
    for (let previous = null; position() !== previous; ) {
      results.push(${expression});
      if (${stopsIfTrue} && results.at(-1)) break;
      previous = position();
      document.dispatchEvent(new KeyboardEvent("keydown", { key: "${key}" }));
      await new Promise((done) => setTimeout(done));
    }
    return results;
  })()`);
}
