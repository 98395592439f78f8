/**
 * Pins the messages between `raft lock` and its watchdog. If the executable is replaced while a
 * consumer runs, the consumer's next watchdog is of a different release.
 */

import { spawn } from "node:child_process";
import { describe, expect, it, onTestFinished } from "vitest";
import { sinceBootMs } from "../../src/os/posix/boot-clock.ts";
import { executable, until } from "../support/e2e/cluster-fixture.ts";

/** Starts a watchdog, and asks it to run a shell script with the messages of an earlier release. */
async function runScript(script: string, ttlMs: number) {
  const watchdog = spawn(executable, ["_guard"], {
    stdio: ["ignore", "ignore", "ignore", "ipc"],
    serialization: "advanced",
  });
  onTestFinished(() => void watchdog.kill("SIGKILL"));
  const received: unknown[] = [];
  watchdog.on("message", (message) => received.push(message));
  await until("the watchdog is ready", () => received.length > 0);
  const launch = {
    path: "/bin/sh",
    argv: ["sh", "-c", script],
    environment: ["PATH=/usr/bin:/bin"],
    descriptors: [],
    ignoredSignals: [],
    signalMask: 0n,
  };
  watchdog.send({ type: "begin", launch, input: null, periodMs: ttlMs });
  watchdog.send({ type: "confirmed", askedMs: sinceBootMs() });
  return { watchdog, received };
}

describe.skipIf(process.platform === "win32")("the watchdog process", () => {
  it("runs a command on behalf of an older version of raft lock", async () => {
    const { received } = await runScript("exit 3", 600_000);
    await until("the command has exited", () => received.length === 2);
    expect(received).toEqual([
      { type: "ready" },
      { type: "ended", began: true, exit: 3, isLost: false, error: null },
    ]);
  });

  it("kills the command when an older version of raft lock reports that the lock is lost", async () => {
    const { watchdog, received } = await runScript("exec sleep 600", 600_000);
    watchdog.send({ type: "lost" });
    await until("the command has been killed", () => received.length === 2);
    expect(received[1]).toMatchObject({ type: "ended", exit: 137, isLost: true });
  });

  it("warns an older version of raft lock that the lock is about to expire", async () => {
    const { received } = await runScript("exec sleep 600", 5_000);
    await until("the command has been stopped", () => received.length === 3);
    expect(received.slice(1)).toMatchObject([{ type: "given up" }, { isLost: true }]);
  });
});
