/** A hundred command lines of a grammar on the compiled executable: each ends by itself, with the
 *  exit code of a result or of a refusal, and never with a trace of our code. */
import * as fc from "fast-check";
import { expect, it } from "vitest";
import { commandLines, commands } from "../support/fuzz/command-lines.ts";
import { startCluster, createFixture } from "../support/e2e/cluster-fixture.ts";

const LINES = 100;
const AT_ONCE = 4;
/** As a shell says it: there is no such command to run. */
const NO_PROGRAM = 127;
/** Arguments that a process cannot be given, and valid timeouts that it would wait for. */
const UNUSABLE = ["\0", "24h", "86400s"];
const isUsable = (text: string) => !UNUSABLE.some((part) => text.includes(part));
/** These go on by themselves. */
const LONG = ["up", "simulate", "bench"];

it("any command line ends with a result or a refusal, never as a bug", async () => {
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

it("appends negative numbers as entries, and still reads the options after them", async () => {
  const made = await startCluster(1);
  expect(await made.mustRun(["send", "-5", "--quiet", "-0.5", "--", "--help"])).toBe("");
  expect(await made.mustRun(["log", "--raw"])).toBe("-5\n-0.5\n--help\n");
});
