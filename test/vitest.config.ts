/**
 * Decides which command runs which test.
 *
 * Each test file belongs to one project, named `TIER:KIND`. The kind says how the file runs, and
 * the tier says when:
 *
 * - `quick`: in `npm test`. These tests need neither root nor any program besides Node.
 * - `gate`: in `.ci/run`, after `npm test`.
 * - `full` and `benchmarks`: only in `npm run test:full`, after the other two.
 */
import { readdirSync, readFileSync } from "node:fs";
import { delimiter, posix } from "node:path";
import { fileURLToPath } from "node:url";
import { defineConfig } from "vitest/config";
import { progressReporter } from "./runner/reporter.ts";
import { SETUP_FAILURE } from "./runner/retry.ts";

const root = fileURLToPath(new URL("..", import.meta.url));

/**
 * The test files that the gate runs besides those of `npm test`. The whole gate should take about
 * 15 minutes on two cores, and prints the duration of its files and campaigns. If a test needs a
 * program, add its package to `gate_packages` in `.ci/run`.
 */
export const GATE_FILES = [
  "test/unit/**",
  "test/simulation/**",
  "test/fuzz/**",
  "test/e2e/backup.test.ts",
  "test/e2e/bootstrap.test.ts",
  "test/e2e/client-key.test.ts",
  "test/e2e/compiler.test.ts",
  "test/e2e/election.test.ts",
  "test/e2e/env-file.test.ts",
  "test/e2e/etcd-certificates.test.ts",
  "test/e2e/etcd-etcdctl.test.ts",
  "test/e2e/etcd-oracle.test.ts",
  "test/e2e/healthy-screen.test.ts",
  "test/e2e/http-failures.test.ts",
  "test/e2e/http-{kv,registry}.test.ts",
  "test/e2e/http-locks.test.ts",
  "test/e2e/ipv6-guards.test.ts",
  "test/e2e/json.test.ts",
  "test/e2e/kv{,-import-list,-sync}.test.ts",
  "test/e2e/limited-certificates{,-model}.test.ts",
  "test/e2e/local-users.test.ts",
  "test/e2e/lock{,-processes}.test.ts",
  "test/e2e/member-machines.test.ts",
  "test/e2e/members.test.ts",
  "test/e2e/npm-settings.test.ts",
  "test/e2e/own-raft-story.test.ts",
  "test/e2e/retention.test.ts",
  "test/e2e/short-log.test.ts",
  "test/e2e/sick-node-full-follower.test.ts",
  "test/e2e/store-health.test.ts",
  "test/e2e/store-stopped.test.ts",
  "test/e2e/tls.test.ts",
  "test/e2e/ui-keys.test.ts",
  "test/e2e/upgrade.test.ts",
];

/** The exceptions that neither `npm test` nor the gate runs, although they run their neighbors. */
export const FULL_ONLY_FILES = [
  // It needs a program from conda-forge.
  "test/project/workflows.test.ts",
  "test/simulation/year.test.ts",
  // These are slow, and test only the teaching tools. The gate still has those tools' unit tests,
  // named-scenarios, free-play-steps, replay-properties and replay-transcripts.
  "test/simulation/{challenges,folding,lessons,playground,replay-claims,switches,tester-stories}.test.ts",
  "test/simulation/rescue.test.ts",
  // It is slow, because it sends hundreds of requests through the simulated network.
  "test/simulation/scenarios-gateway-crowds.test.ts",
  // It is slow. The gate compares the same layouts with etcd, in etcd-certificates.test.ts.
  "test/unit/service/tls/certificate-layouts.test.ts",
];

/** The fault campaigns that the gate runs. */
export const GATE_CAMPAIGNS = ["kill", "kv"];

/** Unit tests that take several seconds. `npm test` omits them. */
const longUnits = [
  "test/unit/client/{admin,binding,leader-change,merged-calls,reader-properties}.test.ts",
  "test/unit/kv/{store/model,etcd/transport/grpc}.test.ts",
  "test/unit/node/replica/responses.test.ts",
  "test/unit/storage/{log/disk-reader,log/full-disk,recovery/backup,recovery/store-in-backup}.test.ts",
  "test/unit/network/transport/{codec,endpoint}.test.ts",
  "test/unit/web/collector.test.ts",
];

/** The simulations of `npm test`: a few seeds, a few scenarios, and the checkers themselves. */
const quickSimulations = [
  "test/simulation/{few-seeds,raft-random}.test.ts",
  "test/simulation/scenarios-{etcd-server,locks,lost-response,promotion}.test.ts",
  "test/simulation/{invariants,kv-history,linearizability}.test.ts",
];

/** The end-to-end tests of `npm test`: the README's commands and the library, on real clusters. */
const mainPaths = ["test/e2e/{readme,replicas}.test.ts"];

/**
 * End-to-end tests that run one file at a time. Most keep both cores busy, so that other tests
 * would miss deadlines that cannot be extended, such as Patroni's.
 */
const exclusive = [
  "test/e2e/{attacker,bench,build,chaos-campaigns,raft-bench,resource-usage,simulate}.test.ts",
  "test/e2e/{compiler,git-install,healthy-screen,lock-postgres,malformed-input,screens}.test.ts",
  "test/e2e/{availability-*,http-crowds}.test.ts",
  // These also compile the npm packages into the same directories as package.test.ts does.
  "test/e2e/{replica-snapshots,server-package}.test.ts",
  "test/e2e/{etcd-patroni,ui-challenges,ui-keys,ui-lessons,ui-live,ui-log-scroll}.test.ts",
  "test/e2e/ui-{playground,progress,replay,restart,rules,share,small-screens}.test.ts",
  "test/e2e/ui-{orientation,typed-text,typing,worker,zoom}.test.ts",
  // These run several nodes under a default cluster name. See test/README.md.
  "test/e2e/{bootstrap,consent,data-dir,other-data,package}.test.ts",
];

const benchmarks = ["test/e2e/bench.test.ts"];

/**
 * The search path without the directory in which `bun --bun` disguises itself as `node`. A test
 * that starts `node` would otherwise say nothing about Node.js.
 */
const searchPath = (process.env["PATH"] ?? "")
  .split(delimiter)
  .filter((directory) => !directory.includes("bun-node-"))
  .join(delimiter);

const measuresCoverage = process.argv.includes("--coverage");

// The timeouts only end a test that hangs. They leave room for a slow or busy machine.
const common = {
  pool: "threads",
  environment: "node",
  // Bun loads TypeScript itself, with much less CPU time than Vite, but cannot instrument it.
  experimental: { viteModuleRunner: measuresCoverage, nodeLoader: false },
  // The files of one thread share their modules, which are then loaded and optimized only once. A
  // test must therefore leave no state behind in a module. Vitest restores spies after each file.
  isolate: false,
  setupFiles: ["test/runner/property-seed.ts", "test/runner/version-equality.ts"] as string[],
  // Tests that run in this environment must not read the developer's own raft.env.
  env: { RAFT_ENV_FILE: "off", PATH: searchPath },
  testTimeout: 180_000,
  hookTimeout: 60_000,
} as const;

/** The options of the tests that run raft's code in their own process. */
const inProcess = {
  ...common,
  // The tests of UdpSocket need offload. A user's RAFT_UDP_OFFLOAD=off is for the campaigns.
  env: { ...common.env, RAFT_UDP_OFFLOAD: "on" },
  sequence: { groupOrder: 0 },
} as const;

/** End-to-end tests mostly wait, so more of them run at a time than there are cores. */
const onExecutable = {
  ...common,
  globalSetup: "test/runner/isolate-executable.ts",
  maxWorkers: 3,
  retry: { count: process.env["CI"] ? 1 : 0, condition: SETUP_FAILURE },
} as const;

/** The options for each kind of test. Kinds with the same `groupOrder` run at the same time. */
const KINDS = {
  unit: inProcess,
  // Only Vite's module loader can replace modules, and the next file must not see the replacements.
  "unit-mocking": { ...inProcess, isolate: true, experimental: { viteModuleRunner: true } },
  simulation: inProcess,
  e2e: { ...onExecutable, sequence: { groupOrder: 1 } },
  exclusive: {
    ...onExecutable,
    maxWorkers: 1,
    fileParallelism: false,
    sequence: { groupOrder: 2 },
  },
};

/** The paths of all test files, relative to the root of the repository. */
export const TEST_FILES = readdirSync(`${root}test`, { recursive: true, encoding: "utf8" })
  .filter((name) => name.endsWith(".test.ts") && !name.includes("node_modules"))
  .map((name) => `test/${name.replaceAll("\\", "/")}`);

/** Reports whether a path matches any of the glob patterns. */
export function matches(file: string, patterns: readonly string[]): boolean {
  return patterns.some((pattern) => posix.matchesGlob(file, pattern));
}

function kindOf(file: string): keyof typeof KINDS {
  if (file.startsWith("test/e2e/")) return matches(file, exclusive) ? "exclusive" : "e2e";
  if (/^test\/(simulation|fuzz)\//.test(file)) return "simulation";
  const replacesModules = /\bvi\.(mock|doMock|resetModules)\(/.test(
    readFileSync(root + file, "utf8"),
  );
  return replacesModules ? "unit-mocking" : "unit";
}

function tierOf(file: string, kind: keyof typeof KINDS): string {
  if (matches(file, FULL_ONLY_FILES)) return "full";
  const isQuick =
    kind === "unit"
      ? !matches(file, longUnits)
      : matches(file, [...quickSimulations, ...mainPaths]);
  if (isQuick) return "quick";
  if (matches(file, GATE_FILES)) return "gate";
  return matches(file, benchmarks) ? "benchmarks" : "full";
}

const projects = new Map<string, (typeof KINDS)[keyof typeof KINDS] & { include: string[] }>();
for (const file of TEST_FILES) {
  const kind = kindOf(file);
  const name = `${tierOf(file, kind)}:${kind}`;
  projects.set(name, { ...KINDS[kind], include: [...(projects.get(name)?.include ?? []), file] });
}

const jsonReport = process.env["RAFT_TEST_JSON"];

/** Without the `css` option, Vite would load any PostCSS configuration that it finds. */
const viteOptions = { root, css: { postcss: {} } };

export default defineConfig({
  ...viteOptions,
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
      exclude: ["src/docs/examples/**", "**/*.d.ts"],
      reporter: ["text-summary", "html"],
      reportsDirectory: "build/out/coverage",
      reportOnFailure: true,
    },
    projects: [...projects].map(([name, test]) => ({
      ...viteOptions,
      test: { ...test, name },
      resolve: { tsconfigPaths: true },
    })),
  },
});
