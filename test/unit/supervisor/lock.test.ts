/** Tests when `raft lock` acquires, renews and releases its lock, using a fake clock. */

import { describe, expect, it } from "vitest";
import { RaftError } from "../../../src/client/errors.ts";
import { outcomeUnknownError } from "../../../src/client/failures.ts";
import { runWithLock } from "../../../src/supervisor/lock.ts";
import type { LeaseClient } from "../../../src/supervisor/supervisor.ts";
import type { RunResult } from "../../../src/supervisor/types.ts";
import {
  TTL_MS,
  createSupervisorFixture,
  sampleLease,
  nameConflict,
  exitCodeOfRun,
  SUCCESS,
} from "../../support/supervisor/supervisor-fixture.ts";

const LOCK_OPTIONS = { ttlMs: TTL_MS, shouldWait: true, shouldRestart: false };
const NOT_STARTED: RunResult = { ...SUCCESS, wasStarted: false };

const otherHoldersLease = sampleLease({
  token: 4711,
  holder: { id: "1".repeat(32), userHost: "ana@lab-07" },
});

describe("runWithLock (runs a command under a distributed lock)", () => {
  it("runs the command only after another process has released the lock", async () => {
    const { time, calls, messages, runs, supervisor } = createSupervisorFixture({
      async acquire(_name, _kind, { waitForToken }) {
        // Like the real leader, delay the response for one second if the awaited token still holds
        // the lock.
        if (waitForToken === 4711)
          await new Promise<void>((resolve) => void time.after(1_000, resolve));
        return time.nowMs < 6_000
          ? {
              acquired: false,
              current: { ...otherHoldersLease, live: { lastContactMs: time.nowMs, waiting: 0 } },
            }
          : { acquired: true, lease: sampleLease() };
      },
    });
    const code = exitCodeOfRun(runWithLock(supervisor, "vip", LOCK_OPTIONS));
    await time.run(5_900);
    expect(calls).toEqual([0, 0, 1, 2, 3, 4, 5].map((second) => `${second * 1_000} acquire`));
    await time.run(200);
    expect(messages).toEqual([
      'Waiting for lock "vip", which ana@lab-07 has held since 14:02 (fencing token 4711).',
      'Acquired lock "vip" (fencing token 4802). Running the command "./hold.sh".',
    ]);
    expect(runs[0]?.run.environment).toEqual({ RAFT_LOCK: "vip", RAFT_LOCK_TOKEN: "4802" });
    runs[0]?.finish({ exitCode: 3 });
    expect(await time.settled(code)).toBe(3);
    expect(calls.at(-1)).toMatch(/release/);
  });

  it("measures the lock's TTL from the renewal request, not from the response", async () => {
    const { time, runs, count, supervisor } = createSupervisorFixture({
      renew: () => new Promise((resolve) => void time.after(100, () => resolve(true))),
    });
    void exitCodeOfRun(runWithLock(supervisor, "vip", LOCK_OPTIONS));
    await time.run(TTL_MS - 1);
    expect(count("renew")).toBe(10);
    expect(runs[0]?.notifications.slice(0, 3)).toEqual([
      "confirmed 0",
      "confirmed 500",
      "confirmed 1000",
    ]);
  });

  it("uses the TTL that the leader granted instead of the requested TTL", async () => {
    const longer = sampleLease({ ttlMs: 4 * TTL_MS });
    const { time, runs, count, supervisor } = createSupervisorFixture({
      acquire: async () => ({ acquired: true, lease: longer }),
    });
    void exitCodeOfRun(runWithLock(supervisor, "vip", LOCK_OPTIONS));
    await time.run(4 * TTL_MS - 1);
    expect([runs[0]?.run.ttlMs, count("renew")]).toEqual([4 * TTL_MS, 10]);
  });

  it("holds the lock until the command has exited, even after a termination signal", async () => {
    const { time, runs, count, supervisor, signal } = createSupervisorFixture();
    const code = exitCodeOfRun(runWithLock(supervisor, "vip", LOCK_OPTIONS));
    await time.run(1_000);
    signal();
    const before = count("renew");
    await time.run(90_000);
    expect(count("renew") - before).toBe(180);
    expect(count("release")).toBe(0);
    expect(runs[0]?.notifications).toContain("signal 15");
    runs[0]?.finish({ exitCode: 143 });
    expect(await time.settled(code)).toBe(143);
    expect(count("release")).toBe(1);
  });

  it("acquires the lock again instead of failing if the lock was lost before the command started", async () => {
    let isHeld = false;
    const { time, runs, count, supervisor } = createSupervisorFixture({
      renew: async () => isHeld,
    });
    const code = exitCodeOfRun(runWithLock(supervisor, "vip", LOCK_OPTIONS));
    await time.run(10);
    expect(runs[0]?.notifications).toEqual(["lost"]);
    isHeld = true;
    runs[0]?.finish(NOT_STARTED);
    await time.run(10);
    expect([count("acquire"), runs.length]).toEqual([2, 2]);
    runs[1]?.finish();
    expect(await time.settled(code)).toBe(0);
  });

  it("stops renewing an expired lock, and releases it only after the command exits", async () => {
    const { time, runs, count, supervisor } = createSupervisorFixture();
    const code = exitCodeOfRun(runWithLock(supervisor, "vip", LOCK_OPTIONS));
    await time.run(1_000);
    runs[0]?.expireLease();
    await time.run(1);
    const before = count("renew");
    await time.run(1_500);
    expect([count("renew") - before, count("release")]).toEqual([0, 0]);
    runs[0]?.finish({ exitCode: 137, isLost: true });
    expect(await time.settled(code)).toBe(125);
    expect(count("release")).toBe(1);
  });

  it.each<[NodeJS.Signals, number, number]>([
    ["SIGHUP", 2, 3],
    ["SIGUSR1", 2, 3],
    ["SIGTERM", 1, 125],
  ])(
    "restarts a command that lost its lock, unless the user sent a termination signal (signal: %s, runs: %i)",
    async (name, count, exit) => {
      const { time, runs, holderIds, supervisor, signal } = createSupervisorFixture();
      const code = exitCodeOfRun(
        runWithLock(supervisor, "vip", { ...LOCK_OPTIONS, shouldRestart: true }),
      );
      await time.run(10);
      signal(name);
      runs[0]?.finish({ exitCode: 143, isLost: true });
      await time.run(10);
      runs[1]?.finish({ exitCode: 3 });
      expect(await time.settled(code)).toBe(exit);
      expect([runs.length, holderIds.size]).toEqual([count, count]);
    },
  );

  it("retries if two clusters have the same name, but fails if a restored cluster has replaced the original", async () => {
    const conflict = nameConflict();
    const replaced = new RaftError("CLUSTER_REPLACED", "replaced");
    const errors = [null, conflict, replaced, conflict, null, conflict];
    const { time, runs, supervisor } = createSupervisorFixture({
      async acquire() {
        const error = errors.length > 0 ? errors.shift() : replaced;
        if (error) throw error;
        return { acquired: true, lease: sampleLease() };
      },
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
    const cases: [LeaseClient["acquire"], number][] = [
      [async () => ({ acquired: false, current: otherHoldersLease }), 124],
      [() => Promise.reject(outcomeUnknownError("unknown")), 5],
    ];
    for (const [acquire, code] of cases) {
      const { time, count, supervisor } = createSupervisorFixture({ acquire });
      expect(await time.settled(exitCodeOfRun(runWithLock(supervisor, "vip", options)))).toBe(code);
      expect(count("acquire")).toBe(1);
    }
  });
});
