/** What people type is taken, or refused in sentences that they can use. */

import * as fc from "fast-check";
import { expect, it } from "vitest";
import { ArgumentReader } from "../../src/cli/args/argument-reader.ts";
import { CommandError } from "../../src/cli/exit-codes.ts";
import { readLogSettings } from "../../src/cli/output/logger.ts";
import { readUpSettings } from "../../src/cli/up/node-options.ts";
import { commandContext, linuxMachine, parseLine } from "../support/cli/cli-fixture.ts";
import { commandLines, commands } from "../support/fuzz/command-lines.ts";

/** More of the program than of what was typed. */
const LEAKS = /undefined|\[object|\n\s+at |TypeError|bug in raft/;

function expectSentence(said: string, typed: readonly string[]): void {
  expect(said).not.toBe("");
  if (!typed.some((text) => LEAKS.test(text))) expect(said).not.toMatch(LEAKS);
}

it("a command line is taken, or refused in sentences", async () => {
  const times = { ok: 0, wrong: 0, help: 0 };
  const check = fc.asyncProperty(commandLines(commands), async ({ command, argv: typed }) => {
    const checked = await parseLine(command, typed);
    times[checked.type]++;
    if (checked.type === "wrong") expectSentence(checked.problems.join(""), typed);
    if (checked.type !== "ok") return;
    const { args } = checked;
    // citty returns only text from the command line, and true only for declared switches.
    for (const word of args._ ?? []) expect(typed).toContain(word);
    for (const [name, { type }] of Object.entries(command.args)) {
      const value = args[name];
      if (value !== undefined) expect(typeof value).toBe(type);
      if (typeof value === "string") expect(typed.some((text) => text.endsWith(value))).toBe(true);
    }
    if (command.name !== "up") return;
    try {
      const reader = new ArgumentReader(args, {});
      readUpSettings(reader, readLogSettings(reader), commandContext(linuxMachine(), [], []));
    } catch (error) {
      if (!(error instanceof CommandError) || error.exitCode === 1) throw error;
      expectSentence(error.message, typed);
    }
  });
  await fc.assert(check, { numRuns: 2_000 });
  expect(Math.min(times.ok, times.wrong)).toBeGreaterThan(100);
});
