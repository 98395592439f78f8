/**
 * Runs simulated clients that append, retry, read, time out, crash and restart. The clients use the
 * production client library, and record every call and response in a history.
 */

import { MAX_ENTRY_BYTES } from "../../../src/base/limits.ts";
import type { Random } from "../../../src/base/random.ts";
import type { LogIndex, NodeId } from "../../../src/base/types.ts";
import type { RaftClient } from "../../../src/client/client.ts";
import { RaftError, type RaftErrorCode } from "../../../src/client/errors.ts";
import type { LogEntry, AppendResult } from "../../../src/client/types.ts";
import type { SimClient } from "../../../src/teaching/simulator/client.ts";
import { between, pick } from "../../../src/teaching/simulator/random-streams.ts";
import { checkCallOrder, type WriteLimits } from "./call-order.ts";
import type { FaultyCluster } from "./faulty-cluster.ts";
import {
  type Operation,
  type Outcome,
  ReadDigest,
  type ReadOperation,
  type SendOperation,
} from "./history.ts";
import { ln } from "./ln.ts";
import { payloadHash } from "./record-tree.ts";

/** The maximum number of times that a request is sent again after an unknown outcome. */
const MAX_RETRIES = 3;
/**
 * The smallest session table with which the workload uses custom request IDs. A slow retry can
 * outlast the time for which the cluster remembers such an ID after its session is evicted.
 */
const MIN_SESSIONS_FOR_REQUEST_IDS = 64;
/**
 * The number of new sessions after which a custom request ID is no longer retried, because the ID's
 * session might soon be evicted.
 */
const MAX_SESSIONS_BEFORE_RETRY = 24;
/**
 * The timeout of a retry with a custom request ID, in election timeouts. It is short, because new
 * sessions keep starting during the retry.
 */
const REQUEST_ID_RETRY_ELECTIONS = 2;

/** The interval between two checks for multiple leaders, in election timeouts. */
const LEADER_POLL_ELECTIONS = 0.1;
/** The probability of reading from the leader when a check does not find multiple leaders. */
const IDLE_READ_PROBABILITY = 0.03;

/** An object that can append entries, either a client or an additional session of a client. */
type Writer = Pick<RaftClient, "send">;

/** The contents and options of one append request. */
interface PlannedAppend {
  readonly entries: readonly Uint8Array[];
  readonly payloads: readonly string[];
  readonly ifLast: LogIndex | null;
  /** The ID that groups all attempts of this request in the history. */
  readonly historyId: string;
  /** The request ID that the caller chose, or null if the client library should generate one. */
  readonly customRequestId: string | null;
}

/** The result of one call of `send`. */
interface SendResult {
  readonly outcome: Outcome;
  /** The index of the first entry, or null if the call failed. */
  readonly index: LogIndex | null;
  /** The ID with which to retry a failed call, or null if there is none. */
  readonly requestId: string | null;
}

/** The target and options of one read. */
interface PlannedRead {
  /** The node to read from, or null if the client may choose. */
  readonly node: NodeId | null;
  readonly stale: boolean;
  /** Whether the read also follows the log for a while to receive new entries. */
  readonly follows?: boolean;
  readonly timeoutMs: number;
}

/** A workload of clients that append and read at random, and that record their history. */
export class Workload {
  /** The history of sends and linearizable reads. */
  readonly operations: Operation[] = [];
  /**
   * The reads that allowed stale data. Each must match the final log, but may miss recent entries.
   */
  readonly staleReads: ReadOperation[] = [];
  /** Descriptions of responses and exceptions that a correct client never produces. */
  readonly violations: string[] = [];
  /** The number of entries that have been acknowledged. */
  acknowledged = 0;
  readonly #cluster: FaultyCluster;
  readonly #random: Random;
  readonly #untilMs: number;
  /** An idle client process that is used only to wait before a crashed client is restarted. */
  readonly #timer: SimClient;
  readonly #otherSessionCount: () => number;
  /** An upper bound on the number of sessions that this workload has started. */
  #ownSessionCount = 0;
  #entryCount = 0;
  #appendCount = 0;
  /** The highest log index that any client has seen. */
  #lastKnownIndex: LogIndex = 0;

  /** @param otherSessionCount - Returns the number of sessions that other workloads have used. */
  constructor(cluster: FaultyCluster, untilMs: number, otherSessionCount: () => number) {
    this.#otherSessionCount = otherSessionCount;
    this.#cluster = cluster;
    this.#random = cluster.randomStream("workload");
    this.#untilMs = untilMs;
    this.#timer = cluster.addClient();
  }

  /**
   * Starts the clients in the background. They stop making requests at the end of the fault phase.
   */
  start(): void {
    this.#spawn(this.#probeStaleLeaders());
    for (let at = 0; at < this.#cluster.plan.clients; at++) this.#spawn(this.#runClientLoop());
  }

  /** Appends one entry from a new client, and returns whether the entry was acknowledged. */
  async probe(timeoutMs: number): Promise<boolean> {
    const simClient = this.#cluster.addClient();
    const client = await simClient.connect();
    const append = this.#newAppend(1, 16, null, null);
    const { outcome } = await this.#send(simClient, client, append, null, { timeoutMs });
    return outcome === "ok";
  }

  /** Starts a client, crashes it after a random time, and repeats this until the workload ends. */
  async #runClientLoop(): Promise<void> {
    const { plan } = this.#cluster;
    while (this.#cluster.nowMs < this.#untilMs) {
      const simClient = this.#cluster.addClient();
      const client = await simClient.connect();
      for (let loop = 0; loop < plan.concurrency; loop++) {
        const writer = loop % 2 === 0 ? client : client.session();
        this.#spawn(this.#runRequestLoop(simClient, client, writer));
      }
      const lifetimeMs = this.#cluster.electionTimeoutMs * between(this.#random, 10, 80);
      await simClient.sleep(lifetimeMs);
      if (this.#cluster.nowMs >= this.#untilMs) return;
      this.#cluster.recordFault("client crashed");
      const downMs = this.#cluster.electionTimeoutMs * this.#random() * 4;
      simClient.kill();
      await this.#timer.sleep(downMs);
    }
  }

  /**
   * Runs `work` in the background, and records any exception as a violation. The workload handles
   * every `RaftError`, and a client must throw nothing else.
   */
  #spawn(work: Promise<void>): void {
    work.catch((error: unknown) => {
      this.violations.push(error instanceof Error ? (error.stack ?? error.message) : "thrown");
    });
  }

  /**
   * Makes random requests one at a time, with a pause before each. Several of these loops share the
   * connections of one client.
   */
  async #runRequestLoop(simClient: SimClient, client: RaftClient, writer: Writer): Promise<void> {
    const { thinkTimeMs } = this.#cluster.plan;
    for (;;) {
      await simClient.sleep(-ln(1 - this.#random() * 0.999) * thinkTimeMs);
      if (this.#cluster.nowMs >= this.#untilMs) return;
      const timeoutMs = this.#cluster.electionTimeoutMs * pick(this.#random, [0.3, 2, 2, 8]);
      const roll = this.#random();
      const node = this.#random() < 0.5 ? null : between(this.#random, 1, this.#cluster.plan.nodes);
      const mode = { stale: roll < 0.06, follows: roll < 0.02 };
      if (roll < 0.18) await this.#read(simClient, client, { node, ...mode, timeoutMs });
      else if (roll >= 0.9) await this.#sendConcurrently(simClient, writer);
      else await this.#sendWithRetries(simClient, writer, this.#drawAppend(roll), timeoutMs);
    }
  }

  /** Makes several overlapping sends, and checks that the successful ones are in call order. */
  async #sendConcurrently(simClient: SimClient, writer: Writer): Promise<void> {
    const send = async (limits: WriteLimits): Promise<LogIndex | null> => {
      const append = this.#newAppend(1, pick(this.#random, [16, 16, 4_000]), null, null);
      return (await this.#send(simClient, writer, append, null, limits)).index;
    };
    const { electionTimeoutMs } = this.#cluster;
    const violation = await checkCallOrder(simClient, this.#random, electionTimeoutMs, send);
    if (violation !== null) this.violations.push(violation);
  }

  #drawAppend(roll: number): PlannedAppend {
    const random = this.#random;
    const count = random() < 0.2 ? between(random, 2, 8) : 1;
    const sizeRoll = random();
    const bytes =
      sizeRoll < 0.0005
        ? MAX_ENTRY_BYTES
        : sizeRoll < 0.02
          ? between(random, 1_000, 65_536)
          : between(random, 1, 200);
    const canUseRequestIds = this.#cluster.plan.limits.maxSessions >= MIN_SESSIONS_FOR_REQUEST_IDS;
    if (roll < 0.25 && canUseRequestIds)
      return this.#newAppend(count, bytes, null, `order ${this.#appendCount + 1}`);
    const back = pick(random, [0, 0, 0, 1, 5]);
    if (roll < 0.32)
      return this.#newAppend(count, bytes, Math.max(0, this.#lastKnownIndex - back), null);
    return this.#newAppend(count, bytes, null, null);
  }

  #newAppend(
    count: number,
    bytes: number,
    ifLast: LogIndex | null,
    customRequestId: string | null,
  ): PlannedAppend {
    const entries: Uint8Array[] = [];
    for (let left = count; left > 0; left--) {
      const text = new TextEncoder().encode(`${++this.#entryCount} `);
      const entry = new Uint8Array(Math.max(text.length, count === 1 ? bytes : bytes / 8));
      entry.fill(46);
      entry.set(text);
      entries.push(entry);
    }
    const payloads = entries.map((entry) => payloadHash(entry));
    return {
      entries,
      payloads,
      ifLast,
      historyId: `request ${++this.#appendCount}`,
      customRequestId,
    };
  }

  /** Sends `append`. If the outcome is unknown, usually sends it again with the same request ID. */
  async #sendWithRetries(
    simClient: SimClient,
    writer: Writer,
    append: PlannedAppend,
    timeoutMs: number,
  ): Promise<void> {
    const sessionsBefore = this.#sessionCount;
    const retryTimeoutMs = this.#cluster.electionTimeoutMs * REQUEST_ID_RETRY_ELECTIONS;
    let customRequestId = append.customRequestId;
    for (let attempt = 0; attempt <= MAX_RETRIES; attempt++) {
      const isCustomIdRetry = attempt > 0 && append.customRequestId !== null;
      const waitMs = isCustomIdRetry ? Math.min(timeoutMs, retryTimeoutMs) : timeoutMs;
      const limits = { timeoutMs: waitMs };
      const result = await this.#send(simClient, writer, append, customRequestId, limits);
      if (result.outcome !== "unknown") return;
      customRequestId ??= result.requestId;
      const isRemembered =
        append.customRequestId === null ||
        this.#sessionCount - sessionsBefore < MAX_SESSIONS_BEFORE_RETRY;
      if (customRequestId === null || !isRemembered || this.#random() < 0.3) return;
      await simClient.sleep(this.#cluster.electionTimeoutMs * this.#random());
    }
  }

  /**
   * Makes one attempt to send `append`, and records it in the history. If `customRequestId` is
   * null, the client library generates the request ID.
   */
  async #send(
    { host }: SimClient,
    writer: Writer,
    append: PlannedAppend,
    customRequestId: string | null,
    limits: WriteLimits,
  ): Promise<SendResult> {
    const { entries, payloads, ifLast, historyId: requestId } = append;
    this.#ownSessionCount += 1;
    const request = { client: host, requestId, ifLast, payloads };
    let index: LogIndex | null = null;
    const error = await recordSend(this.#cluster, this.operations, request, async () => {
      const appended = await writer.send(entries, {
        ...limits,
        ...(ifLast !== null && { ifLast }),
        ...(customRequestId !== null && { requestId: customRequestId }),
      });
      ({ index } = appended);
      this.acknowledged += payloads.length;
      this.#lastKnownIndex = Math.max(this.#lastKnownIndex, appended.index + payloads.length - 1);
      return appended;
    });
    if (error === null) return { outcome: "ok", index, requestId: null };
    // An earlier call with the same request ID may have succeeded, so a retry must use that ID.
    if (customRequestId !== null && error.isRetryable && error.requestId !== customRequestId)
      this.violations.push(
        `a retryable error did not report the request ID of its call: ${error.message}`,
      );
    return { outcome: outcomeOf(error), index, requestId: error.requestId };
  }

  /**
   * Tries to provoke a stale read. Whenever two nodes both believe that they are the leader, reads
   * from the newer leader and then from the older one, which must not return a shorter log.
   */
  async #probeStaleLeaders(): Promise<void> {
    const simClient = this.#cluster.addClient();
    const client = await simClient.connect();
    const { electionTimeoutMs } = this.#cluster;
    while (this.#cluster.nowMs < this.#untilMs) {
      await simClient.sleep(electionTimeoutMs * LEADER_POLL_ELECTIONS);
      const [first, ...others] = this.#cluster.leaders().map(({ id }) => id);
      const last = others.at(-1);
      const timeoutMs = electionTimeoutMs * pick(this.#random, [0.3, 2, 8]);
      // Occasionally read from a sole leader too, so that every leader already knows this client.
      if (last !== undefined || this.#random() < IDLE_READ_PROBABILITY)
        await this.#read(simClient, client, {
          node: last ?? first ?? null,
          stale: false,
          timeoutMs,
        });
      if (last !== undefined && first !== undefined)
        await this.#read(simClient, client, { node: first, stale: false, timeoutMs });
    }
  }

  async #read(simClient: SimClient, client: RaftClient, plannedRead: PlannedRead): Promise<void> {
    const random = this.#random;
    const { host } = simClient;
    const { node, stale, follows = false, timeoutMs } = plannedRead;
    const back = pick(random, [0, 1, 10, 100]);
    const { firstIndex = 1 } = this.#cluster.plan.limits;
    const from = Math.max(firstIndex, this.#lastKnownIndex - back);
    // Remember the node's disk, because the first index can decrease only if the disk is replaced.
    const target = this.#cluster.machines.get(node ?? 0);
    const disk = target?.disk;
    const log = target?.node?.replica?.log;
    // A node that catches up lacks the copies of a cleaning at first, but gets them later.
    const { firstEntry: trimmedTo = 1 } = log?.state.summaryAt(log.commitIndex).trim ?? {};
    const isTrimmed = Math.min(log?.firstRetainedIndex ?? 1, trimmedTo) > from;
    const callNs = this.#nowNs();
    const abortController = new AbortController();
    if (follows)
      void simClient.sleep(this.#cluster.electionTimeoutMs * 8).then(() => abortController.abort());
    const { signal } = abortController;
    const options = { all: true, stale, timeoutMs, from, signal, ...(node !== null && { node }) };
    const digest = new ReadDigest();
    let last: LogEntry | null = null;
    let count = 0;
    try {
      for await (const entry of follows ? client.follow(options) : client.log(options)) {
        // A cleaning leaves out internal entries. If the read left out any other, the digest
        // differs.
        for (; from + count < entry.index; count += 1) digest.add(from + count, null);
        digest.add(entry.index, entry.kind === "entry" ? payloadHash(entry.bytes) : null);
        last = entry;
        count += 1;
      }
    } catch (error) {
      if (!(error instanceof RaftError)) throw error;
      if (error.code === "CORRUPT_RESPONSE") this.violations.push(error.message);
      return;
    }
    if (isTrimmed && count > 0 && target?.disk === disk)
      this.violations.push(
        `${host} read entry ${from} at node ${node}, although that node had trimmed it`,
      );
    const logs = [...this.#cluster.machines.values()].map((each) => each.node?.replica?.log);
    const read: ReadOperation = {
      kind: "read",
      client: host,
      node,
      callNs,
      returnNs: this.#nowNs(),
      outcome: "ok",
      from,
      index: last?.index ?? from - 1,
      count,
      term: last?.term ?? null,
      digest: digest.toString(),
      firstReadableIndex: Math.max(...logs.map((each) => each?.firstReadableIndex ?? 1)),
    };
    (stale ? this.staleReads : this.operations).push(read);
    this.#lastKnownIndex = Math.max(this.#lastKnownIndex, last?.index ?? 0);
  }

  get #sessionCount(): number {
    return this.#ownSessionCount + this.#otherSessionCount();
  }

  #nowNs(): number {
    return Math.round(this.#cluster.nowMs * 1_000_000);
  }
}

/**
 * Runs the append `call` and records it in `operations`. The outcome is recorded as unknown until
 * the call returns.
 *
 * @returns The error of the call, or null if the append succeeded.
 */
export async function recordSend(
  cluster: FaultyCluster,
  operations: Operation[],
  request: Pick<SendOperation, "client" | "requestId" | "ifLast" | "payloads">,
  call: () => Promise<Pick<AppendResult, "index" | "term">>,
): Promise<RaftError | null> {
  const nowNs = (): number => Math.round(cluster.nowMs * 1_000_000);
  const unknown = { node: null, callNs: nowNs(), index: null, term: null };
  const operation = {
    kind: "send",
    ...request,
    ...unknown,
    count: request.payloads.length,
  } as const;
  const at = operations.length;
  operations.push({ ...operation, returnNs: null, outcome: "unknown" });
  try {
    const { index, term } = await call();
    operations[at] = { ...operation, index, term, returnNs: nowNs(), outcome: "ok" };
    return null;
  } catch (error) {
    if (!(error instanceof RaftError)) throw error;
    const lastUser = error.code === "LAST_INDEX_MISMATCH" ? error.details.lastIndex : null;
    const result = { outcome: outcomeOf(error), lastUser };
    operations[at] = { ...operation, ...result, returnNs: nowNs() };
    return error;
  }
}

/** The codes with which an append is rejected permanently and has certainly not been applied. */
const REJECTED_APPEND_CODES: ReadonlySet<RaftErrorCode> = new Set([
  "CLOSED",
  "ABORTED",
  "INVALID_ARGUMENT",
  "LAST_INDEX_MISMATCH",
  "LEASE_LOST",
  "REQUEST_ID_REUSED",
  "PERMISSION_DENIED",
  "REJECTED",
]);

/**
 * Returns the outcome of a call that failed with `error`. An expired session counts as unknown,
 * because the request may have been applied before the session expired.
 */
function outcomeOf(error: RaftError): Outcome {
  return error.isRetryable || REJECTED_APPEND_CODES.has(error.code) ? "refused" : "unknown";
}
