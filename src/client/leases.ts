/** The part of a client that claims locks, readers and jobs. What is claimed is judged by who has
 *  it, not by the answer to a claim: that may be lost, and an earlier copy may have counted. */

import type { LogIndex, MonotonicMs } from "../base/types.ts";
import { sleep } from "../os/clock.ts";
import {
  formatLease,
  formatHolder,
  isHeldBy,
  isLeaseName,
  KIND_NOUNS,
  LEASE_NAME_RULE,
  type LeaseRequest,
  type LeaseChange,
  type LeaseKind,
  type Lease,
  truncateUserHost,
  UNKNOWN_OUTCOME,
} from "../protocol/leases.ts";
import { RaftError } from "./errors.ts";
import { sinceText } from "./failures.ts";
import type { TimeOptions } from "./options.ts";
import type { AskOptions, Calls } from "./rpc.ts";

const CALL_TIMEOUT_MS = 2_000;

/** Who changes the same name at the same moment is done by then. */
const AGAIN_MS = 20;
/** Whoever waits for another's token looks at it so often. */
const WAIT_MS = 1_000;
/** Of the period: how long a question waits for its answer before a copy follows. */
const COPIES = 100;

export interface ClaimOptions extends TimeOptions {
  /** 32 hex digits, random, the same in all claims of one process. */
  readonly process: string;
  /** "ana@lab-07" */
  readonly userHost: string;
  /** T: the name is given to nobody else before its holder was silent for so long; 5,000 to
   *  600,000. Where elections take long the row that comes back has more. */
  readonly ttlMs: number;
  /** Of a new reader: entries up to it are done. Without it those before its first claim are. */
  readonly position?: LogIndex;
  /** Waits until that token of another is given up, a second at most. */
  readonly waitFor?: LogIndex;
  /** Ends that waiting. */
  readonly signal?: AbortSignal;
}

export interface Claimed {
  /** By what is committed: an answer may be old, so ask with `holds` before anything depends on
   *  it. */
  readonly isYours: boolean;
  readonly row: Lease;
}

export interface HoldsOptions {
  /** Of the row. */
  readonly ttlMs: number;
  readonly timeoutMs: number;
  readonly signal?: AbortSignal;
}

export class LockClient {
  protected readonly calls: Calls;
  readonly #timeoutMs: number;

  constructor(calls: Calls, timeoutMs = CALL_TIMEOUT_MS) {
    this.calls = calls;
    this.#timeoutMs = timeoutMs;
  }

  protected get nowMs(): MonotonicMs {
    return this.calls.clock.monotonicMs();
  }

  /** When the time of a call is over that begins now. */
  protected endMs({ timeoutMs }: TimeOptions = {}): MonotonicMs {
    return this.nowMs + (timeoutMs ?? this.#timeoutMs);
  }

  /** Claims a lock, a reader or a job, if it is free; does not wait until it is. After exit code 5
   *  the claim may count or come to count: ask again until somebody has the name. */
  async claim(name: string, kind: LeaseKind, options: ClaimOptions): Promise<Claimed> {
    if (!isLeaseName(name)) throw new RaftError("INVALID_ARGUMENT", LEASE_NAME_RULE);
    const { process, ttlMs, position = null, waitFor, signal } = options;
    const waitMs = waitFor === undefined ? 0 : WAIT_MS;
    const endMs = this.endMs(options) + waitMs;
    const holder = { process, userHost: truncateUserHost(options.userHost) };
    const claim = { type: "acquire", name, kind, holder, ttlMs, offset: position } as const;
    const look = { type: "get", name, token: 0 } as const;
    let question: LeaseRequest =
      waitFor === undefined ? look : { type: "wait", name, token: waitFor, waitMs };
    for (; ; question = look) {
      const seen = await this.#ask(question, endMs, { signal });
      let [row] = seen.rows;
      checkKind(row, kind);
      if (row === undefined || row.holder === null)
        [row] = (await this.#ask({ ...claim, afterIndex: seen.commitIndex }, endMs)).rows;
      // Else somebody's claim or release is not decided yet.
      if (row !== undefined && row.holder !== null)
        return { isYours: row.holder.process === process && row.done === null, row };
      await sleep(this.calls.clock, AGAIN_MS);
    }
  }

  /** Whether that token has the name, as a majority confirms it now. Who is told so may count on it
   *  for less than the period from the moment before this call: ask every tenth of it, and end what
   *  depends on it in time. False: certainly not. Throws when nobody says either in time. */
  async holds(name: string, token: LogIndex, options: HoldsOptions): Promise<boolean> {
    const { ttlMs, signal } = options;
    const pace = { everyMs: ttlMs / COPIES, signal };
    const { rows } = await this.#ask({ type: "get", name, token }, this.endMs(options), pace);
    return isHeldBy(rows[0], token);
  }

  /** Gives it back, at once for whoever waits. A position that is owed is written before: it counts
   *  no more afterwards. */
  async release(name: string, token: LogIndex): Promise<void> {
    // Any answer says that the token has the name no more.
    await this.#ask({ type: "release", name, token, deletes: false });
  }

  /** Of a reader: the entries up to `position` are done. It never falls. */
  setPosition(name: string, token: LogIndex, position: LogIndex): Promise<void> {
    const change = { type: "offset", name, token, offset: position } as const;
    return this.#change(change, (row) => (row.offset ?? 0) >= position);
  }

  /** A job has ended: nobody runs it again while it is among the last 10,000. `exit`: 0 to 255. */
  done(
    name: string,
    token: LogIndex,
    { exit, tookMs }: { readonly exit: number; readonly tookMs: number },
  ): Promise<void> {
    // The record has room for about 49 days.
    const recordedMs = Math.min(Math.round(tookMs), UNKNOWN_OUTCOME.tookMs - 1);
    const change = { type: "done", name, token, exit, tookMs: recordedMs } as const;
    return this.#change(change, (row) => row.done !== null);
  }

  /**
   * Returns the committed state of one lock, consumer or job, or undefined if the name is not in
   * use. It does not renew a lease.
   *
   * @throws {RaftError} If no leader responds in time.
   * @example
   * const position = (await client.lookup("mailer"))?.position;
   */
  async lookup(name: string, options: TimeOptions = {}): Promise<Lease | undefined> {
    if (!isLeaseName(name)) throw new RaftError("INVALID_ARGUMENT", LEASE_NAME_RULE);
    const { rows } = await this.#ask({ type: "get", name, token: 0 }, this.endMs(options));
    return rows[0];
  }

  /** Everything that is claimed, and readers that nobody runs. */
  async names(kind?: LeaseKind): Promise<readonly Lease[]> {
    const { rows } = await this.#ask({ type: "get", name: null, token: 0 });
    return kind === undefined ? rows : rows.filter((row) => row.kind === kind);
  }

  /** Forgets a reader that nobody runs with its position, or a job that was begun and did not
   *  end. */
  async forget(name: string, kind: LeaseKind): Promise<void> {
    const endMs = this.endMs();
    const [row] = (await this.#ask({ type: "get", name, token: 0 }, endMs)).rows;
    if (row === undefined)
      throw new RaftError("LEASE_NOT_FOUND", `there is no ${KIND_NOUNS[kind]} named "${name}"`);
    checkKind(row, kind);
    const { token } = row;
    const [left] = (await this.#ask({ type: "release", name, token, deletes: true }, endMs)).rows;
    if (left?.token !== token) return;
    throw notDeleted(left);
  }

  /** Again until it is done, as long as the token counts. */
  async #change(
    change: Exclude<LeaseChange, { type: "acquire" }>,
    isDone: (row: Lease) => boolean,
  ): Promise<void> {
    const { name, token } = change;
    for (const endMs = this.endMs(); ; await sleep(this.calls.clock, AGAIN_MS)) {
      const [row] = (await this.#ask(change, endMs)).rows;
      if (row?.token === token && isDone(row)) return;
      if (isHeldBy(row, token)) continue;
      const what = change.type === "done" ? "the result of job" : "the offset of consumer";
      throw new RaftError(
        "LEASE_LOST",
        `cannot save ${what} "${name}": token ${token} is no longer valid\nCurrently, ${belongsText(name, row)}.`,
      );
    }
  }

  #ask(ask: LeaseRequest, endMs = this.endMs(), options?: AskOptions) {
    return this.calls.ask({ type: "names", ask }, "leader", endMs, options);
  }
}

function checkKind(row: Lease | undefined, kind: LeaseKind): void {
  if (row !== undefined && row.kind !== kind)
    throw new RaftError(
      "LEASE_KIND_MISMATCH",
      `"${row.name}" is the name of a ${KIND_NOUNS[row.kind]}, not of a ${KIND_NOUNS[kind]}\nLocks, run-once jobs and consumers cannot share a name.`,
    );
}

function notDeleted(row: Lease): RaftError {
  const { done, holder, sinceMs } = row;
  const heading = `cannot delete ${formatLease(row)}`;
  if (done !== null)
    return new RaftError("JOB_FINISHED", `${heading}: it has already finished`, {
      advice: "To run the job again, give it a different name.",
    });
  const [reason, advice] =
    holder === null
      ? ["another client changed it at the same time", "It is safe to retry."]
      : [sinceText(`it is in use by ${holder.userHost}`, sinceMs), "Stop that process first."];
  return new RaftError("LEASE_IN_USE", `${heading}: ${reason}`, { advice });
}

function belongsText(name: string, row: Lease | undefined): string {
  return sinceText(formatHolder(name, row), row?.sinceMs ?? null);
}
