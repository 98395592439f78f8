/**
 * Compiles the executable and checks that the result runs.
 *
 *     bun build/build.ts                          build build/out/raft for this machine
 *     bun build/build.ts --targets all            build each platform into build/out/release
 *     bun build/build.ts --targets darwin-arm64,linux-x64-musl
 *     bun build/build.ts --entry FILE --out FILE  build another program, with the same checks
 *     bun build/build.ts --force                  build even if no source file has changed
 *     bun build/build.ts --jit                    do not compile Linux x64 ahead of time
 *
 * The check is necessary because the bundler can exit with code 0 and still produce a file that
 * crashes at startup.
 */
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, readdirSync, rmSync, statSync } from "node:fs";
import { renameSync, writeFileSync } from "node:fs";
import { basename, dirname, join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { executableNameOf, hostTarget, TARGETS } from "../src/base/os/npm.ts";
import { sourceCommit } from "./source-commit.ts";
import { checkStartupFiles } from "./startup-files.ts";

const root = resolve(import.meta.dir, "..");
const OUT_DIRECTORY = join(root, "build", "out");
const MAIN_ENTRY = join(root, "src", "main", "main.ts");

/** How long the compiled executable may take to print its version. */
const VERSION_TIMEOUT_MS = 20_000;

/**
 * Compiles the program to machine code during the build. The hardening keeps the bounds check of
 * every array access, even if the experimental compiler considers it unnecessary.
 */
const AHEAD_OF_TIME = { aot: true, aotHarden: "bounds-checks" };

/** The only platform that is compiled ahead of time, because all tests run there. */
const AHEAD_OF_TIME_TARGET = "linux-x64";

/** The modules whose exports are computed during the build, because they run build scripts. */
const PRECOMPUTED_MODULES = /src[\\/](web[\\/]browser-code|main[\\/]help[\\/]licenses)\.ts$/;

/**
 * Replaces each of `PRECOMPUTED_MODULES` with the values of its exports. Bun's macros would do the
 * same, but its ahead-of-time compiler does not run them.
 */
const precompute: Bun.BunPlugin = {
  name: "precomputed modules",
  setup(build) {
    build.onLoad({ filter: PRECOMPUTED_MODULES }, async ({ path }) => ({
      loader: "ts",
      contents: Object.entries((await import(path)) as object)
        .map(([name, value]) => `export const ${name} = ${JSON.stringify(value)};`)
        .join("\n"),
    }));
  },
};

class BuildError extends Error {}

/** What to build. */
interface BuildOptions {
  /** The main file of the program. The default is that of raft. */
  readonly entry?: string;
  /** True to use the just-in-time compiler on every platform. */
  readonly jit: boolean;
}

interface CompileOptions extends BuildOptions {
  readonly out: string;
  /** One of `TARGETS`, or null to build for this machine. */
  readonly target: string | null;
}

async function main(): Promise<void> {
  const { values } = parseArgs({
    options: {
      targets: { type: "string" },
      entry: { type: "string", default: MAIN_ENTRY },
      out: { type: "string" },
      force: { type: "boolean", default: false },
      jit: { type: "boolean", default: false },
    },
  });
  const entry = resolve(values.entry);
  if (!existsSync(entry)) throw new BuildError(`the entry point ${entry} does not exist`);
  const options = { entry, jit: values.jit };
  if (values.targets === undefined)
    await buildHost(options, resolve(values.out ?? defaultOutputPath()), values.force);
  else await buildTargets(options, values.targets);
}

/** Builds the executable for this machine, unless it is already up to date. */
async function buildHost(
  options: Required<BuildOptions>,
  out: string,
  force: boolean,
): Promise<void> {
  const currentHash = hashSources(options);
  const hashFile = `${out}.sources`;
  if (!force && existsSync(out) && existsSync(hashFile)) {
    if (readFileSync(hashFile, "utf8") === currentHash) return console.log(`${out} is up to date`);
  }
  const startedMs = Date.now();
  const temporaryFile = `${out}.${process.pid}${process.platform === "win32" ? ".exe" : ".new"}`;
  mkdirSync(dirname(out), { recursive: true });
  try {
    await compile({ ...options, out: temporaryFile, target: null });
    const summary = runVersion(temporaryFile);
    const skipNote = checkStartupFiles(temporaryFile);
    // Most users lack strace, and do not need it to try the program.
    if (skipNote !== null && process.env["CI"]) console.log(skipNote);
    console.log(summary);
    rmSync(hashFile, { force: true });
    renameSync(temporaryFile, out);
    writeFileSync(hashFile, currentHash);
  } finally {
    rmSync(temporaryFile, { force: true });
  }
  console.log(`${out}  ${megabytes(out)} MB  ${((Date.now() - startedMs) / 1000).toFixed(1)} s`);
}

/** Builds executables into build/out/release. `list` is the value of `--targets`. */
async function buildTargets(options: BuildOptions, list: string): Promise<void> {
  for (const target of parseTargets(list, TARGETS)) {
    const name = `raft-${target}${target.startsWith("windows") ? ".exe" : ""}`;
    await buildTarget(target, join(OUT_DIRECTORY, "release", name), options);
  }
}

/**
 * Parses the value of `--targets`, which is "all" or comma-separated names.
 *
 * @throws {BuildError} If a name is not in `known`.
 */
export function parseTargets(list: string, known: readonly string[]): readonly string[] {
  const names = list === "all" ? known : list.split(",").map((name) => name.trim());
  const unknown = names.filter((name) => !known.includes(name));
  if (unknown.length === 0) return names;
  throw new BuildError(
    `unknown target ${unknown.join(", ")}; the targets are: all, ${known.join(", ")}`,
  );
}

/**
 * Compiles one of `TARGETS` into the file `out`, and checks the result if this machine can run it.
 *
 * @throws {Error} If either step fails. The file is then deleted.
 */
export async function buildTarget(
  target: string,
  out: string,
  options: BuildOptions,
): Promise<void> {
  mkdirSync(dirname(out), { recursive: true });
  rmSync(out, { force: true });
  try {
    await compile({ ...options, out, target });
    if (canRunOnHost(target)) {
      console.log(runVersion(out));
      const skipNote = checkStartupFiles(out);
      if (skipNote !== null) console.log(skipNote);
    }
  } catch (error) {
    rmSync(out, { force: true });
    throw error;
  }
  const note = canRunOnHost(target) ? "" : "  (not tested: it cannot run on this machine)";
  console.log(`${basename(out)}  ${megabytes(out)} MB${note}`);
}

/**
 * Runs the bundler. For this machine it embeds the installed Bun runtime. For another platform it
 * downloads that platform's runtime from the package registry.
 */
async function compile(options: CompileOptions): Promise<void> {
  const target = options.target ?? hostTarget();
  // Bun compiles ahead of time only for the platform on which it runs.
  const isAheadOfTime = !options.jit && target === AHEAD_OF_TIME_TARGET && canRunOnHost(target);
  console.log(`Compiling for ${target}`);
  const { success, logs } = await Bun.build({
    entrypoints: [options.entry ?? MAIN_ENTRY],
    format: "esm",
    bytecode: !isAheadOfTime,
    // Make each `import()` a separate module, or else every command would load all the code.
    splitting: true,
    define: {
      RAFT_COMMIT: JSON.stringify(sourceCommit(root)),
      RAFT_COMPILER: JSON.stringify(isAheadOfTime ? "AOT" : "JIT"),
    },
    plugins: [precompute],
    throw: false,
    compile: {
      outfile: options.out,
      autoloadDotenv: false,
      autoloadBunfig: false,
      // The types of Bun 1.4.5 lack these options.
      ...trimOptions(target),
      ...(isAheadOfTime && AHEAD_OF_TIME),
      ...(options.target !== null && {
        target: `bun-${options.target}` as Bun.Build.CompileTarget,
      }),
    },
  });
  const errors = logs.filter(({ level }) => level === "error");
  const output = errors.map((error) => Bun.inspect(error)).join("\n");
  if (success && errors.length === 0 && existsSync(options.out)) {
    // Require the confirmation, because Bun would ignore an option that it does not know.
    const confirmation = `Hardened with ${AHEAD_OF_TIME.aotHarden}`;
    if (isAheadOfTime && !logs.some(({ message }) => message.startsWith(confirmation)))
      throw new BuildError(
        `Bun ${Bun.version} did not report "${confirmation}", so the executable may lack bounds ` +
          "checks. Update AHEAD_OF_TIME in build/build.ts, or build with --jit.",
      );
    return;
  }
  if (
    !canRunOnHost(target) &&
    /download|registry|network|failed to fetch|ENOTFOUND|ConnectionRefused/i.test(output)
  ) {
    throw new BuildError(
      `cannot download the runtime for ${target} (Bun ${Bun.version}) from the npm registry. ` +
        `It is downloaded once and then cached.\n${output}`,
    );
  }
  throw new BuildError(`the bundler failed:\n${output}`);
}

/**
 * Returns the options that remove the unused parts of the runtime, such as its package manager. A
 * process exits if it needs a removed locale. Windows keeps all locales, because only there does
 * the runtime use the language of the system instead of English.
 */
function trimOptions(target: string): object {
  return { trim: target.startsWith("windows") || { locales: ["en"] } };
}

function runVersion(file: string): string {
  const run = Bun.spawnSync([file, "version"], { timeout: VERSION_TIMEOUT_MS, stdin: "ignore" });
  const output = run.stdout.toString().trim();
  if (run.exitCode === 0 && output !== "") return `Built ${output.split("\n")[0]}`;
  const exitStatus = run.signalCode ?? `exit ${run.exitCode}`;
  throw new BuildError(
    `the compiled executable does not run: \`raft version\` ended with ${exitStatus}\n` +
      `${output}\n${run.stderr.toString().trim()}`,
  );
}

/**
 * Hashes all inputs of the build. Every test run starts with a build, so the build is skipped if
 * this hash has not changed.
 */
function hashSources({ entry, jit }: Required<BuildOptions>): string {
  const hash = createHash("sha256").update(
    `${Bun.version} ${sourceCommit(root)} ${entry} ${jit}\n`,
  );
  const files = [
    ...listFiles(join(root, "src")),
    ...listFiles(join(root, "build")),
    join(root, "LICENSE"),
    join(root, "package.json"),
    join(root, "package-lock.json"),
    join(root, "tsconfig.json"),
    entry,
  ];
  for (const file of files.toSorted()) {
    hash.update(`${file}\n`).update(createHash("sha256").update(readFileSync(file)).digest());
  }
  return hash.digest("hex");
}

/** Lists files recursively. It never enters build/out, where users may leave unreadable files. */
function listFiles(directory: string): string[] {
  if (directory === OUT_DIRECTORY) return [];
  return readdirSync(directory, { withFileTypes: true }).flatMap((entry) => {
    const path = join(directory, entry.name);
    if (entry.isDirectory()) return listFiles(path);
    return entry.isFile() ? [path] : [];
  });
}

function canRunOnHost(target: string): boolean {
  return target === hostTarget();
}

/** Returns the path at which `npm run build` creates the executable for this machine. */
export function defaultOutputPath(): string {
  return join(OUT_DIRECTORY, executableNameOf(hostTarget()));
}

function megabytes(file: string): number {
  return Math.round(statSync(file).size / 1e6);
}

try {
  if (import.meta.main) await main();
} catch (error) {
  if (!(error instanceof Error)) throw error;
  console.error(`build: ${error.message}`);
  process.exitCode = 1;
}
