/** Tests when `raft lock` acquires, renews and releases its lock, using a fake clock. */

import { describe, expect, it } from "vitest";
import { RaftError } from "../../../../src/client/errors.ts";
import { outcomeUnknownError } from "../../../../src/client/failures.ts";
import { runWithLock } from "../../../../src/tools/lock-runner/lock.ts";
import type { Contender } from "../../../../src/tools/lock-runner/supervisor.ts";
import {
  ACQUIRED,
  TTL_MS,
  createSupervisorFixture,
  nameConflict,
  exitCodeOfRun,
} from "../../../support/supervisor/supervisor-fixture.ts";

const LOCK_OPTIONS = { ttlMs: TTL_MS, shouldWait: true, shouldRestart: false };
const OTHER_HOLDER = { name: "vip", holder: "ana@lab-07", token: 4711, key: "", waiting: 1 };

describe("runWithLock (runs a command under a distributed lock)", () => {
  it("runs the command only after another process has released the lock", async () => {
    const released = Promise.withResolvers<typeof ACQUIRED>();
    const { time, calls, messages, runs, supervisor } = createSupervisorFixture(({ onWaiting }) => {
      onWaiting?.(OTHER_HOLDER);
      onWaiting?.(OTHER_HOLDER);
      return released.promise;
    });
    const code = exitCodeOfRun(runWithLock(supervisor, "vip", LOCK_OPTIONS));
    await time.run(5_900);
    expect(runs).toEqual([]);
    released.resolve(ACQUIRED);
    await time.run(200);
    expect(messages).toEqual([
      'Waiting for lock "vip", which is held by ana@lab-07 (fencing token 4711).',
      'Acquired lock "vip" (fencing token 4802). Running the command "./hold.sh".',
    ]);
    expect(runs[0]?.run.environment).toEqual({ RAFT_LOCK: "vip", RAFT_LOCK_TOKEN: "4802" });
    runs[0]?.finish({ exitCode: 3 });
    expect(await time.settled(code)).toBe(3);
    expect(calls).toEqual(["acquire", "release"]);
  });

  it("passes the granted TTL and the time at which each renewal was sent to the command", async () => {
    const lock = { ...ACQUIRED.lock, ttlMs: 4 * TTL_MS };
    const { time, runs, holds, supervisor } = createSupervisorFixture(async () => ({
      ...ACQUIRED,
      lock,
    }));
    void exitCodeOfRun(runWithLock(supervisor, "vip", LOCK_OPTIONS));
    await time.run(600);
    holds[0]?.onRenewed(500);
    expect(runs[0]?.run.ttlMs).toBe(4 * TTL_MS);
    expect(runs[0]?.notifications).toEqual(["confirmed 0", "confirmed 500"]);
  });

  it("holds the lock until the command has exited, even after a termination signal", async () => {
    const { time, runs, calls, holds, supervisor, signal } = createSupervisorFixture();
    const code = exitCodeOfRun(runWithLock(supervisor, "vip", LOCK_OPTIONS));
    await time.run(1_000);
    signal();
    await time.run(90_000);
    expect([holds[0]?.signal.aborted, calls]).toEqual([false, ["acquire"]]);
    expect(runs[0]?.notifications).toContain("signal 15");
    runs[0]?.finish({ exitCode: 143 });
    expect(await time.settled(code)).toBe(143);
    expect([holds[0]?.signal.aborted, calls]).toEqual([true, ["acquire", "release"]]);
  });

  it("acquires the lock again instead of failing if the lock was lost before the command started", async () => {
    const { time, runs, calls, holds, supervisor } = createSupervisorFixture();
    const code = exitCodeOfRun(runWithLock(supervisor, "vip", LOCK_OPTIONS));
    await time.run(10);
    holds[0]?.onLost(null);
    expect(runs[0]?.notifications).toContain("lost");
    runs[0]?.finish({ wasStarted: false });
    await time.run(10);
    expect(calls).toEqual(["acquire", "release", "acquire"]);
    runs[1]?.finish();
    expect(await time.settled(code)).toBe(0);
  });

  it("stops renewing an expired lock, and releases it only after the command exits", async () => {
    const { time, runs, calls, holds, supervisor } = createSupervisorFixture();
    const code = exitCodeOfRun(runWithLock(supervisor, "vip", LOCK_OPTIONS));
    await time.run(1_000);
    runs[0]?.expireLease();
    await time.run(1_500);
    expect([holds[0]?.signal.aborted, calls]).toEqual([true, ["acquire"]]);
    runs[0]?.finish({ exitCode: 137, isLost: true });
    expect(await time.settled(code)).toBe(125);
    expect(calls).toEqual(["acquire", "release"]);
  });

  it.each<[NodeJS.Signals, number, number]>([
    ["SIGHUP", 2, 3],
    ["SIGUSR1", 2, 3],
    ["SIGTERM", 1, 125],
  ])(
    "restarts a command that lost its lock, unless the user sent a termination signal (signal: %s, runs: %i)",
    async (name, count, exit) => {
      const { time, runs, supervisor, signal } = createSupervisorFixture();
      const code = exitCodeOfRun(
        runWithLock(supervisor, "vip", { ...LOCK_OPTIONS, shouldRestart: true }),
      );
      await time.run(10);
      signal(name);
      runs[0]?.finish({ exitCode: 143, isLost: true });
      await time.run(10);
      runs[1]?.finish({ exitCode: 3 });
      expect(await time.settled(code)).toBe(exit);
      expect(runs).toHaveLength(count);
    },
  );

  it("retries if two clusters have the same name, but fails if a restored cluster has replaced the original", async () => {
    const conflict = nameConflict();
    const replaced = new RaftError("CLUSTER_REPLACED", "replaced");
    const errors = [null, conflict, replaced, conflict, null, conflict];
    const { time, runs, supervisor } = createSupervisorFixture(async () => {
      const error = errors.length > 0 ? errors.shift() : replaced;
      if (error) throw error;
      return ACQUIRED;
    });
    const error = runWithLock(supervisor, "vip", { ...LOCK_OPTIONS, shouldRestart: true }).catch(
      (e: unknown) => e,
    );
    for (const run of [0, 1]) {
      await time.run(4_000);
      runs[run]?.finish({ exitCode: 143, isLost: true });
    }
    expect(await time.settled(error)).toBe(replaced);
    expect(runs).toHaveLength(2);
  });

  it("makes only one attempt to acquire the lock if --no-wait is set", async () => {
    const options = { ...LOCK_OPTIONS, shouldWait: false };
    const cases: [Contender["acquire"], number][] = [
      [async () => ({ type: "busy", lock: OTHER_HOLDER }), 124],
      [() => Promise.reject(outcomeUnknownError("unknown")), 5],
    ];
    for (const [acquire, code] of cases) {
      const { time, calls, supervisor } = createSupervisorFixture(acquire);
      expect(await time.settled(exitCodeOfRun(runWithLock(supervisor, "vip", options)))).toBe(code);
      expect(calls).toEqual(["acquire", "release"]);
    }
  });
});
