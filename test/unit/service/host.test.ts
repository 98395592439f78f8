/** Tests `ServiceHost` with real child processes. The tests decide when its timers fire. */

import { type ChildProcess, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { type Clock, systemClock } from "../../../src/base/os/clock.ts";
import { isSuspended } from "../../../src/base/os/process.ts";
import { MAX_TEXT_CHARACTERS } from "../../../src/formats/status-report.ts";
import {
  HangDetector,
  MAX_IDLE_PROBES,
  MAX_UNOBSERVED_PROBES,
  UNRESPONSIVE_PROBES,
} from "../../../src/service/hang-detector.ts";
import { type HostOptions, ServiceHost } from "../../../src/service/host.ts";
import { SERVICE_STDIO } from "../../../src/service/pipe-streams.ts";
import { MAX_LOG_LINE_BYTES } from "../../../src/service/process.ts";
import { noProcReason } from "../../bench/process-use.ts";
import { until } from "../../support/e2e/wait.ts";

const PROGRAM = join(import.meta.dirname, "../../support/service/echo-service.ts");

async function start(options: Partial<HostOptions> = {}) {
  const timers = new Set<() => void>();
  let nowMs = 0;
  const clock: Clock = {
    ...systemClock,
    monotonicMs: () => nowMs,
    after: (_, run) => (timers.add(run), () => timers.delete(run)),
    defer: (run) => run(),
  };
  /** Fires all timers `count` times, each time an hour late, as after a pause of the node. */
  const tick = (count = 1): void => {
    for (let round = 0; round < count; round++) {
      nowMs += 3_600_000;
      for (const run of Array.from(timers)) if (timers.delete(run)) run();
    }
  };
  const children: ChildProcess[] = [];
  let exchange: (message: Uint8Array) => Promise<Uint8Array | null> = async () => null;
  /** Stands in for the node. Each message gets its echo, or null if the process exits. */
  const connectStore: HostOptions["connectStore"] = (send) => {
    const waiting: ((echo: Uint8Array | null) => void)[] = [];
    exchange = (message) => new Promise((resolve) => (waiting.push(resolve), send(message)));
    return {
      handleMessage(message) {
        if (Buffer.from("invalid").equals(message)) return "it is not allowed";
        waiting.shift()!(new Uint8Array(message));
        return null;
      },
      close() {
        exchange = async () => null;
        for (const resolve of waiting) resolve(null);
      },
    };
  };
  const host = new ServiceHost(
    {
      kind: "store",
      address: null,
      spawn() {
        children.push(spawn(process.execPath, [PROGRAM], { stdio: SERVICE_STDIO }));
        return children.at(-1)!;
      },
      connectStore,
      clusterKey: () => "",
      explainExit: (outcome) => outcome,
      ...{ onLogLine: console.error, onStarted: () => {}, describeNode: () => null },
      ...options,
    },
    clock,
  );
  onTestFinished(() => children.forEach((child) => child.kill("SIGKILL")));
  const call = (message: string | Uint8Array) => exchange(Buffer.from(message));
  const serving = () => until("the service responds", () => call("hello"));
  const suspend = async (): Promise<void> => {
    await serving();
    children[0]!.kill("SIGSTOP");
    await until("the process is suspended", () => isSuspended(children[0]!.pid!));
  };
  await host.started;
  return { host, children, tick, call, serving, suspend };
}

describe.skipIf(noProcReason())("ServiceHost", () => {
  it("carries store messages of any size in order", async () => {
    const { call } = await start();
    const bodies = [0, 1, 4 << 20, 70_000, 5].map((length) => randomBytes(length));
    const responses = await Promise.all(bodies.map((body) => call(body)));
    expect(bodies.every((body, index) => body.equals(responses[index]!))).toBe(true);
  });

  it("carries messages intact wherever the reads of the pipe divide them", async () => {
    const { call } = await start();
    // Each end frees a buffer of 4 kB or more, which may also hold the start of the next message.
    const bodies = Array.from({ length: 400 }, (_, i) => randomBytes((i * 7_919) % 90_000));
    const responses = await Promise.all(bodies.map((body) => call(body)));
    expect(bodies.every((body, index) => body.equals(responses[index]!))).toBe(true);
  });

  it("keeps the messages for a frozen process, without blocking", async () => {
    const { children, call, suspend } = await start();
    await suspend();
    const pending = Array.from({ length: 32 }, () => call(new Uint8Array(1 << 20)));
    children[0]!.kill("SIGCONT");
    expect((await Promise.all(pending)).every((body) => body?.length === 1 << 20)).toBe(true);
  });

  it("disconnects the node after an exit, and reports it until a new process runs", async () => {
    const { host, call, tick, serving } = await start();
    expect(await Promise.all([call("exit"), call("hello")])).toEqual([null, null]);
    await until("the exit is reported", () => host.report()?.state === "down");
    tick();
    expect(host.report()).toMatchObject({ state: "down", problem: "exited with code 3" });
    await serving();
    expect(host.report()).toMatchObject({ state: "serving", problem: null, restarts: 1 });
  });

  it("reports a suspended process first, and restarts it later", async () => {
    const { host, tick, suspend, serving } = await start();
    await suspend();
    tick(UNRESPONSIVE_PROBES);
    expect(host.report()?.state).toBe("serving");
    tick();
    expect(host.report()).toMatchObject({ state: "down", restarts: 0 });
    tick(MAX_IDLE_PROBES);
    await until("the process was killed", () => host.report()?.restarts === 1);
    expect(host.report()?.problem).toContain("suspended or blocked for 10 s");
    tick();
    await serving();
  });

  it.each(["waiting", "loading"])("never restarts a service that responds as %s", async (state) => {
    const { host, call, tick } = await start();
    await call(state);
    for (let probe = 0; probe <= MAX_UNOBSERVED_PROBES; probe++) {
      tick();
      // The pipe keeps the order, so this response follows that of the probe.
      expect(await call("hello")).not.toBeNull();
    }
    expect(host.report()).toMatchObject({ state, restarts: 0 });
  });

  it("learns of the progress of a process whose event loop is blocked", async () => {
    const { call, serving } = await start();
    await serving();
    const spy = vi.spyOn(HangDetector.prototype, "handleProgress");
    onTestFinished(() => spy.mockRestore());
    void call("work");
    await until("progress is reported twice", () => spy.mock.calls.length >= 2);
  });

  it("starts a process only when the service is needed", async () => {
    let isNeeded = false;
    const { host, children, tick, serving } = await start({ isNeeded: () => isNeeded });
    tick();
    expect([host.report(), children]).toEqual([null, []]);
    isNeeded = true;
    host.checkDemand();
    await serving();
    expect(host.report()).toMatchObject({ state: "serving", restarts: 0 });
  });

  it.each([
    "a quota that is a bigint",
    "a negative size",
    "an unknown state",
    "a problem that is not text",
    "statistics without a histogram",
    "no status",
    "a node ID that is text",
    "an unknown method",
    "a message that is not a list",
    "a message that cannot be decoded",
    "stray text",
    "a store message that its node rejects",
  ])("restarts a service that sends %s, and passes nothing of it on", async (misbehavior) => {
    const { host, call, tick, serving } = await start();
    const response = call(misbehavior);
    await until("the process was killed", () => host.report()?.restarts === 1);
    expect(await response).toBeNull();
    expect(host.report()).toMatchObject({
      state: "down",
      problem: expect.stringContaining("was killed, because it sent its node an invalid message"),
      store: null,
    });
    tick();
    await serving();
  });

  it("cuts a problem to the length that a status report allows", async () => {
    const { host, call, serving } = await start({ explainExit: () => "x".repeat(1e6) });
    await serving();
    await call("long problem");
    expect(host.report()?.problem).toHaveLength(MAX_TEXT_CHARACTERS);
    expect(host.report()?.problem).not.toContain("\u001b");
    await call("exit");
    await until("the exit is reported", () => host.report()?.state === "down");
    expect(host.report()?.problem).toHaveLength(MAX_TEXT_CHARACTERS);
  });

  it("cuts off a long line of the service's log", async () => {
    const lengths: number[] = [];
    const { call } = await start({ onLogLine: ({ length }) => lengths.push(length) });
    await call("long line");
    await until("both lines have arrived", () => lengths.length === 2);
    expect(lengths).toEqual([MAX_LOG_LINE_BYTES, "next".length]);
  });

  it("reports a program that cannot be started", async () => {
    const { host } = await start({
      spawn: () => spawn(`${PROGRAM}.missing`, { stdio: SERVICE_STDIO }),
    });
    expect(host.report()).toMatchObject({
      state: "down",
      problem: expect.stringMatching(/^failed to start: .*ENOENT/),
    });
  });
});
