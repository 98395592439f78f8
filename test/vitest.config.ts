/** Three parts, one after the other: what needs no process but its own; tests of the compiled
 *  executable that need a machine for themselves, one file at a time; and all others of these,
 *  which mostly wait, side by side. */
import { fileURLToPath } from "node:url";
import { defineConfig } from "vitest/config";

const root = fileURLToPath(new URL("..", import.meta.url));

/** Searches with a budget, half of the time of all unit tests: `npm run test:unit` leaves them
 *  out. */
const searches = [
  "test/node/formation-search.test.ts",
  "test/raft/{phases,random}.test.ts",
  "test/sim/{costs,determinism,lock-users,swarm}.test.ts",
  "test/storage/crash-points.test.ts",
];

/** Files that start the compiled executable. */
const wholeProgram = ["test/e2e/**/*.test.ts", "test/prove/**/*.test.ts", "test/readme.test.ts"];

/** Those of them that measure, or keep both cores busy. */
const alone = [
  "test/e2e/{attacker,bench,bounds,build,raft-bench,simulate}.test.ts",
  "test/{prove/*,readme}.test.ts",
];

const common = { pool: "threads", environment: "node", passWithNoTests: false } as const;
const whole = { ...common, testTimeout: 180_000, hookTimeout: 60_000 } as const;
const quick = { ...common, testTimeout: 30_000, sequence: { groupOrder: 0 } } as const;

export default defineConfig({
  root,
  test: {
    pool: "threads",
    maxWorkers: 2,
    reporters: ["default", ...(process.env.RAFT_TEST_JSON ? ["json"] : [])],
    ...(process.env.RAFT_TEST_JSON && { outputFile: { json: process.env.RAFT_TEST_JSON } }),
    projects: [
      {
        ...quick,
        name: "unit",
        include: ["test/**/*.test.ts"],
        exclude: [...wholeProgram, ...searches],
      },
      { ...quick, name: "slow", include: searches },
      {
        ...whole,
        name: "e2e",
        include: alone,
        maxWorkers: 1,
        fileParallelism: false,
        sequence: { groupOrder: 1 },
      },
      {
        ...whole,
        name: "side by side",
        include: wholeProgram,
        exclude: alone,
        maxWorkers: 3,
        sequence: { groupOrder: 2 },
      },
    ].map((test) => ({ root, test })),
  },
});
