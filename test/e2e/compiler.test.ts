/**
 * Checks that the executable computes the same results as its source code, because Bun calls the
 * compiler of the Linux x64 executable experimental. A simulation runs the real node, storage and
 * client, and its trace shows every message.
 */
import { describe, expect, it } from "vitest";
import { shellQuote } from "../../src/base/text.ts";
import { inspectOptions, runStrictly } from "../../src/cli/args/parser.ts";
import { simulateCommand } from "../../src/web/commands/simulate.ts";
import { fakeCommandContext, fakeHost } from "../support/cli/fake-command-context.ts";
import { runCommand } from "../support/cli/run-command.ts";
import { executable } from "../support/e2e/cluster-fixture.ts";

const FIRST_SEED = Number(process.env["RAFT_SEED"] ?? 1);
const SEED_COUNT = Number(process.env["RAFT_SEEDS"] ?? 100);
const FAULTS = "--crash 2 --partition 2 --loss 10% --duplicate 5% --reorder 5%";

/** Runs `raft simulate` in this process, and returns its standard output. */
async function simulateFromSource(args: readonly string[]): Promise<Buffer> {
  const context = fakeCommandContext(fakeHost(), ["simulate", ...args], []);
  const chunks: Uint8Array[] = [];
  const writeOutput = async (text: string | Uint8Array) => void chunks.push(Buffer.from(text));
  const terminal = { ...context.terminal, writeOutput };
  const name = shellQuote(executable);
  await runStrictly(simulateCommand, inspectOptions(args, simulateCommand, name), name, (parsed) =>
    runCommand(simulateCommand, parsed, { ...context, executable: name, terminal }),
  );
  return Buffer.concat(chunks);
}

describe("raft simulate in the executable", () => {
  it.each(Array.from({ length: SEED_COUNT }, (_, at) => FIRST_SEED + at))(
    "prints the same bytes as from source (seed %i)",
    async (seed) => {
      const nodes = [3, 5, 3, 2, 3, 7][seed % 6];
      const format = seed % 4 === 0 ? " --json" : "";
      const args = `--seed ${seed} --nodes ${nodes} --entries 20 ${FAULTS} --trace${format}`.split(
        " ",
      );
      const compiled = Bun.spawn([executable, "simulate", ...args], { env: {}, timeout: 120_000 });
      const [output, expected] = await Promise.all([
        new Response(compiled.stdout).bytes(),
        simulateFromSource(args),
      ]);
      expect(await compiled.exited).toBe(0);
      // In latin1, each character is one byte. Unlike buffers, strings get a readable difference.
      expect(Buffer.from(output).toString("latin1")).toBe(expected.toString("latin1"));
      expect(expected.toString()).toContain("AppendEntries");
    },
  );
});
