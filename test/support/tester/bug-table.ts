/**
 * Runs `raft test` with its default number of runs on every planted bug, and prints a table of the
 * results, which src/teaching/tester/README.md summarizes. Build first. Usage:
 * `bun test/support/tester/bug-table.ts [SEED...]`
 */

import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { EXTENDED, PLAIN, writeProgram } from "./solutions.ts";

const seeds = process.argv.length > 2 ? process.argv.slice(2) : ["100000", "200000", "300000"];
const median = (values: readonly number[]) => values.toSorted((a, b) => a - b)[values.length >> 1];
const directory = mkdtempSync(join(tmpdir(), "raft-bugs-"));
const lengths: number[] = [];
let searches = 0;

console.log("| Program | Mistake | Found | Seconds | Steps | Reported as |");
console.log("| --- | --- | --- | --- | --- | --- |");
for (const solution of [PLAIN, EXTENDED]) {
  for (const { mistake, edits } of solution.bugs) {
    const command = writeProgram(directory, solution, edits);
    const found = seeds.flatMap((seed) => {
      const startedMs = performance.now();
      const args = ["test", "--json", "--seed", seed, "--", ...command];
      const { stdout } = spawnSync("build/out/raft", args, { encoding: "utf8" });
      const { result, name, steps } = JSON.parse(stdout) as {
        result: string;
        name: string;
        steps: unknown[];
      };
      const seconds = (performance.now() - startedMs) / 1_000;
      const kind = result === "violation" ? name : result;
      return result === "nothing found" ? [] : [{ kind, seconds, length: steps.length }];
    });
    searches += seeds.length;
    lengths.push(...found.map(({ length }) => length));
    const cells = [
      solution.file,
      mistake,
      `${found.length} of ${seeds.length}`,
      median(found.map(({ seconds }) => seconds))?.toFixed(0) ?? "",
      median(found.map(({ length }) => length)) ?? "",
      [...new Set(found.map(({ kind }) => kind))].join(", ") || "missed",
    ];
    console.log(`| ${cells.join(" | ")} |`);
  }
}
console.log(
  `\nFound in ${lengths.length} of ${searches} searches. Median story: ${median(lengths)} steps.`,
);
rmSync(directory, { recursive: true });
