/** Commands that run because of a name in the cluster, with real processes: never two at a time,
 *  whichever of the processes around them is killed or stopped. */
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

/** One node: on a busy machine three would elect now and then, and that is another test. */
let made: ProcessFixture;
beforeAll(async () => {
  made = new ProcessFixture();
  await made.bootstrap(1);
  // Some seconds later nobody can tell how this one ended.
  const killed = made.start(["once", "killed", "-v", "--", "sleep", "1"]);
  await killed.waitForLine(/Running the command "sleep"/);
  await killed.kill();
});
afterAll(() => made.end());

/** Which of its processes get which signal: the first one, the second one. */
type Harm = [how: string, places: readonly number[], signal: NodeJS.Signals];

/** Two want the same lock, and something happens to the processes of the first one. */
async function goesOn(...[how, places, signal]: Harm): Promise<void> {
  const first = startWriter(made, how);
  const token = await until("the first one writes", () => readTokens(made, how)[0]);
  const second = startWriter(made, how);
  await second.waitForLine(/^Waiting for lock .* ana@\S+ has held since .* token \d+\)\.$/);
  expect(first.isRunning, first.lines.join("\n")).toBe(true);
  signalProcessChain(first.pid, places, signal);
  await until("the second one writes", () => readTokens(made, how).at(-1) !== token);
  await sleep(300);
  const tokens = readTokens(made, how);
  expect(tokens).toEqual(tokens.toSorted((a, b) => a - b));
  await second.kill();
}

describe.skipIf(process.platform !== "linux")("raft lock", () => {
  it.each<Harm>([
    ["was asked to end", [0], "SIGTERM"],
    ["lost its second process (schedule 10)", [1], "SIGKILL"],
  ])("that %s: another one begins, and never beside it", goesOn);

  it.concurrent.each<Harm>([
    ["was killed", [0], "SIGKILL"],
    ["was killed with its second process (schedule 11)", [0, 1], "SIGKILL"],
    ["was stopped, and its command ignores SIGTERM", [0], "SIGSTOP"],
  ])("that %s: another one begins after 5 s, and never beside it", goesOn);

  it("goes on while another node is elected, and ends its command when none is left", async () => {
    const three = await startCluster(3);
    const running = startWriter(three, "steady");
    const written = (): number[] => readTokens(three, "steady");
    await until("it writes", () => written()[0]);
    await three.node((await three.leader()).id).kill();
    // Before that it would have been ended if nobody had confirmed the lock since.
    await sleep(4_500);
    const lines = written().length;
    await until("it still writes", () => written().length > lines);
    expect(new Set(written()).size).toBe(1);
    await Promise.all(three.nodes.map((node) => node.kill()));
    await running.waitForLine(
      /^warning: stopping the command "sh", because lock "steady" could not be renewed for 2.5 s and may expire$/,
    );
    await running.waitForLine(/SIGKILL if it is still running in 1\.5 s\.$/);
    await running.waitForLine(/^error: lock "steady" was lost, so the command "sh" was stopped$/);
  });

  it("that waits for one whose holder waits for its own does so until somebody ends one", async () => {
    const go = join(made.directory, "go");
    const script = 'until [ -e "$0" ]; do sleep 0.05; done; exec "$@"';
    const both = (one: string, other: string): RunningProcess => {
      const inner = [executable, "lock", other, "--", "echo", "has both"];
      return made.start(["lock", one, "--", "sh", "-c", script, go, ...inner]);
    };
    const [left, right] = [both("left", "right"), both("right", "left")];
    await Promise.all([left, right].map((each) => each.waitForLine(/^Acquired lock/)));
    writeFileSync(go, "");
    await Promise.all([left, right].map((each) => each.waitForLine(/^Waiting for lock/)));
    await until("both are listed as waited for", async () => {
      const listed = (await made.mustRun(["lock"])).match(/^(left|right) .* 1$/gm);
      return listed?.length === 2;
    });
    expect(await left.stop()).toBe(143);
    expect(await right.exited).toEqual({ code: 0, signal: null });
    expect(right.stdoutLines).toEqual(["has both"]);
    expect(right.stderrLines.join("\n")).not.toContain("background processes");
  });

  it("ends with the command's code, or its own where that cannot run or another has the lock", async () => {
    const lock = async (...words: string[]) => (await made.run(["lock", ...words])).code;
    expect(await lock("a", "--", "sh", "-c", "exit 3")).toBe(3);
    expect(await lock("a b/c", "sh", "-c", "kill -9 $$")).toBe(137);
    expect(await lock("a", "--", "./nothing")).toBe(127);
    expect(await lock("a", "--", made.directory)).toBe(126);
    expect(await lock("", "--", "true")).toBe(2);
    // It would wait for itself.
    expect(await lock("a", "--", executable, "lock", "a", "--", "true")).toBe(125);
    const holder = made.start(["lock", "a", "--", "sleep", "100"]);
    await holder.waitForLine(/^Acquired lock/);
    expect(await lock("a", "--no-wait", "--", "true")).toBe(124);
    expect(await made.mustRun(["lock"])).toMatch(/^NAME .*^a +ana@\S+ +\d+m?s +\d+ +\d/ms);
    await holder.kill();
  });

  it("terminates what a failed command left running, even in another session", async () => {
    const file = join(made.directory, "away");
    const away = `setsid sh -c '${WRITER_SCRIPT}' "$0" & until [ -s "$0" ]; do sleep 0.05; done; exit 3`;
    const { code, stderr } = await made.run(["lock", "away", "--", "sh", "-c", away, file]);
    expect([code, stderr]).toEqual([
      3,
      expect.stringMatching(/"sh" failed, so its background processes are being terminated/),
    ]);
    const before = readLines(file).length;
    await sleep(200);
    expect([before > 0, readLines(file).length]).toEqual([true, before]);
  });

  it("gives the command the terminal: it can ask for a password, and has Ctrl-C once", async () => {
    const script =
      'trap "echo interrupted" INT; read -r word </dev/tty; echo "heard $word"; read -r x';
    const { child, text, type } = runInTerminal(made, ["lock", "tty", "--", "sh", "-c", script]);
    await until("it runs", () => text().includes('Running the command "sh"'));
    await sleep(300);
    type("secret\n");
    await until("it has heard", () => text().includes("heard secret"));
    type("\u0003");
    await until("it was interrupted", () => text().includes("interrupted"));
    await child.exited;
    expect(text().match(/interrupted/g)).toHaveLength(1);
  });

  it("protects a log from whoever had the lock before", async () => {
    await made.mustRun(["lock", "vip", "--", executable, "send", "mine"]);
    const env = { RAFT_LOCK: "vip", RAFT_LOCK_TOKEN: "1" };
    await expectFailure(
      made,
      ["send", "late"],
      8,
      /requires a lock that has been lost\n +Currently, lock "vip" has no holder\.\n +This command was started under lock "vip"/,
      { env },
    );
    expect(await made.mustRun(["log", "--raw", "-n", "1"])).toBe("mine\n");
  });
});

/** The lines of the manual from this one on, up to an empty one. */
function exampleOf(text: string, first: string): string {
  const example = text.slice(text.indexOf(first)).split("\n\n")[0] ?? "";
  return example.replaceAll(/^ {4}/gm, "");
}

describe.skipIf(Bun.which("python3") === null)("the programs of raft help locks", () => {
  it("do what they are for", async () => {
    const manual = await made.mustRun(["help", "locks"]);
    // A crontab looks for commands in /usr/bin and /bin only.
    expect(manual).not.toMatch(/\* {2}raft /);
    const bin = join(made.directory, "bin");
    mkdirSync(bin);
    symlinkSync(executable, join(bin, "raft"));
    const env = { PATH: `${bin}:${made.env["PATH"]}` };
    const service = exampleOf(manual, "import subprocess");
    const running = made.start(["lock", "api", "--", "python3", "-c", service], { env });
    await running.waitForLine(/^\d+ {2}term \d+, committed in/);
    await running.kill();
    // Larger than a pipe holds, for a command that reads it and for one that does not.
    const entry = "x".repeat(500_000);
    await made.mustRun(["send", "-"], { stdin: entry });
    const from = String(parseLog(await made.mustRun(["log", "--json", "-n", "1"]))[0]?.index);
    const script = exampleOf(manual, "#!/bin/sh");
    const each = made.start(["consume", "files", "--from", from, "--", "sh", "-c", script], {
      env,
    });
    const file = join(made.directory, "entries", from);
    await until("it is written", () => readLines(file)[0] === entry);
    const unread = ["sh", "-c", `echo >${file}-deaf`];
    const deaf = made.start(["consume", "deaf", "--from", from, "--", ...unread]);
    await until("it is over", async () => /^deaf .* 0$/m.test(await made.mustRun(["consume"])));
    await Promise.all([each.kill(), deaf.kill()]);
  });
});

describe.skipIf(process.platform === "win32")("raft once", () => {
  it("runs the command on one machine", async () => {
    const file = join(made.directory, "once");
    const job = ["once", "backup 1", "--", "sh", "-c", 'echo ran >>"$0"; exit 3', file];
    const ends = await Promise.all([made.run(job), made.run(job), made.run(job)]);
    expect(ends.map(({ code }) => code).toSorted((a, b) => (a ?? 9) - (b ?? 9))).toEqual([0, 0, 3]);
    expect(readLines(file)).toEqual(["ran"]);
    expect(await made.run(["once", "--", "sh", "x"])).toMatchObject({ code: 2 });
    const { stdout, stderr } = await until("the list reports a job without contact", async () => {
      const listed = await made.run(["once"]);
      return listed.stdout.includes("no contact") && listed;
    });
    expect(stdout).toMatch(/^KEY .*\nkilled .* - +no contact since .*\nbackup 1 +ana@.* +3\n$/);
    expect(stderr).toMatch(
      /^note: a job marked "no contact" .* different name.* once KEY --delete/s,
    );
    const forget = (command: string, key: string) => made.run([command, key, "--delete"]);
    const running = ["once", "itself", "--", executable, "once", "itself", "--delete"];
    expect(await made.run(running)).toMatchObject({ code: 8 });
    expect(await forget("once", "backup 1")).toMatchObject({ code: 8 });
    expect(await forget("consume", "killed")).toMatchObject({ code: 8 });
    expect(await forget("once", "killed")).toMatchObject({ code: 0 });
    expect(await made.mustRun(["once", "killed", "--", "echo", "again"])).toBe("again\n");
  });
});

describe.skipIf(process.platform !== "linux")("raft consume", () => {
  it("gives the command every entry in order, and goes on where a killed one was", async () => {
    const entries = Array.from({ length: 6 }, (_, at) => `entry ${at + 1}`);
    const file = join(made.directory, "each");
    const add = 'echo "$RAFT_INDEX $(cat)" >>"$0"';
    const each = ["consume", "list", "--from", "1", "--", "sh", "-c", add, file];
    await made.mustRun(["send", ...entries.slice(0, 3)]);
    const first = made.start(each);
    await until("three are done", () => readLines(file).at(-1)?.endsWith("entry 3"));
    await first.kill();
    await made.mustRun(["send", ...entries.slice(3)]);
    const second = made.start(each);
    await until("all are done", () => readLines(file).at(-1)?.endsWith("entry 6"));
    // An entry whose command was killed is given again.
    const done = [...new Set(readLines(file).filter((line) => line.includes("entry ")))];
    const order = done.map((line) => Number(line.split(" ")[0]));
    expect(order).toEqual(order.toSorted((a, b) => a - b));
    expect(done.map((line) => line.slice(line.indexOf("entry")))).toEqual(entries);
    await until("it is caught up", async () =>
      /^list .* 0$/m.test(await made.mustRun(["consume"])),
    );
    await expectFailure(
      made,
      ["consume", "list", "--from", "9999"],
      8,
      /cannot continue at index 9999/,
    );
    const { stderr } = await made.run(["consume", "list", "--from", "2"]);
    expect(stderr).toMatch(/^Consumer "list" will continue at index \d{2,}\.\n$/);
    const { leases } = JSON.parse(await made.mustRun(["consume", "--json"])) as {
      leases: object[];
    };
    const consumer = { name: "list", kind: "consumer", offset: expect.any(Number) };
    expect(leases).toContainEqual(expect.objectContaining(consumer));
    await expectFailure(
      made,
      ["consume", "lsit", "--from", "3"],
      8,
      /no consumer named "lsit"\n.*"list"/,
    );
    expect(await second.stop()).toBe(143);
  });
});
