/** Assertions about failed commands and about the logs of a running cluster. */
import { expect } from "vitest";
import { type ProcessFixture, type RunOptions, withoutLogPrefix } from "./process-fixture.ts";

/**
 * Runs a command and asserts that it fails cleanly: with exit code `code`, `message` on stderr,
 * nothing on stdout, and no stack trace.
 *
 * @returns The stderr of the command, without log prefixes.
 */
export async function expectFailure(
  fixture: ProcessFixture,
  args: readonly string[],
  code: number,
  message: RegExp | string,
  options: RunOptions = {},
): Promise<string> {
  const result = await fixture.run(args, options);
  // `raft up` logs its failure with a log level instead of the "error:" label of other commands.
  // Insert the label, so that the same patterns match both forms.
  const stderr = withoutLogPrefix(result.stderr.replace(/\[process\.failed\] (?! )/g, "$&error: "));
  expect(stderr).toMatch(message);
  expect(result).toMatchObject({ code, stdout: "", timedOut: false });
  expect(result.stderr).not.toMatch(/a bug in raft|\n\s+at |undefined|\[object|NaN/);
  return stderr;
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

/** Parses the output of `raft log --json`. */
export function parseLog(text: string): LoggedEntry[] {
  const lines = text.split("\n").filter((line) => line !== "");
  return lines.map((line) => JSON.parse(line) as LoggedEntry);
}

/**
 * Asserts that all nodes have the same log up to `index`, including internal entries. Waits for
 * lagging nodes, and returns the log.
 */
export async function expectEqualLogs(
  fixture: ProcessFixture,
  index: number,
): Promise<LoggedEntry[]> {
  const command = ["log", "--stale", "--all", "--json", "--to", String(index), "--node"];
  const last = new RegExp(`\\{"index":${index},`);
  const texts = await Promise.all(
    fixture.ids.map((id) => fixture.runUntil([...command, `${id}`], last)),
  );
  expect(new Set(texts).size, "the number of distinct logs").toBe(1);
  const log = parseLog(texts[0] ?? "");
  expect(log.map((entry) => entry.index)).toEqual(log.map((_, i) => i + 1));
  return log;
}

/** Asserts that every node has each acknowledged entry exactly once, at the acknowledged index. */
export async function expectAcknowledgedEntries(
  fixture: ProcessFixture,
  acknowledged: ReadonlyMap<string, number>,
): Promise<void> {
  const log = await expectEqualLogs(fixture, Math.max(1, ...acknowledged.values()));
  const logged = log.filter(({ entry }) => entry !== undefined && acknowledged.has(entry));
  const byIndex = [...acknowledged].toSorted(([, a], [, b]) => a - b);
  expect(logged.map(({ entry, index }) => [entry, index])).toEqual(byIndex);
}
