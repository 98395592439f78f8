/**
 * `npm run check`: runs all static checks and then lists those that failed. It changes no files;
 * `npm run fix` does that.
 */
import { existsSync } from "node:fs";
import { join, resolve } from "node:path";

const root = resolve(import.meta.dir, "..");
const folders = ["src", "test", "build"];
const bin = (name: string) => join(root, "node_modules", ".bin", name);

/** How long one check may take. */
const CHECK_TIMEOUT_MS = 300_000;

const vitest = [process.execPath, "--bun", bin("vitest"), "run", "--pool=threads"];

const checks: [name: string, command: string[]][] = [
  ["types", [bin("tsc"), "--noEmit", "-p", "tsconfig.json"]],
  ["types of the Raft core, without runtime APIs", [bin("tsc"), "--noEmit", "-p", "src/raft"]],
  ["types of the page, with browser APIs", [bin("tsc"), "--noEmit", "-p", "src/web/page"]],
  ["lint", [bin("oxlint"), "-c", "build/oxlint.json", "--type-aware", ...folders]],
  ["architecture", [bin("oxlint"), "-c", "build/architecture.ts", "src"]],
  [
    "format",
    [
      bin("oxfmt"),
      "-c",
      "build/oxfmt.json",
      "--check",
      ...folders,
      "!**/*.md",
      "!**/figures/*.json",
      "!**/key-lists/*.json",
      "!**/*_pb.ts",
    ],
  ],
  ["generated code", [process.execPath, "build/generate.ts", "--check"]],
  ["unused exports", [bin("knip"), "--config", "build/knip.json", "--no-progress"]],
  ["project rules", [...vitest, "--config", "test/vitest.config.ts", "test/project/tidy.test.ts"]],
];

const failed: string[] = [];
for (const [name, command] of checks) {
  const startedMs = performance.now();
  if (!existsSync(command[0] ?? "")) throw new Error(`${command[0]} is missing; run npm ci`);
  const run = Bun.spawnSync(command, {
    cwd: root,
    stdio: ["ignore", "pipe", "pipe"],
    timeout: CHECK_TIMEOUT_MS,
  });
  const seconds = ((performance.now() - startedMs) / 1000).toFixed(1);
  console.log(`${run.exitCode === 0 ? "ok    " : "FAILED"}  ${name}  (${seconds} s)`);
  if (run.exitCode === 0) continue;
  failed.push(name);
  console.log(`${run.stdout}${run.stderr}`);
}
console.log(failed.length === 0 ? "check: all good" : `check: FAILED: ${failed.join("; ")}`);
process.exitCode = failed.length === 0 ? 0 : 1;
