/** Tests the build scripts: the checks on the built executable, and comment wrapping. */
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, statSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { describe, expect, it } from "vitest";
import { sourceCommit } from "../../build/source-commit.ts";
import { wrapComments } from "../../build/wrap-comments.ts";
import { hostTarget } from "../../src/base/os/npm.ts";
import { buildWithJit } from "../support/e2e/patched-build.ts";
import { executable } from "../support/e2e/process-fixture.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";

const buildScript = fileURLToPath(new URL("../../build/build.ts", import.meta.url));
const hasStrace = Bun.which("strace") !== null;
if (!hasStrace)
  console.warn("skipped: tracing the files that the executable opens (there is no strace)");

/** Returns a function that builds a single-file program in a temporary directory. */
function createBuilder() {
  const directory = temporaryDirectory("build");
  const [entry, out] = [join(directory, "main.ts"), join(directory, "raft")];
  const command = [process.execPath, buildScript, "--entry", entry, "--out", out];
  return (program: string, ...flags: string[]) => {
    writeFileSync(entry, program);
    const run = Bun.spawnSync([...command, ...flags], { timeout: 60_000, stderr: "pipe" });
    return {
      code: run.exitCode,
      output: `${run.stdout}${run.stderr}`,
      hasExecutable: existsSync(out),
    };
  };
}

/**
 * Files that an attacker could plant in the working directory, and that a program must not load.
 */
const UNTRUSTED_FILES = [".env", "bunfig.toml", "node_modules/msgpackr-extract", "prebuilds"];

describe("the commit that `raft version` names", () => {
  /** Creates a Git repository with one commit. */
  function createRepository() {
    const root = temporaryDirectory("repository");
    // Ignore the user's configuration, and the variables that a Git hook would pass on.
    const env = { PATH: process.env["PATH"], HOME: root };
    const git = (...args: string[]) =>
      execFileSync("git", args, { cwd: root, env, encoding: "utf8" }).trim();
    const change = (path: string): void => {
      mkdirSync(dirname(join(root, path)), { recursive: true });
      writeFileSync(join(root, path), "changed");
    };
    const commit = (): string => {
      git("add", "--all");
      git("-c", "user.name=a", "-c", "user.email=a@example.com", "commit", "--message=change");
      return git("rev-parse", "--short", "HEAD");
    };
    git("init", "--quiet");
    change("src/first.ts");
    return { root, change, commit, first: commit() };
  }

  it.each([
    ...["src/raft/core.ts", "src/docs/kv.md", "build/build.ts", "build/bun-notice.txt"],
    ...["LICENSE", "package.json", "package-lock.json", "tsconfig.json"],
  ])("follows a change of %s, with a + until that is committed", (path) => {
    const { root, change, commit, first } = createRepository();
    change(path);
    expect(sourceCommit(root)).toBe(`${first}+`);
    const second = commit();
    expect(sourceCommit(root)).toBe(second);
  });

  it.each([
    ...["README.md", "src/README.md", "src/storage/FORMAT.md", "src/docs/examples/bank.ts"],
    ...["build/README.md", "build/container/Dockerfile", "test/a.test.ts"],
  ])("ignores a change of %s", (path) => {
    const { root, change, commit, first } = createRepository();
    change(path);
    expect(sourceCommit(root)).toBe(first);
    commit();
    expect(sourceCommit(root)).toBe(first);
  });

  it("is unknown outside a repository", () => {
    expect(sourceCommit(temporaryDirectory("no-repository"))).toBe("unknown");
  });
});

describe("the build script", () => {
  it("embeds the commit ID, and skips the build if the sources have not changed", () => {
    const buildProgram = createBuilder();
    const program = "declare const RAFT_COMMIT: string; console.log('raft', RAFT_COMMIT);";
    const first = buildProgram(program);
    expect(first.output).toMatch(/Built raft \w+/);
    expect(first).toMatchObject({ code: 0, hasExecutable: true });
    expect(buildProgram(program).output).toMatch(/is up to date/);
    expect(buildProgram("console.log('another');").output).toMatch(/Built another/);
  });

  it("prints only its progress and its result", () => {
    expect(createBuilder()("console.log('raft');").output).toMatch(
      /^Compiling for \S+\nBuilt raft\n.* MB .* s\n$/,
    );
  });

  it.skipIf(hostTarget() !== "linux-x64")("compiles ahead of time, except with --jit", () => {
    const buildProgram = createBuilder();
    // Only the ahead-of-time compiler makes built-in objects read-only.
    const program = `declare const RAFT_COMPILER: string;
      console.log(RAFT_COMPILER, Reflect.set(Array.prototype, "findLast", () => 0));`;
    expect(buildProgram(program).output).toContain("Built AOT false");
    expect(buildProgram(program, "--jit").output).toContain("Built JIT true");
  });

  it("removes the runtime's tools from the executable of either compiler", () => {
    for (const file of [executable, buildWithJit()])
      expect(statSync(file).size).toBeLessThan(120e6);
  });

  it("makes an executable with --jit that passes the smoke test", () => {
    const smoke = fileURLToPath(new URL("../../build/smoke.ts", import.meta.url));
    const { stdout } = Bun.spawnSync([process.execPath, smoke, buildWithJit()], {
      timeout: 150_000,
    });
    expect(stdout.toString()).toContain("test passed");
  });

  it.for([
    ["exits with an error", "console.log('raft'); process.exit(3);", /does not run.*exit 3/],
    ["cannot be bundled", "import { x } from './not-there.ts'; console.log(x);", /not-there/],
    ...UNTRUSTED_FILES.map((name) => [
      `accesses ${name} in its working directory`,
      `import { existsSync } from "node:fs"; console.log(existsSync("${name}") ? "yes" : "no");`,
      new RegExp(`must not trust.*${name}`),
    ]),
  ] as [string, string, RegExp][])(
    "fails and leaves no executable for a faulty program (one that %s)",
    ([fault, program, message], { skip }) => {
      skip(fault.startsWith("accesses") && !hasStrace);
      const result = createBuilder()(program);
      expect(result).toMatchObject({ code: 1, hasExecutable: false });
      expect(result.output).toMatch(message);
    },
  );
});

describe("wrapComments", () => {
  it("wraps a comment that is too wide, and leaves code lines unchanged", () => {
    const words = "a word ".repeat(16).trim();
    const wrapped = wrapComments(`/** ${words} */\nconst a = "${words}";\n`);
    const [start, end] = [words.slice(0, 97), words.slice(98)];
    expect(wrapped).toBe(`/**\n * ${start}\n * ${end}\n */\nconst a = "${words}";\n`);
    expect(wrapComments(wrapped)).toBe(wrapped);
  });

  it("rejoins a comment whose last words are on an indented line", () => {
    const words = "word ".repeat(18).trim();
    expect(wrapComments(`  /** ${words}\n   *  end. */\n`)).toBe(
      `  /**\n   * ${words} end.\n   */\n`,
    );
    expect(wrapComments("/** A short\n *  one. */\n")).toBe("/** A short one. */\n");
  });
});
