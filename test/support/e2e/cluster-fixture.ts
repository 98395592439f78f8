/** What end-to-end tests share: worlds and clusters that end with the test that made them, failed
 *  or not; what must hold of a refusal and of logs; entries that flow meanwhile; terminals. */
import { cpSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect, onTestFinished } from "vitest";
import type { RaftClient } from "../../../src/index.ts";
import { temporaryFolder } from "../temporary-directory.ts";
import {
  executable,
  type RunningProcess,
  type RunOptions,
  until,
  ProcessFixture,
  type ProcessFixtureOptions,
  withoutLogPrefix,
} from "./process-fixture.ts";

export {
  executable,
  mustRun,
  RunningProcess,
  runId,
  sleep,
  until,
  withoutLogPrefix,
  ProcessFixture,
} from "./process-fixture.ts";
export type { RunOptions } from "./process-fixture.ts";

const root = fileURLToPath(new URL("../../..", import.meta.url));

/** A world that ends with the current test. */
export function createFixture(options: ProcessFixtureOptions = {}): ProcessFixture {
  const fixture = new ProcessFixture(options);
  onTestFinished(() => fixture.end());
  return fixture;
}

/** A world with nodes 1..n running in it, founded and ready; it ends with the current test. */
export async function startCluster(n: number, ...flags: string[]): Promise<ProcessFixture> {
  const fixture = createFixture();
  await fixture.bootstrap(n, ...flags);
  return fixture;
}

/** A command fails as a person can act on: with that code and sentence, nothing on stdout, and no
 *  trace of our code. Returns what it said. */
export async function expectFailure(
  fixture: ProcessFixture,
  args: readonly string[],
  code: number,
  message: RegExp | string,
  options: RunOptions = {},
): Promise<string> {
  const result = await fixture.run(args, options);
  // `raft up` logs its failure, with the level in place of the label that other commands print.
  const stderr = withoutLogPrefix(result.stderr.replace(/\[process\.failed\] (?! )/g, "$&error: "));
  expect(stderr).toMatch(message);
  expect(result).toMatchObject({ code, stdout: "", timedOut: false });
  expect(result.stderr).not.toMatch(/a bug in raft|\n\s+at |undefined|\[object|NaN/);
  return stderr;
}

/** Waits until the output of a process matches `pattern`, which may span several lines. Returns the
 *  matched text. */
export function waitForText(running: RunningProcess, pattern: RegExp): Promise<string> {
  const output = (): string => running.lines.join("\n");
  return until(
    () => `${pattern} in:\n${output()}`,
    () => pattern.exec(output())?.[0],
  );
}

/** One line of `raft log --json`. */
export interface LoggedEntry {
  readonly index: number;
  readonly term: number;
  readonly timeMs: number;
  readonly entry?: string;
  readonly base64?: string;
  readonly kind?: string;
}

export function parseLog(text: string): LoggedEntry[] {
  const lines = text.split("\n").filter((line) => line !== "");
  return lines.map((line) => JSON.parse(line) as LoggedEntry);
}

/** All nodes hold the same log up to `index`, no-ops and configurations too: that log. */
export async function expectEqualLogs(
  fixture: ProcessFixture,
  index: number,
): Promise<LoggedEntry[]> {
  const command = ["log", "--stale", "--all", "--json", "--to", String(index), "--node"];
  const last = new RegExp(`\\{"index":${index},`);
  const texts = await Promise.all(
    fixture.ids.map((id) => fixture.runUntil([...command, `${id}`], last)),
  );
  expect(new Set(texts).size, "different logs").toBe(1);
  const log = parseLog(texts[0] ?? "");
  expect(log.map((entry) => entry.index)).toEqual(log.map((_, at) => at + 1));
  return log;
}

/** Every acknowledged entry is in the log of each node, once, at its index. */
export async function expectAcknowledgedEntries(
  fixture: ProcessFixture,
  acknowledged: ReadonlyMap<string, number>,
): Promise<void> {
  const log = await expectEqualLogs(fixture, Math.max(1, ...acknowledged.values()));
  const logged = log.filter(({ entry }) => entry !== undefined && acknowledged.has(entry));
  const byIndex = [...acknowledged].toSorted(([, a], [, b]) => a - b);
  expect(logged.map(({ entry, index }) => [entry, index])).toEqual(byIndex);
}

/** Sends one entry after the other until it is stopped. */
export class BackgroundWriter {
  /** Entries with their indexes. */
  readonly acknowledged = new Map<string, number>();
  readonly #running: Promise<void>;
  #isStopped = false;

  constructor(client: RaftClient, entryOf = (number: number) => `entry ${number}`) {
    const run = async (): Promise<void> => {
      for (let number = 0; !this.#isStopped; number++) {
        const entry = entryOf(number);
        const { index } = await client.send(entry, { timeoutMs: 30_000 });
        this.acknowledged.set(entry, index);
      }
    };
    this.#running = run();
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#running;
  }
}

/** A command in a terminal of its own, which ends with the test; `text`: what it shows so far. */
export function runInTerminal(fixture: ProcessFixture, args: readonly string[]) {
  const decoder = new TextDecoder();
  let text = "";
  const child = Bun.spawn([executable, ...args], {
    argv0: "./raft",
    cwd: fixture.directory,
    env: fixture.env,
    terminal: {
      cols: 80,
      rows: 24,
      data: (_terminal, chunk) => void (text += decoder.decode(chunk, { stream: true })),
    },
  });
  onTestFinished(async () => {
    child.kill("SIGKILL");
    await child.exited;
  });
  return { child, type: (keys: string) => child.terminal?.write(keys), text: () => text };
}

/** The executable of these sources with some of them changed: file, what stands there, and what
 *  shall. It goes with the current test. */
export function buildWithPatches(
  ...patches: (readonly [file: string, from: RegExp, to: string])[]
): string {
  const directory = temporaryFolder("changed");
  cpSync(join(root, "src"), join(directory, "src"), { recursive: true });
  cpSync(join(root, "package.json"), join(directory, "package.json"));
  symlinkSync(join(root, "node_modules"), join(directory, "node_modules"));
  for (const [file, from, to] of patches) {
    const text = readFileSync(join(directory, file), "utf8");
    expect(text).toMatch(from);
    writeFileSync(join(directory, file), text.replace(from, to));
  }
  const [entry, out] = [join(directory, "src/cli/main.ts"), join(directory, "raft")];
  const command = [process.execPath, join(root, "build/build.ts"), "--entry", entry, "--out", out];
  const { stdout, stderr } = Bun.spawnSync(command, { timeout: 60_000, stderr: "pipe" });
  expect(`${stdout}${stderr}`).toContain("Built raft ");
  return out;
}
