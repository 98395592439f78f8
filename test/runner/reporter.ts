/**
 * Complements Vitest's minimal reporter, which prints only failures and totals.
 *
 * This reporter prints a dot for each finished file, and each failure as it happens. At the end it
 * prints each distinct note that the tests logged: why a test was skipped (`skipped: …`), or a
 * missed speed target (`slow: …`). In CI, it also lists the duration of each file.
 */
import type { Reporter, TestModule } from "vitest/node";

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
    onTestCaseResult(test) {
      const { state, errors } = test.result();
      if (state !== "failed") return;
      const messages = errors.map(({ message }) => `  ${message.split("\n")[0]}`);
      console.log(
        [`\nFAILED ${test.module.relativeModuleId} > ${test.fullName}`, ...messages].join("\n"),
      );
    },
    onTestModuleEnd(module) {
      const mark = module.state() === "failed" ? "F" : ".";
      process.stdout.write(++files % DOTS_PER_LINE === 0 ? `${mark}\n` : mark);
    },
    onTestRunEnd(modules) {
      console.log(["", ...[...notes].toSorted()].join("\n"));
      if (!process.env["CI"]) return;
      for (const file of modules.toSorted((a, b) => secondsOf(b) - secondsOf(a)))
        console.log(`${secondsOf(file).toFixed(1).padStart(6)} s  ${file.relativeModuleId}`);
    },
  };
}

/** Returns the time that a file took to load and to run. */
function secondsOf(file: TestModule): number {
  const { collectDuration, duration } = file.diagnostic();
  return (collectDuration + duration) / 1_000;
}
