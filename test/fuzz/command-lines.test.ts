/**
 * Fuzzes the argument parser with random command lines, and checks that its error messages are fit
 * for users.
 */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { ArgumentReader } from "../../src/cli/args/argument-reader.ts";
import { CommandError } from "../../src/cli/exit-codes.ts";
import { readLogSettings } from "../../src/cli/output/logger.ts";
import { readUpSettings } from "../../src/cli/up/node-options.ts";
import { fakeCommandContext, fakeHost } from "../support/cli/fake-command-context.ts";
import { parseLine } from "../support/cli/run-command.ts";
import { commandLines, commands } from "../support/fuzz/command-lines.ts";

/**
 * Matches text that shows that an error message exposes program internals, such as a stack trace.
 */
const INTERNALS_PATTERN = /undefined|\[object|\n\s+at |TypeError|bug in raft/;

function expectUserMessage(message: string, argv: readonly string[]): void {
  expect(message).not.toBe("");
  if (!argv.some((text) => INTERNALS_PATTERN.test(text)))
    expect(message).not.toMatch(INTERNALS_PATTERN);
}

describe("command-line parser", () => {
  it("never exposes internal errors when it is given random command lines", async () => {
    const outcomes = { ok: 0, invalid: 0, help: 0 };
    const check = fc.property(commandLines(commands), async ({ command, argv }) => {
      const checked = await parseLine(command, argv);
      outcomes[checked.type]++;
      if (checked.type === "invalid") expectUserMessage(checked.problems.join(""), argv);
      if (checked.type !== "ok") return;
      const { args } = checked;
      // The argument parser (citty) must return only strings from the command line, and
      // booleans only for declared switches.
      for (const positional of args._ ?? []) expect(argv).toContain(positional);
      for (const [name, { type, impliedValue }] of Object.entries(command.args)) {
        const value = args[name];
        if (value !== undefined) expect(typeof value).toBe(type);
        if (typeof value === "string" && value !== impliedValue)
          expect(argv.some((text) => text.endsWith(value))).toBe(true);
      }
      if (command.name !== "up") return;
      try {
        const reader = new ArgumentReader(args, {});
        readUpSettings(reader, readLogSettings(reader), fakeCommandContext(fakeHost(), [], []));
      } catch (error) {
        if (!(error instanceof CommandError) || error.exitCode === 1) throw error;
        expectUserMessage(error.message, argv);
      }
    });
    await fc.assert(check, { numRuns: 2_000 });
    expect(Math.min(outcomes.ok, outcomes.invalid)).toBeGreaterThan(100);
  });
});
