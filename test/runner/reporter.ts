/**
 * Complements Vitest's minimal reporter, which prints only failures and totals.
 *
 * This reporter prints a dot for each finished file. At the end it prints each distinct note that
 * the tests logged: why a test was skipped (`skipped: …`), or a missed speed target (`slow: …`).
 */
import type { Reporter } from "vitest/node";

const NOTE = /^(skipped|slow): /;
const DOTS_PER_LINE = 80;

/** Creates the reporter, which writes to standard output. */
export function progressReporter(): Reporter {
  const notes = new Set<string>();
  let files = 0;
  return {
    onUserConsoleLog({ content }) {
      for (const line of content.split("\n")) if (NOTE.test(line)) notes.add(line);
    },
    onTestModuleEnd(module) {
      const mark = module.state() === "failed" ? "F" : ".";
      process.stdout.write(++files % DOTS_PER_LINE === 0 ? `${mark}\n` : mark);
    },
    onTestRunEnd() {
      console.log(["", ...[...notes].toSorted()].join("\n"));
    },
  };
}
