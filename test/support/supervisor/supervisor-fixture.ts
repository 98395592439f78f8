/** Sets up a `Supervisor` with a fake client, fake commands and a fake clock. */

import { constants } from "node:os";
import { exitCodeOf } from "../../../src/cli/exit-codes.ts";
import { formatLeaseEvent, reportOutcome } from "../../../src/cli/output/supervisor-messages.ts";
import { RaftError } from "../../../src/client/errors.ts";
import type { Lease } from "../../../src/protocol/leases.ts";
import { type LeaseClient, Supervisor } from "../../../src/supervisor/supervisor.ts";
import type {
  ReceivedSignal,
  RunOptions,
  RunResult,
  SupervisorOutcome,
} from "../../../src/supervisor/types.ts";
import { localTime } from "../cli/sample-data.ts";
import { FakeTime } from "../client/fake-time.ts";

/** The TTL of the leases in the supervisor tests. */
export const TTL_MS = 5_000;
/** The result of a command that ran and exited with code 0. */
export const SUCCESS: RunResult = {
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

/**
 * Creates a supervisor whose client records every call, with its time, in `calls`.
 *
 * @param overrides - Replacements for methods of the client. By default, every request succeeds.
 */
export function createSupervisorFixture(overrides: Partial<LeaseClient> = {}) {
  const time = new FakeTime();
  const calls: string[] = [];
  const messages: string[] = [];
  const runs: FakeRun[] = [];
  const holderIds = new Set<string>();
  let signalHandler = (_signal: ReceivedSignal): void => {};
  const defaults: LeaseClient = {
    acquire: async (name, kind) => ({ acquired: true, lease: sampleLease({ name, kind }) }),
    renew: async () => true,
    release: async () => {},
    leases: async () => [],
  };
  const client = Object.fromEntries(
    Object.entries({ ...defaults, ...overrides }).map(([call, method]) => [
      call,
      (...args: unknown[]) => {
        const offset = typeof args[2] === "number" ? ` ${args[2]}` : "";
        calls.push(`${Math.round(time.nowMs)} ${call}${offset}`);
        const options = args[2] as { holderId?: string } | undefined;
        if (options?.holderId !== undefined) holderIds.add(options.holderId);
        return (method as (...methodArgs: unknown[]) => unknown)(...args);
      },
    ]),
  ) as unknown as LeaseClient;
  const clock = { ...time.clock, wallMs: () => localTime(14, 2) + time.nowMs };
  const supervisor = new Supervisor({
    client,
    clock,
    sinceBootMs: () => time.nowMs,
    userHost: "ben@lab-08",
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
    onEvent: (event) => void messages.push(formatLeaseEvent(event, "./hold.sh")),
    onUnavailable: () => {},
  });
  const count = (call: string): number =>
    calls.filter((entry) => entry.includes(` ${call}`)).length;
  const signal = (name: NodeJS.Signals = "SIGTERM"): void =>
    signalHandler({ number: constants.signals[name], isFatal: true });
  return { time, calls, count, messages, runs, holderIds, supervisor, signal };
}

/** Returns a lease with `changes` applied. The default is the lock "vip", held by ben@lab-08. */
export function sampleLease(changes: Partial<Lease> = {}): Lease {
  return {
    name: "vip",
    kind: "lock",
    holder: { id: "0".repeat(32), userHost: "ben@lab-08" },
    ttlMs: TTL_MS,
    token: 4802,
    offset: null,
    sinceMs: localTime(14, 2),
    done: null,
    ageMs: 0,
    live: null,
    ...changes,
  };
}

/** Returns the error of a request that was not applied because the cluster has no leader. */
export function noResponse(): RaftError {
  return new RaftError("NO_RESPONSE", "no leader");
}

/** Returns the error that the client reports if two clusters have the same name. */
export function nameConflict(): RaftError {
  const peer = { id: 1, userHost: null, address: null, dataDir: null };
  const details = { peers: [peer, peer], newer: 1 } as const;
  return new RaftError("AMBIGUOUS_CLUSTER", "two clusters", { details });
}

/**
 * Waits for a supervised run, and returns the exit code that the executable would report for it.
 */
export async function exitCodeOfRun(running: Promise<SupervisorOutcome>): Promise<number> {
  return running
    .then((outcome) => reportOutcome(outcome, "./hold.sh"))
    .catch((error: RaftError | { exitCode: number }) =>
      error instanceof RaftError ? exitCodeOf(error) : error.exitCode,
    );
}
