/**
 * Divides the test files into projects.
 *
 * `npm test` runs the projects named `quick:*`, which need neither root nor any program besides
 * Node. `npm run test:full` also runs those named `full:*`. Projects with the same `groupOrder` run
 * at the same time.
 */
import { readdirSync, readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { defineConfig } from "vitest/config";
import { progressReporter } from "./runner/reporter.ts";
import { SETUP_FAILURE } from "./runner/retry.ts";

const root = fileURLToPath(new URL("..", import.meta.url));

/** Tests of one class or function, and checks of the project itself. */
const units = "test/{unit,project}/**/*.test.ts";

/** Unit tests that take several seconds. `npm test` omits them. */
const longUnits = [
  "test/unit/client/{admin,reader-properties,state-machine/plain-data}.test.ts",
  "test/unit/etcd/{store/model,transport/grpc}.test.ts",
  "test/unit/node/replica/{lease-manager,responses}.test.ts",
  "test/unit/storage/{log/disk-reader,log/full-disk,offline/backup,offline/state-machines}.test.ts",
  "test/unit/transport/{codec,endpoint}.test.ts",
  "test/unit/ui/collector.test.ts",
];

/** Unit tests that replace modules, which only Vite's module loader can do. */
const mocking = readdirSync(`${root}test`, { recursive: true, encoding: "utf8" })
  .map((name) => `test/${name.replaceAll("\\", "/")}`)
  .filter((file) => /^test\/(unit|project)\/.*\.test\.ts$/.test(file))
  .filter((file) => /\bvi\.(mock|doMock|resetModules)\(/.test(readFileSync(root + file, "utf8")));

/** Simulations of whole clusters, and randomized searches. `npm run test:unit` omits them. */
const simulations = ["test/{simulation,fuzz}/*.test.ts"];

/** The simulations of `npm test`: a few seeds, a few scenarios, and the checkers themselves. */
const quickSimulations = [
  "test/simulation/{few-seeds,raft-random}.test.ts",
  "test/simulation/scenarios-{etcd-server,locks,lost-response,promotion}.test.ts",
  "test/simulation/{invariants,kv-history,linearizability}.test.ts",
];

/** All tests that start the compiled executable. */
const endToEnd = ["test/e2e/*.test.ts"];

/** The end-to-end tests of `npm test`: the README's commands and the library, on real clusters. */
const mainPaths = ["test/e2e/{readme,replicas}.test.ts"];

/**
 * End-to-end tests that keep both cores busy, and therefore run one file at a time. Next to them,
 * other tests miss deadlines that cannot be extended, such as Patroni's.
 */
const exclusive = [
  "test/e2e/{attacker,bench,build,chaos-campaigns,raft-bench,resource-usage,simulate}.test.ts",
  "test/e2e/{etcd-patroni,ui-challenges,ui-keys,ui-live,ui-playground,ui-replay,ui-worker}.test.ts",
];

const measuresCoverage = process.argv.includes("--coverage");

// The timeouts only end a test that hangs. They leave room for a slow or busy machine.
const common = {
  pool: "threads",
  environment: "node",
  // Bun loads TypeScript itself, with much less CPU time than Vite, but cannot instrument it.
  experimental: { viteModuleRunner: measuresCoverage, nodeLoader: false },
  setupFiles: "test/runner/property-seed.ts",
  testTimeout: 180_000,
  hookTimeout: 60_000,
} as const;

/** End-to-end tests mostly wait, so more of them run at a time than there are cores. */
const onExecutable = {
  ...common,
  maxWorkers: 3,
  retry: { count: process.env["CI"] ? 1 : 0, condition: SETUP_FAILURE },
} as const;

/** The projects. Every test file belongs to exactly one. */
export const PROJECTS = [
  {
    ...common,
    name: "quick:unit",
    include: [units],
    exclude: [...longUnits, ...mocking],
    sequence: { groupOrder: 0 },
  },
  {
    ...common,
    name: "full:unit",
    include: longUnits,
    exclude: mocking,
    sequence: { groupOrder: 0 },
  },
  {
    ...common,
    name: "full:unit-mocking",
    include: mocking,
    experimental: { viteModuleRunner: true },
    sequence: { groupOrder: 0 },
  },
  {
    ...common,
    name: "quick:simulation",
    include: quickSimulations,
    sequence: { groupOrder: 0 },
  },
  {
    ...common,
    name: "full:simulation",
    include: simulations,
    exclude: quickSimulations,
    sequence: { groupOrder: 0 },
  },
  { ...onExecutable, name: "quick:e2e", include: mainPaths, sequence: { groupOrder: 1 } },
  {
    ...onExecutable,
    name: "full:e2e",
    include: endToEnd,
    exclude: [...mainPaths, ...exclusive],
    sequence: { groupOrder: 1 },
  },
  {
    ...onExecutable,
    name: "full:exclusive",
    include: exclusive,
    maxWorkers: 1,
    fileParallelism: false,
    sequence: { groupOrder: 2 },
  },
];

const jsonReport = process.env["RAFT_TEST_JSON"];

export default defineConfig({
  root,
  test: {
    pool: "threads",
    maxWorkers: 2,
    reporters: [progressReporter(), "minimal", ...(jsonReport ? ["json"] : [])],
    ...(jsonReport && { outputFile: { json: jsonReport } }),
    // There is no threshold, because the report is for finding untested code. It does not include
    // what the executable runs in the end-to-end tests.
    coverage: {
      provider: "istanbul",
      include: ["src/**/*.ts"],
      exclude: ["src/examples/**", "**/*.d.ts"],
      reporter: ["text-summary", "html"],
      reportsDirectory: "build/out/coverage",
      reportOnFailure: true,
    },
    projects: PROJECTS.map((test) => ({ root, test, resolve: { tsconfigPaths: true } })),
  },
});
