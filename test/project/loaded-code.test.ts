/**
 * Checks that a command loads only the code that it uses, because loading takes most of the time of
 * a short command. If a test fails, use `import()` where the code is needed, or move the imported
 * constant to a file with fewer imports.
 */

import { spawnSync } from "node:child_process";
import { describe, expect, it } from "vitest";
import { COMMAND_NAMES } from "../../src/main/registry.ts";
import { root } from "../support/guides.ts";

const MAIN = "src/main/main.ts";

/** Matches the file that declares a command. */
const COMMAND_FILE = new RegExp(`^src/\\w+/commands/(${COMMAND_NAMES.join("|")})\\.ts$`);

/** The large parts of the executable, each with a pattern for its files and runtime modules. */
const PARTS = {
  wire: /^src\/(formats|network\/transport)\/|msgpackr|^node:(crypto|dgram|zlib)/,
  client: /^src\/client\/client\.ts/,
  node: /^src\/(node\/node|raft\/core|storage\/log\/writer)\.ts/,
  logger: /consola/,
  store: /^src\/kv\/(?!commands\/)/,
  servers: /^src\/(http|web|kv\/etcd\/transport)\/|_pb\.ts|hono|^node:(net|http)/,
  tls: /@peculiar|^node:tls/,
  metrics: /prom-client/,
  listParser: /jsonc-parser/,
  simulator: /^src\/teaching\/simulator\/(?!scenarios\/names)/,
  supervisor: /^src\/lock\/(?!watchdog-protocol|commands\/)/,
  terminal: /^node:(readline|worker_threads)/,
};

type Part = keyof typeof PARTS;

/** Runs a source file, and returns the names of the files and runtime modules that it loads. */
function listLoadedCode(file: string, ...args: string[]): string[] {
  const command = ["--preload", "./test/support/cli/list-loaded-code.ts", file, ...args];
  const { status, stderr } = spawnSync(process.execPath, command, { cwd: root, encoding: "utf8" });
  expect(status, stderr).toBe(0);
  return stderr.split("\n");
}

function expectParts(loaded: readonly string[], expected: readonly Part[]): void {
  for (const [part, pattern] of Object.entries(PARTS)) {
    const matches = loaded.filter((name) => pattern.test(name));
    if (expected.includes(part as Part)) expect(matches, part).not.toEqual([]);
    else expect.soft(matches, part).toEqual([]);
  }
}

describe("the code that a process loads", { timeout: 60_000 }, () => {
  it("includes no command for raft --help", () => {
    const loaded = listLoadedCode(MAIN, "--help");
    expect(loaded.filter((name) => COMMAND_FILE.test(name))).toEqual([]);
    expectParts(loaded, []);
  });

  // A command's help loads all that the command imports unconditionally, and needs no cluster.
  it.each<[string, Part[]]>([
    ["version", []],
    ["send", ["wire", "client"]],
    ["status", ["wire", "client"]],
    ["kv", ["wire", "client"]],
    ["lock", ["wire", "client", "supervisor"]],
    ["up", ["wire", "node", "logger", "terminal"]],
  ])("is limited for raft %s to the parts %j", (command, parts) => {
    const loaded = listLoadedCode(MAIN, command, "--help");
    const commands = loaded.flatMap((name) => COMMAND_FILE.exec(name)?.[1] ?? []);
    expect(commands).toEqual([command]);
    expectParts(loaded, parts);
  });

  it("includes no optional feature for raft send", () => {
    // The entry point needs the name of the watchdog process.
    const feature =
      /^src\/(backup|bench|http|keys|kv|lock|npm|teaching|web)\/(?!watchdog-protocol)/;
    expect(listLoadedCode(MAIN, "send", "--help").filter((name) => feature.test(name))).toEqual([]);
  });

  it("includes no client and no server for a store service that opens no port", () => {
    expectParts(listLoadedCode("src/kv/run.ts"), ["wire", "store"]);
  });
});
