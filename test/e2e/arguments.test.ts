/**
 * Tests argument parsing on the compiled executable, mainly with randomly generated command lines.
 */
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { commandLines, commands } from "../support/fuzz/command-lines.ts";
import { startCluster, createFixture } from "../support/e2e/cluster-fixture.ts";

const COMMAND_LINE_COUNT = 100;
const CONCURRENCY = 4;
/** The exit code with which a shell reports that a command was not found. */
const COMMAND_NOT_FOUND = 127;
/**
 * Arguments to omit: a NUL cannot be passed to a process, and long timeouts would stall the test.
 */
const UNUSABLE_ARGUMENTS = ["\0", "24h", "86400s"];
const isUsable = (text: string) => !UNUSABLE_ARGUMENTS.some((part) => text.includes(part));
/** The commands that keep running until they are stopped, or for a long time. */
const LONG_RUNNING_COMMANDS = ["up", "simulate", "bench"];

describe("command-line parsing", () => {
  it("exits with a documented code and no stack trace for 100 random command lines", async () => {
    const fixture = createFixture({ env: { RAFT_TIMEOUT: "20ms" } });
    const quickCommands = commands.filter(({ name }) => !LONG_RUNNING_COMMANDS.includes(name));
    const samples = await fc.sample(commandLines(quickCommands), {
      seed: 1,
      numRuns: COMMAND_LINE_COUNT,
    });
    const lines = samples.map(({ command, argv: typed }) => [
      command.name,
      ...typed.filter(isUsable),
    ]);
    const codes = new Set<number | null>();
    const worker = async (): Promise<void> => {
      for (let line = lines.pop(); line !== undefined; line = lines.pop()) {
        const { code, stdout, stderr } = await fixture.run(line);
        const context = `${JSON.stringify(line)}: ${stderr}`;
        expect([0, 2, 3, 4, 5, 6, 7, 8, COMMAND_NOT_FOUND], context).toContain(code);
        expect(stderr, context).not.toMatch(/a bug in raft|\n\s+at /);
        if (code !== 0) expect(stderr + stdout, context).not.toBe("");
        codes.add(code);
      }
    };
    await Promise.all(Array.from({ length: CONCURRENCY }, worker));
    expect(codes).toContain(2);
  });

  it("treats an argument of raft send such as -5 as an entry, not as an option", async () => {
    const fixture = await startCluster(1);
    expect(await fixture.mustRun(["send", "-5", "--quiet", "-0.5", "--", "--help"])).toBe("");
    expect(await fixture.mustRun(["log", "--raw"])).toBe("-5\n-0.5\n--help\n");
  });
});
