/** Sets up a `Supervisor` with a fake client, fake commands and a fake clock. */

import { constants } from "node:os";
import { describe, expect, it } from "vitest";
import { formatLeaseTable } from "../../../src/cli/commands/lock.ts";
import { exitCodeOf } from "../../../src/cli/exit-codes.ts";
import { formatLeaseEvent, reportOutcome } from "../../../src/cli/output/supervisor-messages.ts";
import { RaftError } from "../../../src/client/errors.ts";
import { outcomeUnknownError } from "../../../src/client/failures.ts";
import type { LogEntry } from "../../../src/client/types.ts";
import { CommandSuggestions } from "../../../src/diagnostics/command-suggestions.ts";
import type { LeaseKind, Lease } from "../../../src/protocol/leases.ts";
import { moveConsumer, runConsumer } from "../../../src/supervisor/consumer.ts";
import { runWithLock } from "../../../src/supervisor/lock.ts";
import { runOnce } from "../../../src/supervisor/once.ts";
import { type LeaseClient, Supervisor } from "../../../src/supervisor/supervisor.ts";
import type {
  ReceivedSignal,
  RunOptions,
  RunResult,
  SupervisorOutcome,
} from "../../../src/supervisor/types.ts";
import { at } from "../../support/cli/cli-fixture.ts";
import { FakeTime } from "../../support/client/fake-time.ts";
import { pageOf } from "../../support/http/fake-log-client.ts";

/** The TTL of the leases in the supervisor tests. */
const T = 5_000;
const LOCK = { ttlMs: T, shouldWait: true, shouldRestart: false };
/** The result of a command that ran and exited with code 0. */
const DONE: RunResult = { wasStarted: true, exitCode: 0, isLost: false, startError: null };
const NOT_BEGUN: RunResult = { ...DONE, wasStarted: false };

/** A fake command that runs until the test finishes it. */
interface FakeRun {
  /** The options with which the supervisor started the command. */
  readonly run: RunOptions;
  /**
   * The notifications that the supervisor sent to the command, such as "confirmed 500", "lost" and
   * "signal 15".
   */
  readonly told: string[];
  /** Tells the supervisor that the command got SIGTERM because its lease is about to expire. */
  readonly giveUp: () => void;
  /** Makes the command exit. The default result is exit code 0. */
  readonly end: (ended?: Partial<RunResult>) => void;
}

const SUGGESTIONS = new CommandSuggestions("./raft", "");

/**
 * Creates a supervisor whose client records every call, with its time, in `calls`.
 *
 * @param overrides - Replacements for methods of the client. By default, every request succeeds.
 * @param entries - The log entries that the client returns to a consumer.
 */
function stage(answers: Partial<LeaseClient> = {}, entries: readonly LogEntry[] = []) {
  const time = new FakeTime();
  const calls: string[] = [];
  const said: string[] = [];
  const runs: FakeRun[] = [];
  const claimants = new Set<string>();
  let take = (_signal: ReceivedSignal): void => {};
  const usual: LeaseClient = {
    acquire: async (name, kind) => ({ acquired: true, lease: row({ name, kind }) }),
    renew: async () => true,
    release: async () => {},
    saveOffset: async () => {},
    completeJob: async () => {},
    deleteLease: async () => {},
    leases: async () => [],
    lease: async () => undefined,
    async *pages({ signal, from } = {}) {
      yield pageOf(entries.filter(({ index }) => typeof from !== "number" || index >= from));
      await new Promise((resolve) => signal?.addEventListener("abort", resolve));
    },
  };
  const client = Object.fromEntries(
    Object.entries({ ...usual, ...answers }).map(([call, answer]) => [
      call,
      (...args: unknown[]) => {
        const place = typeof args[2] === "number" ? ` ${args[2]}` : "";
        calls.push(`${Math.round(time.nowMs)} ${call}${place}`);
        const options = args[2] as { holderId?: string } | undefined;
        if (options?.holderId !== undefined) claimants.add(options.holderId);
        return (answer as (...given: unknown[]) => unknown)(...args);
      },
    ]),
  ) as unknown as LeaseClient;
  const clock = { ...time.clock, wallMs: () => at(14, 2) + time.nowMs };
  const holder = new Supervisor({
    client,
    clock,
    sinceBootMs: () => time.nowMs,
    userHost: "ben@lab-08",
    startCommand(run) {
      const ended = Promise.withResolvers<RunResult>();
      const givenUp = Promise.withResolvers<void>();
      const told: string[] = [];
      runs.push({
        run,
        told,
        giveUp: givenUp.resolve,
        end: (changes) => ended.resolve({ ...DONE, ...changes }),
      });
      return {
        recordRenewal: (askedMs) => void told.push(`confirmed ${Math.round(askedMs)}`),
        handleLeaseLost: () => void told.push("lost"),
        forwardSignal: (signal) => void told.push(`signal ${signal}`),
        leaseExpiring: givenUp.promise,
        result: ended.promise,
      };
    },
    catchSignals: (taker) => void (take = taker),
    onEvent: (event) => void said.push(formatLeaseEvent(event, "./hold.sh", SUGGESTIONS)),
    onUnavailable: () => {},
  });
  const count = (call: string): number => calls.filter((one) => one.includes(` ${call}`)).length;
  const signal = (name: NodeJS.Signals = "SIGTERM"): void =>
    take({ number: constants.signals[name], isFatal: true });
  return { time, calls, count, said, runs, claimants, holder, signal };
}

/** Returns a lease with `changes` applied. The default is the lock "vip", held by ben@lab-08. */
function row(changes: Partial<Lease> = {}): Lease {
  return {
    name: "vip",
    kind: "lock",
    holder: { process: "0".repeat(32), userHost: "ben@lab-08" },
    ttlMs: T,
    token: 4802,
    offset: null,
    sinceMs: at(14, 2),
    done: null,
    live: null,
    ...changes,
  };
}

const anas = row({ token: 4711, holder: { process: "1".repeat(32), userHost: "ana@lab-07" } });

/** Returns the error of a request that was not applied because the cluster has no leader. */
function noResponse(): RaftError {
  return new RaftError("NO_RESPONSE", "no leader");
}

/** Returns the error that the client reports if two clusters have the same name. */
function nameConflict(): RaftError {
  const peer = { id: 1, userHost: null, address: null, dataDir: null };
  const details = { peers: [peer, peer], newer: 1 } as const;
  return new RaftError("AMBIGUOUS_CLUSTER", "two clusters", { details });
}

/**
 * Waits for a supervised run, and returns the exit code that the executable would report for it.
 */
async function codeOf(running: Promise<SupervisorOutcome>): Promise<number> {
  return running
    .then((outcome) => reportOutcome(outcome, "./hold.sh", SUGGESTIONS, () => {}))
    .catch((error: RaftError | { exitCode: number }) =>
      error instanceof RaftError ? exitCodeOf(error) : error.exitCode,
    );
}

describe("runWithLock", () => {
  it("sends no renewals while it waits for the lock, because they would keep a dead holder's lock alive", async () => {
    const { time, calls, said, runs, holder } = stage({
      async acquire(_name, _kind, { waitForToken: waitFor }) {
        // Like the real leader, delay the response for one second if the awaited token still holds
        // the lock.
        if (waitFor === 4711) await new Promise<void>((resolve) => void time.after(1_000, resolve));
        return time.nowMs < 6_000
          ? { acquired: false, lease: { ...anas, live: { lastContactMs: time.nowMs, waiting: 0 } } }
          : { acquired: true, lease: row() };
      },
    });
    const code = codeOf(runWithLock(holder, "vip", LOCK));
    await time.run(5_900);
    expect(calls).toEqual([0, 0, 1, 2, 3, 4, 5].map((second) => `${second * 1_000} acquire`));
    await time.run(200);
    expect(said).toEqual([
      'Waiting for lock "vip", which ana@lab-07 has held since 14:02 (fencing token 4711).',
      'Acquired lock "vip" (fencing token 4802). Running the command "./hold.sh".',
    ]);
    expect(runs[0]?.run.environment).toEqual({ RAFT_LOCK: "vip", RAFT_LOCK_TOKEN: "4802" });
    runs[0]?.end({ exitCode: 3 });
    expect(await time.settled(code)).toBe(3);
    expect(calls.at(-1)).toMatch(/release/);
  });

  it("renews ten times per TTL, and dates each confirmation from when the renewal was sent", async () => {
    const { time, runs, count, holder } = stage({
      renew: () => new Promise((resolve) => void time.after(100, () => resolve(true))),
    });
    void codeOf(runWithLock(holder, "vip", LOCK));
    await time.run(T - 1);
    expect(count("renew")).toBe(10);
    expect(runs[0]?.told.slice(0, 3)).toEqual(["confirmed 0", "confirmed 500", "confirmed 1000"]);
  });

  it("uses the TTL that the leader granted instead of the requested TTL", async () => {
    const longer = row({ ttlMs: 4 * T });
    const { time, runs, count, holder } = stage({
      acquire: async () => ({ acquired: true, lease: longer }),
    });
    void codeOf(runWithLock(holder, "vip", LOCK));
    await time.run(4 * T - 1);
    expect([runs[0]?.run.ttlMs, count("renew")]).toEqual([4 * T, 10]);
  });

  it("keeps renewing the lock after it forwards a signal, until the command exits", async () => {
    const { time, runs, count, holder, signal } = stage();
    const code = codeOf(runWithLock(holder, "vip", LOCK));
    await time.run(1_000);
    signal();
    const before = count("renew");
    await time.run(90_000);
    expect(count("renew") - before).toBe(180);
    expect(count("release")).toBe(0);
    expect(runs[0]?.told).toContain("signal 15");
    runs[0]?.end({ exitCode: 143 });
    expect(await time.settled(code)).toBe(143);
    expect(count("release")).toBe(1);
  });

  it("acquires the lock again instead of failing if the lock was lost before the command started", async () => {
    let isHeld = false;
    const { time, runs, count, holder } = stage({ renew: async () => isHeld });
    const code = codeOf(runWithLock(holder, "vip", LOCK));
    await time.run(10);
    expect(runs[0]?.told).toEqual(["lost"]);
    isHeld = true;
    runs[0]?.end(NOT_BEGUN);
    await time.run(10);
    expect([count("acquire"), runs.length]).toEqual([2, 2]);
    runs[1]?.end();
    expect(await time.settled(code)).toBe(0);
  });

  it("stops renewing when the lease is about to expire, and releases the lock only after the command exits", async () => {
    const { time, runs, count, holder } = stage();
    const code = codeOf(runWithLock(holder, "vip", LOCK));
    await time.run(1_000);
    runs[0]?.giveUp();
    await time.run(1);
    const before = count("renew");
    await time.run(1_500);
    expect([count("renew") - before, count("release")]).toEqual([0, 0]);
    runs[0]?.end({ exitCode: 137, isLost: true });
    expect(await time.settled(code)).toBe(125);
    expect(count("release")).toBe(1);
  });

  it.each<[NodeJS.Signals, number, number]>([
    ["SIGHUP", 2, 3],
    ["SIGUSR1", 2, 3],
    ["SIGTERM", 1, 125],
  ])(
    "restarts a command that lost its lock unless a signal asked it to stop (%s, runs: %i)",
    async (name, count, exit) => {
      const { time, runs, claimants, holder, signal } = stage();
      const code = codeOf(runWithLock(holder, "vip", { ...LOCK, shouldRestart: true }));
      await time.run(10);
      signal(name);
      runs[0]?.end({ exitCode: 143, isLost: true });
      await time.run(10);
      runs[1]?.end({ exitCode: 3 });
      expect(await time.settled(code)).toBe(exit);
      expect([runs.length, claimants.size]).toEqual([count, count]);
    },
  );

  it("keeps retrying while two clusters have the same name, but fails if its cluster was replaced", async () => {
    const conflict = nameConflict();
    const replaced = new RaftError("CLUSTER_REPLACED", "replaced");
    const errors = [null, conflict, replaced, conflict, null, conflict];
    const { time, runs, holder } = stage({
      async acquire() {
        const error = errors.length > 0 ? errors.shift() : replaced;
        if (error) throw error;
        return { acquired: true, lease: row() };
      },
    });
    const error = runWithLock(holder, "vip", { ...LOCK, shouldRestart: true }).catch(
      (e: unknown) => e,
    );
    for (const run of [0, 1]) {
      await time.run(4_000);
      runs[run]?.end({ exitCode: 143, isLost: true });
    }
    expect(await time.settled(error)).toBe(replaced);
    expect(runs).toHaveLength(2);
  });

  it("makes only one attempt with --no-wait, whether the lock is held or the outcome is unknown", async () => {
    const wish = { ...LOCK, shouldWait: false };
    const answers: [LeaseClient["acquire"], number][] = [
      [async () => ({ acquired: false, lease: anas }), 124],
      [() => Promise.reject(outcomeUnknownError("unknown")), 5],
    ];
    for (const [claim, code] of answers) {
      const { time, count, holder } = stage({ acquire: claim });
      expect(await time.settled(codeOf(runWithLock(holder, "vip", wish)))).toBe(code);
      expect(count("acquire")).toBe(1);
    }
  });
});

describe("runOnce", () => {
  const minutes = 60_000;

  it("gives up after ten minutes without a leader", async () => {
    const { time, runs, holder } = stage({ acquire: () => Promise.reject(noResponse()) });
    const code = codeOf(runOnce(holder, "backup"));
    expect(await time.settled(code, 11 * minutes)).toBe(4);
    expect([runs.length, Math.floor(time.nowMs / minutes)]).toEqual([0, 10]);
  });

  it("retries beyond the time limit, with the same holder ID, if an earlier attempt may have acquired the key", async () => {
    const { time, runs, claimants, holder } = stage({
      acquire: async () => {
        if (time.nowMs > 11 * minutes) return { acquired: true, lease: row({ kind: "once" }) };
        throw time.nowMs < 9 * minutes ? outcomeUnknownError("unknown") : noResponse();
      },
    });
    const code = codeOf(runOnce(holder, "backup"));
    await time.run(12 * minutes);
    expect([runs.length, claimants.size]).toEqual([1, 1]);
    runs[0]?.end({ exitCode: 7 });
    expect(await time.settled(code)).toBe(7);
  });

  it.each([
    ["during a request", 1_000, "its own", 1],
    ["between two attempts", 2_500, "its own", 1],
    ["during a request", 1_000, "another's", 0],
  ])(
    "deletes the key of an unstarted job only if it holds the key (signal %s at %i ms, holder: %s)",
    async (_when, signalMs, whose, forgotten) => {
      const { time, runs, count, claimants, holder, signal } = stage({
        async acquire() {
          await new Promise<void>((resolve) => void time.after(2_000, resolve));
          throw outcomeUnknownError("unknown");
        },
        // A new leader is elected at 3 s. At 3.5 s, the new leader commits the acquisition that the
        // previous leader had appended.
        async leases() {
          if (time.nowMs < 3_000) throw noResponse();
          const [process = ""] = whose === "its own" ? claimants : [];
          const holder = { process, userHost: "ben@lab-08" };
          return time.nowMs < 3_500 ? [] : [row({ name: "backup", kind: "once", holder })];
        },
      });
      const code = codeOf(runOnce(holder, "backup"));
      await time.run(signalMs);
      signal();
      expect(await time.settled(code)).toBe(143);
      expect([runs.length, count("deleteLease")]).toEqual([0, forgotten]);
      expect(time.nowMs).toBeLessThan(4_000);
    },
  );

  it("renews while the job runs, lets the job continue after a failed renewal, and records the result", async () => {
    const noted: unknown[] = [];
    const { time, runs, count, holder } = stage({
      renew: async () => time.nowMs < 40_000,
      completeJob: async (...args) => void noted.push(...args),
    });
    const code = codeOf(runOnce(holder, "backup"));
    await time.run(39_900);
    expect(count("renew")).toBe(80);
    await time.run(1_100);
    runs[0]?.end();
    expect(await time.settled(code)).toBe(0);
    expect([runs[0]?.told, count("release")]).toEqual([["confirmed 0"], 0]);
    expect(noted).toEqual(["backup", 4802, { exit: 0, tookMs: 41_000 }]);
  });
});

describe("runConsumer", () => {
  const entries = [4_801, 4_803, 4_804, 4_805].map((index): LogEntry => ({
    index,
    term: 1,
    timeMs: 0,
    kind: index === 4_804 ? "noop" : "entry",
    bytes: new TextEncoder().encode(`entry ${index}`),
  }));
  const reader = row({ kind: "consumer", name: "mailer", offset: 4_800 });
  const claim: LeaseClient["acquire"] = async () => ({ acquired: true, lease: reader });
  const reading = (answers: Partial<LeaseClient> = {}) =>
    stage({ acquire: claim, ...answers }, entries);
  const each = (holder: Supervisor) =>
    codeOf(runConsumer(holder, "mailer", { ttlMs: T, from: null }));

  it("reports an unavailable cluster while it waits for entries", async () => {
    let onUnavailable: unknown;
    const { time, holder } = reading({
      async *pages(options) {
        onUnavailable = options?.onUnavailable;
        yield pageOf([]);
        await new Promise(() => {});
      },
    });
    void each(holder);
    await time.run(10);
    expect(onUnavailable).toBe(holder.dependencies.onUnavailable);
  });

  it("acquires the consumer's lease again if reading fails because two clusters have the same name", async () => {
    const { time, count, holder } = reading({
      async *pages() {
        yield pageOf([]);
        await new Promise<void>((resolve) => time.after(100, resolve));
        throw nameConflict();
      },
    });
    void each(holder);
    await time.run(150);
    expect(count("acquire")).toBe(2);
  });

  it("runs the command for each entry in order, and retries an entry whose command failed", async () => {
    const { time, runs, said, holder } = reading();
    void each(holder);
    await time.run(10);
    runs[0]?.end();
    await time.run(10);
    runs[1]?.end({ exitCode: 1 });
    await time.run(900);
    expect(said).toEqual([
      'Acquired the lock of consumer "mailer" (fencing token 4802). Starting at index 4801.',
      'warning: the command "./hold.sh" failed on entry 4803 (exit code 1); retrying in 1.0 s\n' +
        "  To skip this entry:\n      ./raft consume mailer --from 4804",
    ]);
    expect(runs.length).toBe(2);
    await time.run(200);
    runs[2]?.end();
    await time.run(10);
    expect(runs.map(({ run }) => run.environment["RAFT_INDEX"])).toEqual([
      ...["4801", "4803"],
      ...["4803", "4805"],
    ]);
    expect(new TextDecoder().decode(runs[3]?.run.input ?? undefined)).toBe("entry 4805");
  });

  it("passes the time of the last confirmed renewal to each new command, so that none starts on an expired lease", async () => {
    let answers = true;
    const { time, runs, holder } = reading({
      renew: () => (answers ? Promise.resolve(true) : Promise.reject(noResponse())),
    });
    void each(holder);
    await time.run(600);
    answers = false;
    await time.run(T);
    runs[0]?.end();
    await time.run(10);
    expect(runs[1]?.told).toEqual(["confirmed 500"]);
  });

  it("does not count an entry interrupted by a signal as processed, and saves the offset before releasing the lease", async () => {
    const { time, runs, calls, holder, signal } = reading();
    const code = each(holder);
    await time.run(10);
    runs[0]?.end();
    await time.run(10);
    signal();
    runs[1]?.end({ exitCode: 0 });
    expect(await time.settled(code)).toBe(143);
    expect(calls.slice(-2).map((call) => call.replace(/^\d+ /, ""))).toEqual([
      "saveOffset 4801",
      "release",
    ]);
  });

  it("starts no further commands while the offset cannot be saved", async () => {
    const { time, runs, holder } = reading({ saveOffset: () => Promise.reject(noResponse()) });
    void each(holder);
    await time.run(10);
    runs[0]?.end();
    await time.run(2_500);
    runs[1]?.end();
    await time.run(60_000);
    expect(runs.length).toBe(2);
  });

  it("continues with the next entry if an operator moves the offset past a failing entry", async () => {
    let position = 4_800;
    const { time, runs, holder } = reading({
      lease: async () => ({ ...reader, offset: position }),
    });
    void each(holder);
    // After six failures, the backoff before the next attempt is 32 s.
    for (let failures = 0; failures < 6; failures++) {
      await time.run(failures === 0 ? 10 : 500 * 2 ** failures + 10);
      runs[failures]?.end({ exitCode: 1 });
    }
    await time.run(10);
    position = 4_801;
    await time.run(1_100);
    const indexes = runs.map(({ run }) => run.environment["RAFT_INDEX"]);
    expect(indexes).toEqual([...Array<string>(6).fill("4801"), "4803"]);
  });

  it("saves the new offset of a running consumer without taking over its lease", async () => {
    const { time, calls, holder } = stage({
      acquire: async () => ({ acquired: false, lease: { ...reader, token: 4_790 } }),
      leases: async () => [reader],
    });
    await time.settled(moveConsumer(holder.dependencies.client, "mailer", 4_802));
    expect(calls).toEqual(["0 leases", "0 acquire", "0 saveOffset 4801"]);
  });
});

describe("formatLeaseTable", () => {
  const list = (kind: LeaseKind, rows: readonly Lease[], lastEntry = 4_112): readonly string[] =>
    formatLeaseTable(kind, rows, {
      nowMs: at(14, 10),
      countFrom: 1,
      lastEntry,
      predecessor: null,
    }).split("\n");
  const live = { lastContactMs: 400, waiting: 1 };

  it("shows whether each run-once job has finished, is running or has lost contact", () => {
    const jobs = [
      row({ name: "backup 1", sinceMs: at(3, 0), done: { exit: 3, tookMs: 41_000 } }),
      row({ name: "backup 2", live }),
      row({ name: "backup 3", live: { ...live, lastContactMs: 7_200_000 } }),
    ];
    expect(list("once", jobs)).toEqual([
      "KEY       RUN BY           STARTED  DURATION  EXIT CODE",
      "backup 1  ben@lab-08  14 Nov 03:00       41s  3",
      "backup 2  ben@lab-08  14 Nov 14:02     8m00s  still running",
      "backup 3  ben@lab-08  14 Nov 14:02         -  no contact since 12:10:00",
    ]);
  });

  it("shows the offset and the lag of each consumer", () => {
    const readers = [
      row({ name: "mailer", offset: 4_106, live }),
      row({ name: "index", offset: 4_120, holder: null }),
    ];
    expect(list("consumer", readers)).toEqual([
      "NAME    HOLDER      LAST CONTACT  OFFSET  LAG",
      "mailer  ben@lab-08         400ms    4106    6",
      "index   -                      -    4112    0",
    ]);
    // If all entries have been trimmed, the lag is 0.
    expect(list("consumer", readers, 0)[1]).toBe("mailer  ben@lab-08         400ms    4106    0");
  });
});
