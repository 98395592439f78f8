/** What `lock`, `once` and `consume` do: claim a name, run commands because of it, and give it back
 *  when nothing of them is left. lease-deadlines.ts has the times, command-runner.ts the processes. */

import { constants } from "node:os";
import { formatList } from "../../base/lists.ts";
import type { LogIndex } from "../../base/types.ts";
import type { RaftClient } from "../../client/client.ts";
import type { Claimed, ClaimOptions } from "../../client/leases.ts";
import { type LogEntry, RaftError } from "../../client/types.ts";
import { formatLatency } from "../../diagnostics/durations.ts";
import { advice, labeled, shellQuote } from "../../diagnostics/format.ts";
import { type Clock, formatHourAndMinute, randomId, sleep, systemEntropy } from "../../os/clock.ts";
import { userAtHost } from "../../os/host.ts";
import { formatLease, type LeaseKind, type Lease, DEFAULT_TTL_MS } from "../../protocol/leases.ts";
import { CommandError, type ExitCode } from "../exit-codes.ts";
import type { ReceivedSignal, Run, Running } from "./command-runner.ts";
import { ASK, KILL, POSITION_EVERY_MS, Progress, TERMINATE } from "./lease-deadlines.ts";
import type { Ended } from "./watchdog.ts";

/** What nobody answered is asked again after this. */
const SILENCE_MS = 1_000;
/** For so long whoever was told to end looks whether a claim has counted, */
const TAKE_BACK_MS = 5_000;
/** and so often. */
const LOOK_MS = 200;
/** For so long `once` waits for a leader. */
const ONCE_PATIENCE_MS = 600_000;
/** A command that failed gets its entry again after this, then after twice as long each time. */
const AGAIN_MS = 1_000;
const AGAIN_MS_MAX = 60_000;
/** The interval at which a consumer that waits to retry an entry checks whether it was moved. */
const MOVE_CHECK_INTERVAL_MS = 1_000;

/** How long after a name conflict a holder keeps waiting if only the other cluster responds. */
const CONFLICT_GRACE_MS = 30_000;

/** What a holder needs; tests bring their own. */
export interface HolderEnvironment {
  readonly client: Pick<
    RaftClient,
    "claim" | "done" | "forget" | "holds" | "lookup" | "names" | "pages" | "release" | "setPosition"
  >;
  readonly clock: Clock;
  /** A clock that also counts sleep. */
  readonly sinceBootMs: () => number;
  /** "ana@lab-07" */
  readonly userHost: string;
  /** The name of the command, for messages. */
  readonly file: string;
  readonly start: (run: Run) => Running;
  readonly takeSignals: (take: (signal: ReceivedSignal) => void) => void;
  readonly say: (line: string) => void;
  /** A command line to be typed here. */
  readonly command: (words: string) => string;
  /** Told of each call to which nobody answers, and null when somebody does. */
  readonly onSilence: (reason: RaftError | null) => void;
}

/** What is wanted of a name. */
interface Wish {
  readonly kind: LeaseKind;
  readonly periodMs: number;
  /** The position of a new consumer. An existing one is moved forward to it. */
  readonly position?: LogIndex;
  /** While another has it. */
  readonly waits: boolean;
  /** For so long nobody need answer. */
  readonly patienceMs: number;
}

export class Holder {
  readonly env: HolderEnvironment;
  /** Told to end by a signal; what runs gets that too. */
  readonly #ending = new AbortController();
  #stopSignal: number | null = null;
  #running: Running | null = null;
  #isConsumer = false;
  #hasReachedCluster = false;
  /** When a call last failed because two clusters had the name, on the monotonic clock. */
  #lastConflictMs = -Infinity;

  constructor(env: HolderEnvironment) {
    this.env = env;
    env.takeSignals(({ number, isFatal }) => {
      const isStop = isFatal && this.#isStopSignal(number);
      if (isStop) {
        this.#stopSignal ??= number;
        this.#ending.abort();
      }
      this.#running?.pass(number, isStop);
    });
  }

  /** Reports whether a fatal signal asks raft itself to stop, and is not only for the command. */
  #isStopSignal(signal: number): boolean {
    const { SIGHUP, SIGINT, SIGQUIT, SIGTERM } = constants.signals;
    if ([SIGINT, SIGQUIT, SIGTERM].includes(signal)) return true;
    // What a signal does to a consumer must not depend on whether it arrives between two entries.
    return this.#isConsumer ? signal === SIGHUP : this.#running === null;
  }

  /** Returns 128 + N if `error` reports that signal N stopped this holder; otherwise throws it. */
  exitCodeAfterSignal(error: unknown): number {
    const isStopped = error instanceof CommandError && error.exitCode === 130;
    if (!isStopped || this.#stopSignal === null) throw error;
    return 128 + this.#stopSignal;
  }

  get ending(): AbortSignal {
    return this.#ending.signal;
  }

  /** Resolves when the name is this process's by what is committed, or another has it that is not
   *  waited for. */
  async claim(name: string, { waits, patienceMs, kind, ...wish }: Wish): Promise<Claimed> {
    const { client, userHost, say } = this.env;
    this.#isConsumer = kind === "reader";
    // By this the cluster knows what is ours, also when the answer to a claim was lost. Another
    // claim is another's: a token that was given up is not to be had again.
    const claimant = { process: randomId(systemEntropy), userHost, ...wish };
    const undo = (): Promise<void> => this.takeBack(name, kind, claimant.process);
    let waiting: Partial<ClaimOptions> = {};
    for (;;) {
      const claimed: Claimed = await this.insist(
        () => client.claim(name, kind, { ...claimant, ...waiting }),
        patienceMs,
        // Nobody has to know of a lock that is not waited for: it is free again after T.
        waits || kind === "once" ? undo : null,
      );
      if (claimed.isYours || !waits) return claimed;
      const { row } = claimed;
      if (row.token !== waiting.waitFor)
        say(`Waiting for ${formatLock(row)}, which ${formatHolder(row)}.`);
      if (wish.position !== undefined && wish.position > (row.position ?? 0))
        await client.setPosition(name, row.token, wish.position).catch(refuseOthers);
      waiting = { waitFor: row.token, signal: this.ending };
    }
  }

  /** Calls again while nobody answers, for so long. With `undo`: once something may have come of
   *  it, until that is known, for a key that everybody thinks another has is nobody's; told to end,
   *  it undoes that. */
  async insist<T>(
    call: () => Promise<T>,
    patienceMs: number,
    undo: (() => Promise<void>) | null = null,
  ): Promise<T> {
    const { clock, onSilence } = this.env;
    const untilMs = clock.monotonicMs() + patienceMs;
    for (let mayBeDone = false; ;) {
      try {
        const answer = await call();
        this.#hasReachedCluster = true;
        onSilence(null);
        return answer;
      } catch (error) {
        const isSilent = isSilence(error) || this.#mayOutlastConflict(error);
        mayBeDone ||= isSilent && error.exitCode === 5 && undo !== null;
        if (!this.ending.aborted) {
          if (!isSilent || (!mayBeDone && clock.monotonicMs() >= untilMs)) throw error;
          onSilence(error);
          await sleep(clock, SILENCE_MS, this.ending);
        }
      }
      if (this.ending.aborted && mayBeDone) await undo?.();
      this.throwIfEnding();
    }
  }

  /** Reports whether `error` is due to a second cluster that the holder's own may outlast. A stray
   *  node must not end a service for good on all machines. A new command still fails, because it
   *  does not know which of the two clusters is meant. */
  #mayOutlastConflict(error: unknown): error is RaftError {
    if (!this.#hasReachedCluster || !(error instanceof RaftError)) return false;
    const nowMs = this.env.clock.monotonicMs();
    // During a conflict, a brief silence of the holder's own cluster looks like a replacement.
    if (error.isClusterReplaced) return nowMs - this.#lastConflictMs < CONFLICT_GRACE_MS;
    if (!isNameConflict(error)) return false;
    this.#lastConflictMs = nowMs;
    return true;
  }

  /** Gives a name back if that process has it. While nobody has it a claim may still be under
   *  way. */
  async takeBack(name: string, kind: LeaseKind, process: string | undefined): Promise<void> {
    const { client, clock } = this.env;
    const untilMs = clock.monotonicMs() + TAKE_BACK_MS;
    for (; clock.monotonicMs() < untilMs; await sleep(clock, LOOK_MS)) {
      const rows = await client.names(kind).catch(refuseOthers);
      const row = rows?.find((one) => one.name === name && one.holder !== null);
      if (row === undefined) continue;
      if (row.holder?.process !== process) return;
      const given = kind === "once" ? client.forget(name, kind) : client.release(name, row.token);
      if (await given.then(() => true, refuseOthers)) return;
    }
  }

  throwIfEnding(): void {
    if (this.ending.aborted) throw new CommandError("", 130);
  }

  /** `begun` is given what runs as soon as it does. */
  async run(run: Run, begun: (running: Running) => void): Promise<Ended> {
    const running = this.env.start(run);
    this.#running = running;
    // The signal came while the name was claimed.
    if (this.#stopSignal !== null) running.pass(this.#stopSignal, true);
    begun(running);
    const ended = await running.ended;
    this.#running = null;
    return ended;
  }
}

/** A lock, from its claim until it is lost or given back. */
class Hold {
  readonly #holder: Holder;
  readonly #row: Lease;
  /** When the last confirmed question was first sent. */
  #askedMs: number | null = null;
  #isLost = false;
  #running: Running | null = null;
  /** It is not asked for any more. */
  readonly #over = new AbortController();

  constructor(holder: Holder, row: Lease) {
    this.#holder = holder;
    this.#row = row;
    void this.#keepAsking();
  }

  get over(): AbortSignal {
    return this.#over.signal;
  }

  async #keepAsking(): Promise<void> {
    const { client, clock, sinceBootMs } = this.#holder.env;
    const { name, token, periodMs } = this.#row;
    // An answer that takes longer says nothing of now.
    const options = { periodMs, timeoutMs: periodMs * TERMINATE, signal: this.over };
    while (!this.over.aborted) {
      const askedMs = sinceBootMs();
      try {
        if (await client.holds(name, token, options)) {
          this.#askedMs = askedMs;
          this.#running?.confirmed(askedMs);
        } else this.#lose();
      } catch (error) {
        // Nobody says yes or no: the next question may be answered.
        if (!(error instanceof RaftError) && !this.over.aborted) throw error;
        if (error instanceof RaftError && error.isClusterReplaced) {
          // A consumer or a job reports this when its next request fails.
          if (this.#row.kind === "lock") this.#holder.env.say(labeled("warning", error.message));
          this.#lose();
        }
      }
      await sleep(clock, askedMs + periodMs * ASK - sinceBootMs(), this.over);
    }
  }

  #lose(): void {
    this.#isLost = true;
    this.#over.abort();
    this.#running?.lost();
  }

  /** Runs a command for as long as the lock is confirmed. */
  async run(run: Omit<Run, "periodMs">): Promise<Ended> {
    const { periodMs } = this.#row;
    const { say, file } = this.#holder.env;
    const ended = await this.#holder.run({ ...run, periodMs }, (running) => {
      this.#running = running;
      if (this.#isLost) running.lost();
      else if (this.#askedMs !== null) running.confirmed(this.#askedMs);
      // What got its SIGTERM ends, whatever is answered: others need not wait for longer.
      void running.givenUp.then(() => {
        this.#over.abort();
        const waited = formatLatency(periodMs * TERMINATE);
        const left = formatLatency(periodMs * (KILL - TERMINATE));
        const message = `stopping the command "${file}", because ${formatLock(this.#row)} could not be renewed for ${waited} and may expire\nThe command has been sent SIGTERM, and will be sent SIGKILL if it is still running in ${left}.`;
        say(labeled("warning", message));
      });
    });
    this.#running = null;
    return ended;
  }

  /** Gives it back; nothing runs any more. Where nobody answers the leader takes it after T. A job
   *  is nobody else's. */
  async end(): Promise<void> {
    this.#over.abort();
    const { name, kind, token } = this.#row;
    if (this.#isLost || kind === "once") return;
    await this.#holder.env.client.release(name, token).catch(refuseOthers);
  }
}

// ---------------------------------------------------------------------------------------------
// raft lock

/**
 * Runs the command under that lock, and resolves to its exit code. If `restarts` is set, a lost
 * lock is acquired again and the command runs again.
 *
 * @throws {CommandError} 124 if another client holds the lock and `waits` is false; 125 if the lock
 *   was lost; 125 to 127 if the command cannot be started; 130 if a signal ended the wait.
 */
export async function runLocked(
  holder: Holder,
  name: string,
  { periodMs, waits, restarts }: Pick<Wish, "periodMs" | "waits"> & { readonly restarts: boolean },
): Promise<number> {
  const { say, file } = holder.env;
  for (;;) {
    const patienceMs = waits ? Infinity : 0;
    const wish = { kind: "lock", periodMs, waits, patienceMs } as const;
    const { isYours, row } = await holder.claim(name, wish);
    if (!isYours)
      throw new CommandError(`cannot acquire ${formatLock(row)}, which ${formatHolder(row)}`, 124);
    say(`Acquired ${formatLock(row)} (fencing token ${row.token}). Running the command "${file}".`);
    const hold = new Hold(holder, row);
    const ended = await hold.run({ input: null, environment: lockVariables(row) });
    const lost = `${formatLock(row)} was lost, so the command "${file}" was stopped`;
    if (ended.isLost) say(labeled(restarts ? "warning" : "error", lost));
    await hold.end();
    if (ended.isLost) {
      if (!restarts || holder.ending.aborted) throw new CommandError("", 125);
      say(`Waiting to acquire ${formatLock(row)} again.`);
      continue;
    }
    if (ended.began) return ended.exit;
    if (ended.error !== null) throw startFailure(file, ended);
    // Lost before the command began: it is claimed again.
    holder.throwIfEnding();
  }
}

// ---------------------------------------------------------------------------------------------
// raft once

/** Runs the command if this process has the key, and resolves to its exit code; 0 when another has
 *  it, or had. */
export async function runOnce(holder: Holder, key: string): Promise<number> {
  const { client, clock, say, file } = holder.env;
  const wish = { kind: "once", periodMs: DEFAULT_TTL_MS, waits: false } as const;
  const { isYours, row } = await holder.claim(key, { ...wish, patienceMs: ONCE_PATIENCE_MS });
  const { token } = row;
  if (!isYours) {
    const verb = row.done === null ? "started" : "run";
    say(
      `Skipped job "${key}", because ${row.holder?.userHost} has already ${verb} it (log index ${token}).`,
    );
    return 0;
  }
  say(
    `Recorded the start of run-once job "${key}" at log index ${token}. Running the command "${file}".`,
  );
  const startedMs = clock.monotonicMs();
  const run = { periodMs: Infinity, input: null, environment: {} };
  // By its questions everybody sees that it is at work; whatever is answered, it goes on.
  const hold = new Hold(holder, row);
  const ended = await holder.run(run, (running) => running.confirmed(0));
  const { began, exit } = ended;
  await hold.end();
  if (!began) {
    await holder.takeBack(key, "once", row.holder?.process);
    throw ended.error === null ? new CommandError("", 130) : startFailure(file, ended);
  }
  // The job stays unfinished, because its outcome is unknown.
  if (ended.isLost)
    throw new CommandError(
      `the outcome of job "${key}" is unknown\nThe job's command, "${file}", may still be running on this machine. The job remains listed as unfinished, and raft will not retry it.`,
      125,
    );
  const tookMs = clock.monotonicMs() - startedMs;
  await holder.insist(() => client.done(key, token, { exit, tookMs }), ONCE_PATIENCE_MS);
  return exit;
}

// ---------------------------------------------------------------------------------------------
// raft consume

/** Runs the command for each entry behind the reader's place, until it is told to end. Throws a
 *  CommandError with code 8 when entries that it had not seen are not kept any more. */
export async function runEach(
  holder: Holder,
  name: string,
  { periodMs, from }: { readonly periodMs: number; readonly from: LogIndex | null },
): Promise<never> {
  const { say } = holder.env;
  const anyPlace = { kind: "reader", periodMs, waits: true, patienceMs: Infinity } as const;
  const wish = from === null ? anyPlace : { ...anyPlace, position: from - 1 };
  if (from !== null) await holder.insist(() => checkStart(holder, name, from), Infinity);
  for (;;) {
    const { row } = await holder.claim(name, wish);
    const place = Math.max(row.position ?? 0, from === null ? 0 : from - 1);
    say(
      `Acquired ${formatLock(row)} (fencing token ${row.token}). Starting at index ${place + 1}.`,
    );
    const hold = new Hold(holder, row);
    const reader = new Reader(holder, hold, row, place);
    try {
      await reader.run();
    } catch (error) {
      // The next claim waits until the conflict is resolved.
      if (!isNameConflict(error)) throw error;
    } finally {
      // In this order: without the token a position counts for nothing.
      await reader.save();
      await hold.end();
    }
    holder.throwIfEnding();
  }
}

/** Throws a CommandError with code 8 if `name` would be a new consumer that starts at a trimmed
 *  entry. An existing consumer may be past that entry already. */
async function checkStart({ env }: Holder, name: string, from: LogIndex): Promise<void> {
  if ((await env.client.lookup(name)) !== undefined) return;
  try {
    const pages = env.client.pages({ from, to: from });
    await pages.next();
    await pages.return();
  } catch (error) {
    const first = error instanceof RaftError ? error.first : null;
    if (first === null) throw error;
    const retry = env.command(`consume ${shellQuote(name)} --from ${first}`);
    throw new CommandError(
      `cannot create consumer "${name}" at index ${from}: entries before index ${first} have been trimmed\n${advice("To start at the oldest available entry:", `${retry} -- COMMAND`)}`,
      8,
    );
  }
}

/** Leaves out what lies before that entry, whoever runs the reader now, and resolves to the next
 *  one: a reader never goes back. Throws a CommandError with code 8 when there is no such reader: a
 *  claim would make one. */
export async function moveReader(
  client: HolderEnvironment["client"],
  name: string,
  from: LogIndex,
): Promise<LogIndex> {
  const readers = (await client.names("reader")).map((row) => row.name);
  if (!readers.includes(name)) {
    const others =
      readers.length === 0
        ? "The cluster has no consumers."
        : `Existing consumers: ${formatList(readers.map((other) => `"${other}"`))}.`;
    throw new CommandError(`there is no consumer named "${name}"\n${others}`, 8);
  }
  const claimant = {
    process: randomId(systemEntropy),
    userHost: userAtHost(),
    periodMs: DEFAULT_TTL_MS,
  };
  const { isYours, row } = await client.claim(name, "reader", claimant);
  const next = (row.position ?? 0) + 1;
  try {
    if (next < from) await client.setPosition(name, row.token, from - 1);
    return Math.max(next, from);
  } finally {
    if (isYours) await client.release(name, row.token);
  }
}

class Reader {
  readonly #holder: Holder;
  readonly #hold: Hold;
  readonly #row: Lease;
  readonly #progress: Progress;
  /** Aborted when the lock is over, or all of it. */
  readonly #over: AbortSignal;
  /** Positions are written one after the other. */
  #saved: Promise<void> = Promise.resolve();

  constructor(holder: Holder, hold: Hold, row: Lease, place: LogIndex) {
    this.#holder = holder;
    this.#hold = hold;
    this.#row = row;
    this.#progress = new Progress(row.position ?? 0);
    this.#progress.passed(place);
    this.#over = AbortSignal.any([hold.over, holder.ending]);
  }

  /** Resolves when the lock is over, or the whole command. */
  async run(): Promise<void> {
    void this.#keepSaving();
    try {
      while (!this.#over.aborted) await this.#handleEntries();
    } catch (error) {
      throw this.#explained(error);
    }
  }

  /** Handles the entries after the current position, until the consumer stops or is moved. */
  async #handleEntries(): Promise<void> {
    const { client, onSilence } = this.#holder.env;
    const { position } = this.#progress;
    const options = { from: position + 1, all: true, signal: this.#over, onSilence };
    for await (const page of client.pages(options, true))
      for (const entry of page.entries()) {
        if (entry.kind !== "entry") this.#progress.passed(entry.index);
        else if (!(await this.#handle(entry))) return;
      }
  }

  /** Resolves to false if the entry is not done, because the consumer stopped or was moved. */
  async #handle({ index, bytes }: LogEntry): Promise<boolean> {
    const { clock, say, file } = this.#holder.env;
    const { name } = this.#row;
    const environment = { ...lockVariables(this.#row), RAFT_INDEX: String(index) };
    for (let againMs = AGAIN_MS; ; againMs = Math.min(2 * againMs, AGAIN_MS_MAX)) {
      while (!this.#progress.mayBegin(clock.monotonicMs()) && !this.#over.aborted)
        await sleep(clock, POSITION_EVERY_MS / 10, this.#over);
      if (this.#over.aborted || (await this.#followMove(index))) return false;
      if (this.#over.aborted) return false;
      const ended = await this.#hold.run({ input: bytes, environment });
      const { exit } = ended;
      // Whatever it says after a signal: it may have ended before it was done.
      if (this.#over.aborted || ended.isLost) return false;
      if (ended.error !== null) say(labeled("warning", startFailure(file, ended).message));
      if (exit === 0) {
        this.#progress.done(index, clock.monotonicMs());
        return true;
      }
      const leaveOut = this.#holder.env.command(`consume ${shellQuote(name)} --from ${index + 1}`);
      const failure = `the command "${file}" failed on entry ${index} (exit code ${exit}); retrying in ${formatLatency(againMs)}`;
      say(labeled("warning", `${failure}\n${advice("To skip this entry:", leaveOut)}`));
      for (let leftMs = againMs; leftMs > 0; leftMs -= MOVE_CHECK_INTERVAL_MS) {
        await sleep(clock, MOVE_CHECK_INTERVAL_MS, this.#over);
        if (this.#over.aborted || (await this.#followMove(index))) return false;
      }
    }
  }

  /** Returns true, and continues at the cluster's position, if `consume --from` has moved the
   *  consumer past `index`. */
  async #followMove(index: LogIndex): Promise<boolean> {
    const { client, say } = this.#holder.env;
    const { name } = this.#row;
    const position = (await client.lookup(name).catch(refuseOthers))?.position ?? 0;
    if (position < index) return false;
    this.#progress.passed(position);
    this.#progress.written(position);
    say(
      `The offset of consumer "${name}" was moved forward by another command. Continuing at index ${position + 1}.`,
    );
    return true;
  }

  async #keepSaving(): Promise<void> {
    while (!this.#over.aborted) {
      await sleep(this.#holder.env.clock, POSITION_EVERY_MS, this.#over);
      await this.save();
    }
  }

  /** Writes down how far it is. When that fails it is owed. */
  save(): Promise<void> {
    this.#saved = this.#saved.then(async () => {
      const position = this.#progress.due;
      if (position === null) return;
      const { name, token } = this.#row;
      const { client } = this.#holder.env;
      await client
        .setPosition(name, token, position)
        .then(() => this.#progress.written(position))
        .catch(refuseOthers);
    });
    return this.#saved;
  }

  #explained(error: unknown): unknown {
    const first = error instanceof RaftError ? error.first : null;
    if (first === null) return error;
    const { name } = this.#row;
    const goOn = this.#holder.env.command(`consume ${shellQuote(name)} --from ${first}`);
    return new CommandError(
      `consumer "${name}" cannot continue: entries before index ${first} have been trimmed\n` +
        `It has only processed the log up to index ${this.#progress.position}. ` +
        advice("To skip the trimmed entries, run this and then restart the consumer:", goOn),
      8,
    );
  }
}

// ---------------------------------------------------------------------------------------------

function startFailure(file: string, { error, exit }: Ended): CommandError {
  return new CommandError(`cannot run ${file}: ${error}`, exit as ExitCode);
}

/** Returns `lock "vip"` or `the lock of consumer "mailer"`. */
function formatLock(row: Lease): string {
  return row.kind === "lock" ? formatLease(row) : `the lock of ${formatLease(row)}`;
}

/** Returns "ana@lab-07 has held since 14:02 (fencing token 4711)". */
function formatHolder({ holder, sinceMs, token }: Lease): string {
  return `${holder?.userHost} has held since ${formatHourAndMinute(sinceMs)} (fencing token ${token})`;
}

/** By these `raft send` knows for whom it sends. */
function lockVariables({ name, token }: Lease): Readonly<Record<string, string>> {
  return { RAFT_LOCK: name, RAFT_LOCK_TOKEN: String(token) };
}

/** Nobody answers, or nobody leads: that passes. */
function isSilence(error: unknown): error is RaftError {
  if (!(error instanceof RaftError) || error.isClusterReplaced) return false;
  return [3, 4, 5].includes(error.exitCode);
}

/** Reports whether a call failed because two running clusters have the same name. */
function isNameConflict(error: unknown): error is RaftError {
  return error instanceof RaftError && error.fact?.type === "two clusters";
}

/** What the cluster refuses is no more than that. */
function refuseOthers(error: unknown): undefined {
  if (!(error instanceof RaftError)) throw error;
  return undefined;
}
