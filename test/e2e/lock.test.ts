/**
 * Tests `raft lock` with real processes. Two commands must never run under the same lock at once,
 * even if raft or its watchdog is killed or suspended.
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import {
  createFixture,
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
  startHolder,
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
  await second.waitForLine(/^Waiting for lock .* is held by ana@\S+ \(fencing token \d+\)\.$/);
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
    const script = 'echo has one; until [ -e "$0" ]; do sleep 0.05; done; exec "$@"';
    const startNestedLocks = (outerLock: string, innerLock: string): RunningProcess => {
      const inner = [executable, "lock", innerLock, "--", "echo", "has both"];
      return fixture.start(["lock", outerLock, "--", "sh", "-c", script, goFile, ...inner]);
    };
    const [left, right] = [startNestedLocks("left", "right"), startNestedLocks("right", "left")];
    await Promise.all([left, right].map((holder) => holder.waitForLine(/^has one$/)));
    writeFileSync(goFile, "");
    await Promise.all([left, right].map((holder) => holder.waitForLine(/^Waiting for lock/)));
    await until("both locks are listed with a waiter", async () => {
      const listed = (await fixture.mustRun(["lock"])).match(/^(left|right) .* 1$/gm);
      return listed?.length === 2;
    });
    expect(await left.stop()).toBe(143);
    expect(await right.exited).toEqual({ code: 0, signal: null });
    expect(right.stdoutLines).toEqual(["has one", "has both"]);
    expect(right.stderrLines.join("\n")).not.toContain("background processes");
  });

  it("exits with the wrapped command's exit code, or with a reserved code if the command did not run", async () => {
    const lock = async (...args: string[]) => (await fixture.run(["lock", ...args])).code;
    expect(await lock("a", "--", "sh", "-c", "exit 3")).toBe(3);
    expect(await lock("a b", "sh", "-c", "kill -9 $$")).toBe(137);
    expect(await lock("a", "--", "./nothing")).toBe(127);
    expect(await lock("a", "--", fixture.directory)).toBe(126);
    for (const name of ["", "a/b"]) expect(await lock(name, "--", "true")).toBe(2);
    // A nested `raft lock` for the same lock fails, because it would wait for itself.
    expect(await lock("a", "--", executable, "lock", "a", "--", "true")).toBe(125);
    const holder = await startHolder(fixture, "a");
    expect(await lock("a", "--no-wait", "--", "true")).toBe(124);
    expect(await fixture.mustRun(["lock"])).toMatch(/^NAME .*^a +ana@\S+ +\d+ +0$/ms);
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

  it("lets only the current holder write to the store, and does not fence the log", async () => {
    await fixture.mustRun(["lock", "vip", "--", executable, "kv", "put", "owner", "mine"]);
    const env = { RAFT_LOCK: "vip", RAFT_LOCK_TOKEN: "1" };
    const refusal = /token 1 no longer holds lock "vip"\n.*started by 'raft lock'/;
    await expectFailure(fixture, ["kv", "put", "owner", "late"], 8, refusal, { env });
    await expectFailure(fixture, ["kv", "delete", "owner"], 8, refusal, { env });
    // A user may pass only the lock's variables on, for example to a container.
    const put = ["kv", "put", "owner", "late", "--cluster", fixture.cluster];
    await expectFailure(fixture, put, 8, refusal, { env: { ...env, RAFT_CLUSTER: "" } });
    expect(await fixture.mustRun(["kv", "get", "owner"], { env })).toBe("mine\n");
    await fixture.mustRun(["send", "not fenced"], { env });
  });

  it("serves its waiters in order, and removes the key of a waiter that gets Ctrl-C", async () => {
    const args = ["lock", "queue", "--ttl", "600s", "--", "sleep", "600"];
    const contenders = [await startHolder(fixture, "queue", "--ttl", "600s")];
    for (let count = 1; count < 4; count++) {
      contenders.push(fixture.start(args));
      await contenders[count]!.waitForLine(/^Waiting for lock/);
    }
    contenders[1]!.signal("SIGINT");
    await contenders[1]!.exited;
    const keys = await fixture.mustRun(["kv", "list", "locks/queue/"]);
    expect(keys).toMatch(/^(locks\/queue\/[0-9a-f]+\tana@\S+\n){3}$/);
    await contenders[0]!.stop();
    await contenders[2]!.waitForLine(/^Acquired lock/);
    await Promise.all([contenders[3]!.stop(), contenders[2]!.stop()]);
  });

  it("stops the command if its key is deleted", async () => {
    const holder = await startHolder(fixture, "deleted", "--ttl", "600s");
    await fixture.mustRun(["kv", "delete", "--prefix", "locks/deleted/"]);
    expect((await holder.exited).code).toBe(125);
    expect(holder.stderrLines[0]).toMatch(/^warning: killed .* SIGKILL, because another client/);
  });
});

describe.skipIf(process.platform !== "linux").concurrent("a service behind a shell", () => {
  /** A service that reports each signal, and whose shutdown lasts until the file `$0` exists. */
  const SERVICE = `trap "echo TERM; stopping=1" TERM; trap "echo INT" INT; echo "started by $PPID"
    until [ "$stopping" ] && [ -e "$0" ]; do sleep 0.05; done; echo clean`;
  /** The time after which the shortest TTL has certainly led to SIGKILL, if it does at all. */
  const BEYOND_DEADLINE_MS = 5_000;

  /** Runs the service as a child of `sh -c`. `raft lock` leads a process group of its own. */
  async function startService(
    name: string,
    cluster = fixture,
    script = 'bash -c "$0" "$1"; exit $?',
  ) {
    const file = join(cluster.directory, name);
    const command = ["sh", "-c", script, SERVICE, file];
    const holder = cluster.start(["lock", name, "--ttl=5s", "--", ...command], {
      wrapper: ["setsid"],
    });
    const [, shell] = await holder.waitForLine(/^started by (\d+)$/);
    return { holder, shellPid: Number(shell), allowExit: () => writeFileSync(file, "") };
  }

  it.each([
    ["raft lock", 1],
    ["the process group", -1],
  ])("gets one SIGTERM, and all the time that it needs, if %s gets SIGTERM", async (name, sign) => {
    const { holder, allowExit } = await startService(name);
    const waiter = fixture.start(["lock", name, "--", "echo", "next"]);
    await waiter.waitForLine(/^Waiting for lock/);
    process.kill(sign * holder.pid, "SIGTERM");
    await holder.waitForLine(/background processes are still running/);
    await sleep(BEYOND_DEADLINE_MS);
    expect(waiter.stdoutLines).toEqual([]);
    holder.signal("SIGINT");
    await holder.waitForLine(/^INT$/);
    allowExit();
    expect((await holder.exited).code).toBe(143);
    expect(holder.stdoutLines.slice(1)).toEqual(["TERM", "INT", "clean"]);
    await waiter.waitForLine(/^next$/);
  });

  // A shell starts its background jobs with SIGINT ignored, which `env` can undo.
  it.each([
    ["SIGINT", "env --default-signal=INT", ["INT"]],
    ["SIGINT", "env", ["TERM"]],
    ["SIGTERM", "setsid", ["TERM"]],
  ] as const)(
    "gets one signal if the group gets %s, as a job of %s",
    async (signal, launcher, expected) => {
      const script = `trap exit INT TERM; ${launcher} bash -c "$0" "$1" & wait`;
      const { holder } = await startService(`${signal} ${launcher}`, fixture, script);
      process.kill(-holder.pid, signal);
      await holder.waitForLine(/background processes are still running/);
      await holder.waitForLine(/^(INT|TERM)$/);
      expect(holder.stdoutLines.slice(1)).toEqual(expected);
      await holder.kill();
    },
  );

  it("does not keep the lock through a process that it leaves behind", async () => {
    const service = 'trap "sleep 600 & exit" TERM; echo started; while :; do sleep 0.05; done';
    const holder = fixture.start(["lock", "left", "--", "sh", "-c", 'bash -c "$0"; :', service]);
    await holder.waitForLine(/^started$/);
    holder.signal("SIGTERM");
    await until("raft lock exits", () => !holder.isRunning);
  });

  it("is killed, with a warning, if the shell has failed", async () => {
    const { holder, shellPid } = await startService("failed shell");
    process.kill(shellPid, "SIGKILL");
    await holder.waitForLine(/^TERM$/);
    // A later stop signal does not postpone the kill.
    holder.signal("SIGTERM");
    await holder.waitForLine(/^warning: killed .* "sh" with SIGKILL, because they did not exit/);
    expect((await holder.exited).code).toBe(137);
  });

  it("is killed, with a warning, if the renewals fail during its shutdown", async () => {
    const cluster = new ProcessFixture();
    try {
      await cluster.bootstrap(1);
      const { holder } = await startService("outage", cluster);
      holder.signal("SIGTERM");
      await holder.waitForLine(/^TERM$/);
      await cluster.node(1).kill();
      await holder.waitForLine(/^warning: killed .* "sh" with SIGKILL, because they did not exit/);
      expect((await holder.exited).code).toBe(125);
    } finally {
      await cluster.end();
    }
  });
});

describe.skipIf(process.platform !== "linux")("raft lock --wait", () => {
  it("exits with 124 and leaves the queue if the lock stays held", async () => {
    const holder = await startHolder(fixture, "held");
    const result = await fixture.run(["lock", "held", "--wait", "1s", "--", "echo", "ran"]);
    expect(result).toMatchObject({ code: 124, stdout: "" });
    expect(result.stderr).toMatch(/error: cannot acquire lock "held".* held by/);
    expect(await fixture.mustRun(["lock"])).toMatch(/^held +ana@\S+ +\d+ +0$/m);
    await holder.kill();
  });

  it("exits with 124 if the cluster is unavailable", async () => {
    const result = await createFixture().run(["lock", "a", "--wait", "1s", "--", "echo", "ran"]);
    expect(result).toMatchObject({ code: 124, stdout: "" });
    expect(result.stderr).toContain("the cluster has not granted it");
  });

  it("does not limit the command itself", async () => {
    const args = ["lock", "slow", "--wait", "10s", "--", "sh", "-c", "sleep 10.5; echo done"];
    expect(await fixture.mustRun(args)).toBe("done\n");
  });

  it.each([
    ["--wait 1s --no-wait", "--wait cannot be used with --no-wait"],
    ["--no-wait --wait 1s", "--wait cannot be used with --no-wait"],
    ["--wait 1s --restart", "cannot be combined with --wait"],
    ["--wait 500ms", "1s"],
  ])("refuses %s", async (options, text) => {
    const result = await fixture.run(["lock", "a", ...options.split(" "), "--", "true"]);
    expect(result).toMatchObject({ code: 2, stderr: expect.stringContaining(text) });
  });
});

describe("the message that announces a command", () => {
  it("is omitted without a terminal if the lock is free, so that cron sends no mail", async () => {
    for (const flags of [[], ["--no-wait"], ["--restart"]]) {
      const result = await fixture.run(["lock", "cron", ...flags, "--", "true"]);
      expect(result).toMatchObject({ code: 0, stdout: "", stderr: "" });
    }
  });

  it("usually comes before the command's own output on a terminal", async () => {
    const outputs: string[] = [];
    for (let run = 0; run < 20; run++) {
      const { child, text } = runInTerminal(fixture, ["lock", "order", "--", "echo", "output"]);
      await child.exited;
      await until("both lines have arrived", () => /^(?=[^]*Acquired)[^]*output/.test(text()));
      outputs.push(text());
    }
    // raft never waits for a write while it holds a lock, so a busy machine can swap the lines.
    const inOrder = outputs.filter((output) => output.startsWith("Acquired lock"));
    expect(inOrder.length, outputs.join("")).toBeGreaterThanOrEqual(15);
  });
});
