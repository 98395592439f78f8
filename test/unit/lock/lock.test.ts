/** Tests when `raft lock` acquires, renews and releases its lock, using a fake clock. */

import { constants } from "node:os";
import { describe, expect, it } from "vitest";
import { exitCodeOf } from "../../../src/cli/exit-codes.ts";
import { formatLeaseEvent, reportOutcome } from "../../../src/lock/commands/supervisor-messages.ts";
import { RaftError } from "../../../src/client/errors.ts";
import { outcomeUnknownError } from "../../../src/client/failures.ts";
import type { HoldOptions } from "../../../src/client/lock/contender.ts";
import { runWithLock } from "../../../src/lock/lock.ts";
import { type Contender, Supervisor } from "../../../src/lock/supervisor.ts";
import type {
  ReceivedSignal,
  RunOptions,
  RunResult,
  SupervisorOutcome,
} from "../../../src/lock/types.ts";
import { suggestions } from "../../support/cli/sample-data.ts";
import { FakeTime } from "../../support/client/fake-time.ts";

/** The TTL of the leases in the supervisor tests. */
const TTL_MS = 5_000;
const LOCK_OPTIONS = { ttlMs: TTL_MS, shouldWait: true, shouldRestart: false };
const OTHER_HOLDER = { name: "vip", holder: "ana@lab-07", token: 4711, key: "", waiting: 1 };
/** The result of a command that ran and exited with code 0. */
const SUCCESS: RunResult = {
  wasStarted: true,
  exitCode: 0,
  isLost: false,
  startError: null,
};

/** A fake command that runs until the test finishes it. */
interface FakeRun {
  /** The options with which the supervisor started the command. */
  readonly run: RunOptions;
  /**
   * The notifications that the supervisor sent to the command, such as "confirmed 500", "lost" and
   * "signal 15".
   */
  readonly notifications: string[];
  /** Tells the supervisor that the command got SIGTERM because its lease is about to expire. */
  readonly expireLease: () => void;
  /** Makes the command exit. The default result is exit code 0. */
  readonly finish: (changes?: Partial<RunResult>) => void;
}

/** The lock that every acquisition returns by default. */
const ACQUIRED = {
  type: "acquired",
  lock: { name: "vip", token: 4802, ttlMs: TTL_MS, confirmedMs: 0 },
} as const;

/**
 * Creates a supervisor whose contenders record every call in `calls`.
 *
 * @param acquire - Replaces the contenders' method. By default, every acquisition succeeds.
 */
function createSupervisorFixture(acquire: Contender["acquire"] = async () => ACQUIRED) {
  const time = new FakeTime();
  const calls: string[] = [];
  const messages: string[] = [];
  const runs: FakeRun[] = [];
  /** The options of each call of `hold`, through which a test reports renewals and losses. */
  const holds: HoldOptions[] = [];
  let signalHandler = (_signal: ReceivedSignal): void => {};
  const contender: Contender = {
    acquire: (options) => (calls.push("acquire"), acquire(options)),
    hold: (_, options) => void holds.push(options),
    release: async () => void calls.push("release"),
  };
  const supervisor = new Supervisor({
    createContender: () => contender,
    clock: time.clock,
    startCommand(run) {
      const result = Promise.withResolvers<RunResult>();
      const expiring = Promise.withResolvers<void>();
      const notifications: string[] = [];
      runs.push({
        run,
        notifications,
        expireLease: expiring.resolve,
        finish: (changes) => result.resolve({ ...SUCCESS, ...changes }),
      });
      return {
        recordRenewal: (sentMs) => void notifications.push(`confirmed ${Math.round(sentMs)}`),
        handleLeaseLost: () => void notifications.push("lost"),
        forwardSignal: (signal) => void notifications.push(`signal ${signal}`),
        leaseExpiring: expiring.promise,
        result: result.promise,
      };
    },
    catchSignals: (handler) => void (signalHandler = handler),
    onEvent: (event) => void messages.push(formatLeaseEvent(event, "./hold.sh", suggestions)),
    onUnavailable: () => {},
  });
  const signal = (name: NodeJS.Signals = "SIGTERM"): void =>
    signalHandler({ number: constants.signals[name], isFatal: true });
  return { time, calls, messages, runs, holds, supervisor, signal };
}

/** Returns the error that the client reports if two clusters have the same name. */
function nameConflict(): RaftError {
  const peer = { id: 1, userHost: null, address: null };
  const details = { peers: [peer, peer], newer: 1 } as const;
  return new RaftError("AMBIGUOUS_CLUSTER", "two clusters", { details });
}

/**
 * Waits for a supervised run, and returns the exit code that the executable would report for it.
 */
async function exitCodeOfRun(running: Promise<SupervisorOutcome>): Promise<number> {
  return running
    .then((outcome) => reportOutcome(outcome, "./hold.sh"))
    .catch((error: RaftError | { exitCode: number }) =>
      error instanceof RaftError ? exitCodeOf(error) : error.exitCode,
    );
}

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
