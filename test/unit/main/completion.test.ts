/** Tests the scripts of `raft completion` by pressing Tab in real shells. */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { ArgumentReader } from "../../../src/cli/args/argument-reader.ts";
import type { CommandContext } from "../../../src/cli/command.ts";
import { loadCommand } from "../../../src/main/registry.ts";
import { temporaryDirectory } from "../../support/temporary-directory.ts";

/** Returns the script that `raft completion` prints for `shell`. */
async function scriptFor(shell: string): Promise<string> {
  let script = "";
  const terminal = { writeOutput: async (text: string) => void (script += text) };
  const args = new ArgumentReader({ _: [shell] }, {});
  await (await loadCommand("completion"))?.run(args, { terminal } as unknown as CommandContext);
  return script;
}

/**
 * The shells to test. Each row has the shell's name, the flags that skip its startup files, and
 * code that defines a fake `raft` command, which prints its arguments.
 */
const SHELLS = [
  ["bash", ["--norc"], 'raft() { echo "<$*>"; }'],
  ["zsh", ["-f"], 'autoload -U compinit; compinit -uD; raft() { echo "<$*>"; }'],
  ["fish", ["--no-config"], 'function raft; echo "<$argv>"; end'],
] as const;
/** Pairs of the text before the user presses Tab and the expected text after completion. */
const COMPLETIONS = [
  ["tra", "transfer-leader"],
  ["up --loc", "up --local"],
  ["key cl", "key client"],
  ["simulate --scenario spl", "simulate --scenario split-vote"],
  ["help ht", "help http"],
] as const;

describe("raft completion", () => {
  for (const [shell, flags, setUp] of SHELLS) {
    const isMissing = Bun.which(shell) === null;
    if (isMissing) console.warn(`skipped: completion in ${shell} (${shell} is not installed)`);
    it.skipIf(isMissing)(`completes commands, options and subcommands in ${shell}`, async () => {
      const directory = temporaryDirectory("completion");
      const file = join(directory, "script");
      writeFileSync(file, `${setUp}\n${await scriptFor(shell)}`);
      let text = "";
      const child = Bun.spawn([shell, ...flags, "-i"], {
        cwd: directory,
        env: { PATH: process.env["PATH"], HOME: directory, TERM: "dumb" },
        terminal: { data: (_, chunk) => void (text += new TextDecoder().decode(chunk)) },
      });
      onTestFinished(async () => {
        child.kill("SIGKILL");
        await child.exited;
      });
      child.terminal?.write(`source ${file}\n`);
      for (const [prefix, completed] of COMPLETIONS) {
        child.terminal?.write(`raft ${prefix}\t\n`);
        await expect.poll(() => text, { timeout: 30_000 }).toContain(`<${completed}>`);
      }
    });
  }

  it("includes the description of each option in the script for fish", async () => {
    expect(await scriptFor("fish")).toMatch(
      /^complete -c raft -n '__fish_seen_subcommand_from up' -l detach -s d -d 'Run the node in the background/m,
    );
  });
});
