/**
 * Tests `raft lock`, `raft once` and `raft consume` with real processes. Two commands must never
 * run under the same lease at once, even if raft or its watchdog is killed or suspended.
 */
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { expectFailure, parseLog } from "../support/e2e/assertions.ts";
import {
  startCluster,
  executable,
  type RunningProcess,
  sleep,
  until,
  ProcessFixture,
} from "../support/e2e/cluster-fixture.ts";
import {
  readLines,
  signalProcessChain,
  startWriter,
  readTokens,
  WRITER_SCRIPT,
} from "../support/e2e/lock-writer.ts";
import { runInTerminal } from "../support/e2e/terminal.ts";

/**
 * The cluster that the tests share. It has one node, because on a busy machine three nodes would
 * hold unplanned elections.
 */
let fixture: ProcessFixture;
beforeAll(async () => {
  fixture = new ProcessFixture();
  await fixture.bootstrap(1);
  // Kill a job now, so that the `raft once` test later finds it listed as "no contact".
  const killed = fixture.start(["once", "killed", "-v", "--", "sleep", "1"]);
  await killed.waitForLine(/Running the command "sleep"/);
  await killed.kill();
});
afterAll(() => fixture.end());

/**
 * A signal that the test sends to the processes of a lock holder. In `positions`, 0 is `raft lock`
 * and 1 is its watchdog.
 */
type HolderFault = [label: string, positions: readonly number[], signal: NodeJS.Signals];

/**
 * Starts a lock holder and a waiter, and signals the holder's processes. Asserts that the waiter's
 * command starts, and that the two commands never run at the same time.
 */
async function expectTakeover(...[label, positions, signal]: HolderFault): Promise<void> {
  const first = startWriter(fixture, label);
  const token = await until("the first command writes", () => readTokens(fixture, label)[0]);
  const second = startWriter(fixture, label);
  await second.waitForLine(/^Waiting for lock .* ana@\S+ has held since .* token \d+\)\.$/);
  expect(first.isRunning, first.lines.join("\n")).toBe(true);
  signalProcessChain(first.pid, positions, signal);
  await until("the second command writes", () => readTokens(fixture, label).at(-1) !== token);
  await sleep(300);
  const tokens = readTokens(fixture, label);
  expect(tokens).toEqual(tokens.toSorted((a, b) => a - b));
  await second.kill();
}

describe.skipIf(process.platform !== "linux")("raft lock", () => {
  it.each<HolderFault>([
    ["the holder receives SIGTERM", [0], "SIGTERM"],
    ["the holder's watchdog is killed", [1], "SIGKILL"],
  ])(
    "passes the lock to a waiting client only after the holder's command has ended (fault: %s)",
    expectTakeover,
  );

  it.concurrent.each<HolderFault>([
    ["the holder is killed", [0], "SIGKILL"],
    ["the holder and its watchdog are killed", [0, 1], "SIGKILL"],
    ["the holder is suspended and its command ignores SIGTERM", [0], "SIGSTOP"],
  ])(
    "passes an expired lock to a waiting client only after the holder's command has ended (fault: %s)",
    expectTakeover,
  );

  it("keeps the wrapped command running through a leader change, but stops the command when all nodes are down", async () => {
    const cluster = await startCluster(3);
    const running = startWriter(cluster, "steady");
    const written = (): number[] => readTokens(cluster, "steady");
    await until("the command writes", () => written()[0]);
    // Let the leader hand over, because on a busy machine the nodes may have lengthened their
    // election timeouts beyond half the TTL. scenarios-with-lock.test.ts covers a crash.
    await cluster.node((await cluster.leader()).id).stop();
    // Wait long enough that the command would have been killed if no renewal had been confirmed.
    await sleep(4_500);
    const lines = written().length;
    await until("the command still writes", () => written().length > lines);
    expect(new Set(written()).size).toBe(1);
    await Promise.all(cluster.nodes.map((node) => node.kill()));
    await running.waitForLine(
      /^warning: stopping the command "sh", because lock "steady" could not be renewed for 2.5 s and may expire$/,
    );
    await running.waitForLine(/SIGKILL if it is still running in 1\.5 s\.$/);
    await running.waitForLine(/^error: lock "steady" was lost, so the command "sh" was stopped$/);
  });

  it("does not resolve a deadlock between two lock holders until one of them is stopped", async () => {
    const goFile = join(fixture.directory, "go");
    const script = 'until [ -e "$0" ]; do sleep 0.05; done; exec "$@"';
    const startNestedLocks = (outerLock: string, innerLock: string): RunningProcess => {
      const inner = [executable, "lock", innerLock, "--", "echo", "has both"];
      return fixture.start(["lock", outerLock, "--", "sh", "-c", script, goFile, ...inner]);
    };
    const [left, right] = [startNestedLocks("left", "right"), startNestedLocks("right", "left")];
    await Promise.all([left, right].map((holder) => holder.waitForLine(/^Acquired lock/)));
    writeFileSync(goFile, "");
    await Promise.all([left, right].map((holder) => holder.waitForLine(/^Waiting for lock/)));
    await until("both locks are listed with a waiter", async () => {
      const listed = (await fixture.mustRun(["lock"])).match(/^(left|right) .* 1$/gm);
      return listed?.length === 2;
    });
    expect(await left.stop()).toBe(143);
    expect(await right.exited).toEqual({ code: 0, signal: null });
    expect(right.stdoutLines).toEqual(["has both"]);
    expect(right.stderrLines.join("\n")).not.toContain("background processes");
  });

  it("exits with the wrapped command's exit code, or with a reserved code if the command did not run", async () => {
    const lock = async (...args: string[]) => (await fixture.run(["lock", ...args])).code;
    expect(await lock("a", "--", "sh", "-c", "exit 3")).toBe(3);
    expect(await lock("a b/c", "sh", "-c", "kill -9 $$")).toBe(137);
    expect(await lock("a", "--", "./nothing")).toBe(127);
    expect(await lock("a", "--", fixture.directory)).toBe(126);
    expect(await lock("", "--", "true")).toBe(2);
    // A nested `raft lock` for the same lock fails, because it would wait for itself.
    expect(await lock("a", "--", executable, "lock", "a", "--", "true")).toBe(125);
    const holder = fixture.start(["lock", "a", "--", "sleep", "100"]);
    await holder.waitForLine(/^Acquired lock/);
    expect(await lock("a", "--no-wait", "--", "true")).toBe(124);
    expect(await fixture.mustRun(["lock"])).toMatch(/^NAME .*^a +ana@\S+ +\d+m?s +\d+ +\d/ms);
    await holder.kill();
  });

  it("terminates the background processes of a failed command, even those that called setsid", async () => {
    const file = join(fixture.directory, "away");
    const script = `setsid sh -c '${WRITER_SCRIPT}' "$0" & until [ -s "$0" ]; do sleep 0.05; done; exit 3`;
    const { code, stderr } = await fixture.run(["lock", "away", "--", "sh", "-c", script, file]);
    expect([code, stderr]).toEqual([
      3,
      expect.stringMatching(/"sh" failed, so its background processes are being terminated/),
    ]);
    const before = readLines(file).length;
    await sleep(200);
    expect([before > 0, readLines(file).length]).toEqual([true, before]);
  });

  it("lets the wrapped command read from the terminal and receive Ctrl-C exactly once", async () => {
    const script =
      'trap "echo interrupted" INT; read -r word </dev/tty; echo "received $word"; read -r x';
    const { child, text, type } = runInTerminal(fixture, ["lock", "tty", "--", "sh", "-c", script]);
    await until("the command runs", () => text().includes('Running the command "sh"'));
    await sleep(300);
    type("secret\n");
    await until("the command has read the line", () => text().includes("received secret"));
    type("\u0003");
    await until("the command is interrupted", () => text().includes("interrupted"));
    await child.exited;
    expect(text().match(/interrupted/g)).toHaveLength(1);
  });

  it("lets the current holder append entries, and rejects an append with a stale fencing token", async () => {
    await fixture.mustRun(["lock", "vip", "--", executable, "send", "mine"]);
    const env = { RAFT_LOCK: "vip", RAFT_LOCK_TOKEN: "1" };
    await expectFailure(
      fixture,
      ["send", "late"],
      8,
      /requires a lock that has been lost\n +Currently, lock "vip" has no holder\.\n +This command was started under lock "vip"/,
      { env },
    );
    expect(await fixture.mustRun(["log", "--raw", "-n", "1"])).toBe("mine\n");
  });
});

/** Returns the example in `text` that starts with `first` and ends at the next empty line. */
function extractExample(text: string, first: string): string {
  const example = text.slice(text.indexOf(first)).split("\n\n")[0] ?? "";
  return example.replaceAll(/^ {4}/gm, "");
}

describe.skipIf(Bun.which("python3") === null)("the example programs in raft help locks", () => {
  it("append an entry under a lock, and save a consumed entry to a file", async () => {
    const manual = await fixture.mustRun(["help", "locks"]);
    // A crontab looks for commands in /usr/bin and /bin only.
    expect(manual).not.toMatch(/\* {2}raft /);
    const bin = join(fixture.directory, "bin");
    mkdirSync(bin);
    symlinkSync(executable, join(bin, "raft"));
    const env = { PATH: `${bin}:${fixture.env["PATH"]}` };
    const service = extractExample(manual, "import subprocess");
    const running = fixture.start(["lock", "api", "--", "python3", "-c", service], { env });
    await running.waitForLine(/^\d+ {2}term \d+, committed in/);
    await running.kill();
    // The entry is larger than a pipe's buffer. One consumer reads the entry, and another does not.
    const entry = "x".repeat(500_000);
    await fixture.mustRun(["send", "-"], { stdin: entry });
    const from = String(parseLog(await fixture.mustRun(["log", "--json", "-n", "1"]))[0]?.index);
    const script = extractExample(manual, "#!/bin/sh");
    const reader = fixture.start(["consume", "files", "--from", from, "--", "sh", "-c", script], {
      env,
    });
    const file = join(fixture.directory, "entries", from);
    await until("the entry is saved to a file", () => readLines(file)[0] === entry);
    const ignoreInput = ["sh", "-c", `echo >${file}-unread`];
    const nonReader = fixture.start(["consume", "unread", "--from", from, "--", ...ignoreInput]);
    await until("the consumer has caught up", async () =>
      /^unread .* 0$/m.test(await fixture.mustRun(["consume"])),
    );
    await Promise.all([reader.kill(), nonReader.kill()]);
  });
});

describe.skipIf(process.platform === "win32")("raft once", () => {
  it("runs a job only once, even if several clients start it at the same time", async () => {
    const file = join(fixture.directory, "once");
    const job = ["once", "backup 1", "--", "sh", "-c", 'echo ran >>"$0"; exit 3', file];
    const results = await Promise.all([fixture.run(job), fixture.run(job), fixture.run(job)]);
    expect(results.map(({ code }) => code).toSorted((a, b) => (a ?? 9) - (b ?? 9))).toEqual([
      0, 0, 3,
    ]);
    expect(readLines(file)).toEqual(["ran"]);
    expect(await fixture.run(["once", "--", "sh", "x"])).toMatchObject({ code: 2 });
    const { stdout, stderr } = await until("the list reports a job without contact", async () => {
      const listed = await fixture.run(["once"]);
      return listed.stdout.includes("no contact") && listed;
    });
    expect(stdout).toMatch(/^KEY .*\nkilled .* - +no contact since .*\nbackup 1 +ana@.* +3\n$/);
    expect(stderr).toMatch(
      /^note: a job marked "no contact" .* different name.* once KEY --delete/s,
    );
    const deleteLease = (command: string, key: string) => fixture.run([command, key, "--delete"]);
    const running = ["once", "itself", "--", executable, "once", "itself", "--delete"];
    expect(await fixture.run(running)).toMatchObject({ code: 8 });
    expect(await deleteLease("once", "backup 1")).toMatchObject({ code: 8 });
    expect(await deleteLease("consume", "killed")).toMatchObject({ code: 8 });
    expect(await deleteLease("once", "killed")).toMatchObject({ code: 0 });
    expect(await fixture.mustRun(["once", "killed", "--", "echo", "again"])).toBe("again\n");
  });
});

describe.skipIf(process.platform !== "linux")("raft consume", () => {
  it("runs a command for every log entry in order, and resumes at the saved offset after being killed", async () => {
    const entries = Array.from({ length: 6 }, (_, i) => `entry ${i + 1}`);
    const file = join(fixture.directory, "each");
    const appendEntry = 'echo "$RAFT_INDEX $(cat)" >>"$0"';
    const consume = ["consume", "list", "--from", "1", "--", "sh", "-c", appendEntry, file];
    await fixture.mustRun(["send", ...entries.slice(0, 3)]);
    const first = fixture.start(consume);
    await until("three entries are processed", () => readLines(file).at(-1)?.endsWith("entry 3"));
    await first.kill();
    await fixture.mustRun(["send", ...entries.slice(3)]);
    const second = fixture.start(consume);
    await until("all entries are processed", () => readLines(file).at(-1)?.endsWith("entry 6"));
    // Remove duplicates, because an entry is delivered again if its command was killed.
    const done = [...new Set(readLines(file).filter((line) => line.includes("entry ")))];
    const order = done.map((line) => Number(line.split(" ")[0]));
    expect(order).toEqual(order.toSorted((a, b) => a - b));
    expect(done.map((line) => line.slice(line.indexOf("entry")))).toEqual(entries);
    await until("the consumer has caught up", async () =>
      /^list .* 0$/m.test(await fixture.mustRun(["consume"])),
    );
    await expectFailure(
      fixture,
      ["consume", "list", "--from", "9999"],
      8,
      /cannot continue at index 9999/,
    );
    const { stderr } = await fixture.run(["consume", "list", "--from", "2"]);
    expect(stderr).toMatch(/^Consumer "list" will continue at index \d{2,}\.\n$/);
    const { leases } = JSON.parse(await fixture.mustRun(["consume", "--json"])) as {
      leases: object[];
    };
    const consumer = { name: "list", kind: "consumer", offset: expect.any(Number) };
    expect(leases).toContainEqual(expect.objectContaining(consumer));
    await expectFailure(
      fixture,
      ["consume", "lsit", "--from", "3"],
      8,
      /no consumer named "lsit"\n.*"list"/,
    );
    expect(await second.stop()).toBe(143);
  });
});

describe("the message that announces a command", () => {
  it("usually comes before the command's own output", async () => {
    const wrapper = ["sh", "-c", 'exec "$0" "$@" 2>&1'];
    const outputs: string[] = [];
    for (let run = 0; run < 20; run++)
      outputs.push(await fixture.mustRun(["lock", "order", "--", "echo", "ran"], { wrapper }));
    // raft never waits for a write while it holds a lock, so a busy machine can swap the lines.
    const inOrder = outputs.filter((output) => output.startsWith("Acquired lock"));
    expect(inOrder.length, outputs.join("")).toBeGreaterThanOrEqual(15);
  });
});
