/** The part of a client that claims locks, readers and jobs. What is claimed is judged by who has
 *  it, not by the answer to a claim: that may be lost, and an earlier copy may have counted. */

import type { LogIndex, MonotonicMs } from "../base/types.ts";
import { sleep } from "../os/clock.ts";
import {
  formatLease,
  formatHolder,
  isHeldBy,
  KIND_NOUNS,
  type LeaseRequest,
  type LeaseChange,
  type LeaseKind,
  type Lease,
  truncateUserHost,
  UNKNOWN_OUTCOME,
  DEFAULT_TTL_MS,
  MAX_TTL_MS,
} from "../protocol/leases.ts";
import { RaftError } from "./errors.ts";
import { withSinceTime } from "./failures.ts";
import { type CallOptions, CALL_OPTION_RULES } from "./options.ts";
import type { RpcOptions, RpcClient } from "./rpc.ts";
import {
  checkArgument,
  checkOptions,
  integerBetween,
  required,
  RULES,
  type Rules,
} from "./validation.ts";

const DEFAULT_CALL_TIMEOUT_MS = 2_000;

/** Who changes the same name at the same moment is done by then. */
const CONFLICT_RETRY_DELAY_MS = 20;
/** Whoever waits for another's token looks at it so often. */
const MAX_RELEASE_WAIT_MS = 1_000;
/** Of the period: how long a question waits for its answer before a copy follows. */
const RENEWAL_ATTEMPTS_PER_TTL = 100;

export interface AcquireOptions extends CallOptions {
  /** 32 hex digits, random, the same in all claims of one process. */
  readonly holderId: string;
  /** "ana@lab-07" */
  readonly userHost: string;
  /** T: the name is given to nobody else before its holder was silent for so long; 5,000 to
   *  600,000. Where elections take long the row that comes back has more. */
  readonly ttlMs: number;
  /** Of a new reader: entries up to it are done. Without it those before its first claim are. */
  readonly offset?: LogIndex;
  /** Waits until that token of another is given up, a second at most. */
  readonly waitForToken?: LogIndex;
  /** Ends that waiting. */
  readonly signal?: AbortSignal;
}

export interface AcquireResult {
  /** By what is committed: an answer may be old, so ask with `renew` before anything depends on
   *  it. */
  readonly acquired: boolean;
  readonly lease: Lease;
}

export interface RenewOptions {
  /** Of the row. */
  readonly ttlMs: number;
  readonly timeoutMs: number;
  readonly signal?: AbortSignal;
}

/** The result of a run-once job. */
export interface JobResult {
  /** The job's exit code, from 0 to 255. */
  readonly exit: number;
  /** The job's running time in milliseconds. */
  readonly tookMs: number;
}

const ACQUIRE_OPTION_RULES: Rules<AcquireOptions> = {
  holderId: required(RULES.id),
  userHost: required(RULES.string),
  ttlMs: required(integerBetween(DEFAULT_TTL_MS, MAX_TTL_MS)),
  offset: RULES.index,
  waitForToken: RULES.token,
  timeoutMs: RULES.duration,
  signal: RULES.signal,
};

const RENEW_OPTION_RULES: Rules<RenewOptions> = {
  ttlMs: required(integerBetween(1)),
  timeoutMs: required(RULES.duration),
  signal: RULES.signal,
};

const JOB_RESULT_RULES: Rules<JobResult> = {
  exit: required(integerBetween(0, 255)),
  tookMs: required(RULES.duration),
};

export class LeaseClientBase {
  protected readonly calls: RpcClient;
  readonly #timeoutMs: number;

  constructor(calls: RpcClient, timeoutMs = DEFAULT_CALL_TIMEOUT_MS) {
    this.calls = calls;
    this.#timeoutMs = timeoutMs;
  }

  protected get nowMs(): MonotonicMs {
    return this.calls.clock.monotonicMs();
  }

  /** When the time of a call is over that begins now. */
  protected deadlineMs({ timeoutMs }: CallOptions = {}): MonotonicMs {
    return this.nowMs + (timeoutMs ?? this.#timeoutMs);
  }

  /** Claims a lock, a reader or a job, if it is free; does not wait until it is. After exit code 5
   *  the claim may count or come to count: ask again until somebody has the name. */
  async acquire(name: string, kind: LeaseKind, options: AcquireOptions): Promise<AcquireResult> {
    checkArgument("name", name, RULES.leaseName);
    checkArgument("kind", kind, RULES.leaseKind);
    checkOptions(options, ACQUIRE_OPTION_RULES);

    const {
      holderId: process,
      ttlMs: ttlMs,
      offset: position = null,
      waitForToken: waitFor,
      signal,
    } = options;
    const waitMs = waitFor === undefined ? 0 : MAX_RELEASE_WAIT_MS;
    const deadlineMs = this.deadlineMs(options) + waitMs;
    const holder = { process, userHost: truncateUserHost(options.userHost) };
    const acquire = { type: "acquire", name, kind, holder, ttlMs, offset: position } as const;
    const look = { type: "get", name, token: 0 } as const;
    let query: LeaseRequest =
      waitFor === undefined ? look : { type: "wait", name, token: waitFor, waitMs };
    for (; ; query = look) {
      const observed = await this.#request(query, deadlineMs, { signal });
      let [row] = observed.rows;
      checkKind(row, kind);
      if (row === undefined || row.holder === null)
        [row] = (
          await this.#request({ ...acquire, afterIndex: observed.commitIndex }, deadlineMs)
        ).rows;
      // Else somebody's claim or release is not decided yet.
      if (row !== undefined && row.holder !== null)
        return { acquired: row.holder.process === process && row.done === null, lease: row };
      await sleep(this.calls.clock, CONFLICT_RETRY_DELAY_MS);
    }
  }

  /** Whether that token has the name, as a majority confirms it now. Who is told so may count on it
   *  for less than the period from the moment before this call: ask every tenth of it, and end what
   *  depends on it in time. False: certainly not. Throws when nobody says either in time. */
  async renew(name: string, token: LogIndex, options: RenewOptions): Promise<boolean> {
    checkArgument("name", name, RULES.leaseName);
    checkArgument("token", token, RULES.token);
    checkOptions(options, RENEW_OPTION_RULES);
    const { ttlMs: periodMs, signal } = options;
    const pace = { everyMs: periodMs / RENEWAL_ATTEMPTS_PER_TTL, signal };
    const { rows } = await this.#request(
      { type: "get", name, token },
      this.deadlineMs(options),
      pace,
    );
    return isHeldBy(rows[0], token);
  }

  /** Gives it back, at once for whoever waits. A position that is owed is written before: it counts
   *  no more afterwards. */
  async release(name: string, token: LogIndex): Promise<void> {
    checkArgument("name", name, RULES.leaseName);
    checkArgument("token", token, RULES.token);
    // Any answer says that the token has the name no more.
    await this.#request({ type: "release", name, token, deletes: false });
  }

  /** Of a reader: the entries up to `position` are done. It never falls. */
  async saveOffset(name: string, token: LogIndex, offset: LogIndex): Promise<void> {
    checkArgument("name", name, RULES.leaseName);
    checkArgument("token", token, RULES.token);
    checkArgument("offset", offset, RULES.index);
    const change = { type: "offset", name, token, offset } as const;
    return this.#recordProgress(change, (row) => (row.offset ?? 0) >= offset);
  }

  /** A job has ended: nobody runs it again while it is among the last 10,000. `exit`: 0 to 255. */
  async completeJob(name: string, token: LogIndex, result: JobResult): Promise<void> {
    checkArgument("name", name, RULES.leaseName);
    checkArgument("token", token, RULES.token);
    checkOptions(result, JOB_RESULT_RULES, "result");
    const { exit, tookMs } = result;
    // The record has room for about 49 days.
    const recordedMs = Math.min(Math.round(tookMs), UNKNOWN_OUTCOME.tookMs - 1);
    const change = { type: "done", name, token, exit, tookMs: recordedMs } as const;
    return this.#recordProgress(change, (row) => row.done !== null);
  }

  /**
   * Returns the committed state of one lock, consumer or job, or undefined if the name is not in
   * use. It does not renew a lease.
   *
   * @throws {RaftError} If no leader responds in time.
   * @example
   * const position = (await client.lookup("mailer"))?.position;
   */
  async lease(name: string, options: CallOptions = {}): Promise<Lease | undefined> {
    checkArgument("name", name, RULES.leaseName);
    checkOptions(options, CALL_OPTION_RULES);

    const { rows } = await this.#request({ type: "get", name, token: 0 }, this.deadlineMs(options));
    return rows[0];
  }

  /** Everything that is claimed, and readers that nobody runs. */
  async leases(kind?: LeaseKind): Promise<readonly Lease[]> {
    if (kind !== undefined) checkArgument("kind", kind, RULES.leaseKind);
    const { rows } = await this.#request({ type: "get", name: null, token: 0 });
    return kind === undefined ? rows : rows.filter((row) => row.kind === kind);
  }

  /** Forgets a reader that nobody runs with its position, or a job that was begun and did not
   *  end. */
  async deleteLease(name: string, kind: LeaseKind): Promise<void> {
    checkArgument("name", name, RULES.leaseName);
    checkArgument("kind", kind, RULES.leaseKind);
    const deadlineMs = this.deadlineMs();
    const [row] = (await this.#request({ type: "get", name, token: 0 }, deadlineMs)).rows;
    if (row === undefined)
      throw new RaftError("LEASE_NOT_FOUND", `there is no ${KIND_NOUNS[kind]} named "${name}"`);
    checkKind(row, kind);
    const { token } = row;
    const [remaining] = (
      await this.#request({ type: "release", name, token, deletes: true }, deadlineMs)
    ).rows;
    if (remaining?.token !== token) return;
    throw notDeletedError(remaining);
  }

  /** Again until it is done, as long as the token counts. */
  async #recordProgress(
    change: Exclude<LeaseChange, { type: "acquire" }>,
    isApplied: (row: Lease) => boolean,
  ): Promise<void> {
    const { name, token } = change;
    for (
      const deadlineMs = this.deadlineMs();
      ;
      await sleep(this.calls.clock, CONFLICT_RETRY_DELAY_MS)
    ) {
      const [row] = (await this.#request(change, deadlineMs)).rows;
      if (row?.token === token && isApplied(row)) return;
      if (isHeldBy(row, token)) continue;
      const what = change.type === "done" ? "the result of job" : "the offset of consumer";
      throw new RaftError(
        "LEASE_LOST",
        `cannot save ${what} "${name}": token ${token} is no longer valid\nCurrently, ${formatCurrentHolder(name, row)}.`,
      );
    }
  }

  #request(ask: LeaseRequest, deadlineMs = this.deadlineMs(), options?: RpcOptions) {
    return this.calls.request({ type: "leases", ask }, "leader", deadlineMs, options);
  }
}

function checkKind(row: Lease | undefined, kind: LeaseKind): void {
  if (row !== undefined && row.kind !== kind)
    throw new RaftError(
      "LEASE_KIND_MISMATCH",
      `"${row.name}" is the name of a ${KIND_NOUNS[row.kind]}, not of a ${KIND_NOUNS[kind]}\nLocks, run-once jobs and consumers cannot share a name.`,
    );
}

function notDeletedError(row: Lease): RaftError {
  const { done, holder, sinceMs } = row;
  const heading = `cannot delete ${formatLease(row)}`;
  if (done !== null)
    return new RaftError("JOB_FINISHED", `${heading}: it has already finished`, {
      advice: "To run the job again, give it a different name.",
    });
  const [reason, advice] =
    holder === null
      ? ["another client changed it at the same time", "It is safe to retry."]
      : [withSinceTime(`it is in use by ${holder.userHost}`, sinceMs), "Stop that process first."];
  return new RaftError("LEASE_IN_USE", `${heading}: ${reason}`, { advice });
}

function formatCurrentHolder(name: string, row: Lease | undefined): string {
  return withSinceTime(formatHolder(name, row), row?.sinceMs ?? null);
}
