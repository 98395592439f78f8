/**
 * Tests argument parsing on the compiled executable, mainly with randomly generated command lines.
 */
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { commandLines, commands } from "../support/fuzz/command-lines.ts";
import { startCluster, createFixture } from "../support/e2e/cluster-fixture.ts";

const LINES = 100;
const AT_ONCE = 4;
/** The exit code with which a shell reports that a command was not found. */
const NO_PROGRAM = 127;
/**
 * Arguments to omit: a NUL cannot be passed to a process, and long timeouts would stall the test.
 */
const UNUSABLE = ["\0", "24h", "86400s"];
const isUsable = (text: string) => !UNUSABLE.some((part) => text.includes(part));
/** The commands that keep running until they are stopped, or for a long time. */
const LONG = ["up", "simulate", "bench"];

describe("command-line parsing", () => {
  it("exits with a documented code and no stack trace for 100 random command lines", async () => {
    const made = createFixture({ env: { RAFT_TIMEOUT: "20ms" } });
    const quick = commands.filter(({ name }) => !LONG.includes(name));
    const lines = fc
      .sample(commandLines(quick), { seed: 1, numRuns: LINES })
      .map(({ command, typed }) => [command.name, ...typed.filter(isUsable)]);
    const codes = new Set<number | null>();
    const work = async (): Promise<void> => {
      for (let line = lines.pop(); line !== undefined; line = lines.pop()) {
        const { code, stdout, stderr } = await made.run(line);
        const said = `${JSON.stringify(line)}: ${stderr}`;
        expect([0, 2, 3, 4, 5, 6, 7, 8, NO_PROGRAM], said).toContain(code);
        expect(stderr, said).not.toMatch(/a bug in raft|\n\s+at /);
        if (code !== 0) expect(stderr + stdout, said).not.toBe("");
        codes.add(code);
      }
    };
    await Promise.all(Array.from({ length: AT_ONCE }, work));
    expect(codes).toContain(2);
  });

  it("treats negative numbers as entries for raft send, and still reads later options", async () => {
    const made = await startCluster(1);
    expect(await made.mustRun(["send", "-5", "--quiet", "-0.5", "--", "--help"])).toBe("");
    expect(await made.mustRun(["log", "--raw"])).toBe("-5\n-0.5\n--help\n");
  });
});
