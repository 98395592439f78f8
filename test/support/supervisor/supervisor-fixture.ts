/** Sets up a `Supervisor` with fake contenders, fake commands and a fake clock. */

import { constants } from "node:os";
import { exitCodeOf } from "../../../src/cli/exit-codes.ts";
import { formatLeaseEvent, reportOutcome } from "../../../src/cli/output/supervisor-messages.ts";
import { RaftError } from "../../../src/client/errors.ts";
import type { HoldOptions } from "../../../src/client/lock-contender.ts";
import { type Contender, Supervisor } from "../../../src/tools/lock-runner/supervisor.ts";
import type {
  ReceivedSignal,
  RunOptions,
  RunResult,
  SupervisorOutcome,
} from "../../../src/tools/lock-runner/types.ts";
import { FakeTime } from "../client/fake-time.ts";

/** The TTL of the leases in the supervisor tests. */
export const TTL_MS = 5_000;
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
export const ACQUIRED = {
  type: "acquired",
  lock: { name: "vip", token: 4802, ttlMs: TTL_MS, confirmedMs: 0 },
} as const;

/**
 * Creates a supervisor whose contenders record every call in `calls`.
 *
 * @param acquire - Replaces the contenders' method. By default, every acquisition succeeds.
 */
export function createSupervisorFixture(acquire: Contender["acquire"] = async () => ACQUIRED) {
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
    onEvent: (event) => void messages.push(formatLeaseEvent(event, "./hold.sh")),
    onUnavailable: () => {},
  });
  const signal = (name: NodeJS.Signals = "SIGTERM"): void =>
    signalHandler({ number: constants.signals[name], isFatal: true });
  return { time, calls, messages, runs, holds, supervisor, signal };
}

/** Returns the error that the client reports if two clusters have the same name. */
export function nameConflict(): RaftError {
  const peer = { id: 1, userHost: null, address: null };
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
