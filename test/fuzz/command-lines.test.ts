/** What people type is taken, or refused in sentences that they can use. */

import { parseArgs } from "citty";
import * as fc from "fast-check";
import { expect, it } from "vitest";
import { checkArguments } from "../../src/cli/arguments.ts";
import { CommandError } from "../../src/cli/exit-codes.ts";
import { SettingsReader } from "../../src/cli/settings.ts";
import { readUpSettings } from "../../src/cli/up-settings.ts";
import { commandContext, linuxMachine } from "../cli/context.ts";
import { commandLines, commands } from "./command-lines.ts";

/** More of the program than of what was typed. */
const LEAKS = /undefined|\[object|\n\s+at |TypeError|a bug in raft/;

function expectSentence(said: string, typed: readonly string[]): void {
  expect(said).not.toBe("");
  if (!typed.some((text) => LEAKS.test(text))) expect(said).not.toMatch(LEAKS);
}

it("a command line is taken, or refused in sentences", () => {
  const times = { ok: 0, wrong: 0, help: 0 };
  const check = fc.property(commandLines(commands), ({ command, typed }) => {
    const checked = checkArguments(typed, command.args, command.words, `./raft ${command.name}`);
    times[checked.type]++;
    if (checked.type === "wrong") expectSentence(checked.problems.join(""), typed);
    if (checked.type !== "ok") return;
    const args = parseArgs([...checked.canonical], { ...command.args });
    expect(args._).toEqual(checked.canonical.slice(checked.canonical.indexOf("--") + 1));
    if (command.name !== "up") return;
    try {
      readUpSettings(new SettingsReader(args, {}), commandContext(linuxMachine(), [], []));
    } catch (error) {
      if (!(error instanceof CommandError) || error.exitCode === 1) throw error;
      expectSentence(error.message, typed);
    }
  });
  fc.assert(check, { numRuns: 2_000 });
  expect(Math.min(times.ok, times.wrong)).toBeGreaterThan(100);
});
