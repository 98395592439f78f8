/**
 * Moves records between the log and AppendEntries messages (§5.3).
 *
 * The Raft core sees only the metadata of records, never their payloads. On the leader, this file
 * reads and sends the records that the core selects. On a follower, it verifies the checksums of
 * the received records, lets the core decide, and then truncates and appends as the core instructs.
 */

import { assert } from "../../base/assert.ts";
import { buggify } from "../../base/buggify.ts";
import type { Address } from "../../base/hosts.ts";
import type { LogIndex, MonotonicMs, NodeIdentity, Term } from "../../base/types.ts";
import { readControlCommand } from "../../formats/control-command.ts";
import { supportsFormat, unknownFormatReason } from "../../formats/format.ts";
import type { Frame } from "../../formats/frames.ts";
import { termOf, verifyRecords, type RecordHeader } from "../../formats/record.ts";
import type { Core } from "../../raft/core.ts";
import type { AppendEntries, RecordMetadata } from "../../raft/messages.ts";
import type { SendAction } from "../../raft/ready.ts";
import { CATCH_UP_INFLIGHT_FACTOR } from "../../raft/replication.ts";
import type { DiskLog } from "../../storage/log/disk-log.ts";
import type { Endpoint } from "../../network/transport/endpoint.ts";
import type { Connection } from "../../network/transport/types.ts";
import { FULL_DISK_ALLOWANCE_BYTES } from "../disk-space/disk-quorum.ts";
import type { Recorder } from "../recorder/recorder.ts";
import { DEFAULT_LIMITS } from "../types.ts";
import { isCatchUp } from "./catch-up.ts";
import { QueuedAppends } from "./queued-appends.ts";
import { assertStoredTermMatches, assertTermMatches } from "./term-check.ts";

/** The space in a datagram for its header, authentication tag, timestamps and message fields. */
const APPEND_OVERHEAD_BYTES = 160;
/**
 * The size up to which an AppendEntries message is filled even if datagrams are smaller, because
 * much of the cost is per message, not per record. The transport splits the message.
 */
export const TARGET_APPEND_BYTES = 32_768;

type RaftFrame = Extract<Frame, { type: "raft" }>;

/** The maximum number of out-of-order AppendEntries messages that a follower buffers. */
const MAX_EARLY_APPENDS = 4_096;

/** An AppendEntries message that arrived before the messages that precede it in the log. */
interface EarlyAppend {
  readonly from: NodeIdentity;
  readonly frame: RaftFrame;
  readonly message: AppendEntries;
  /** The index of the last entry in the message. */
  readonly lastIndex: LogIndex;
}

/** The dependencies of `Replication`. */
export interface ReplicationDependencies {
  readonly core: Core;
  readonly log: DiskLog;
  readonly endpoint: Pick<Endpoint, "sendTracked">;
  readonly recorder: Pick<Recorder, "recordSend" | "recordReceive">;
  /** Returns the size limit for a datagram to the given address, in bytes. */
  readonly maxDatagramBytes: (address: Address) => number;
}

/** Sends AppendEntries messages on the leader, and applies them to the log on a follower. */
export class Replication {
  readonly #deps: ReplicationDependencies;
  /**
   * The AppendEntries messages that arrived out of order, by `prevLogIndex`. The Raft core has
   * rejected them, so the leader knows which entries are missing. Processing a message again later
   * is safe, because the network could also deliver it twice.
   */
  readonly #early = new Map<LogIndex, EarlyAppend>();
  /** On the leader, the large messages that are still on their way to each follower. */
  readonly #queued = new WeakMap<Connection, QueuedAppends>();
  #earlyTerm: Term = 0;
  #earlyBytes = 0;

  constructor(deps: ReplicationDependencies) {
    this.#deps = deps;
  }

  /**
   * Reads the records that the Raft core has selected for a follower, and queues them as one
   * AppendEntries message. The message is empty if no records can be read.
   *
   * Reports the send to the core even if there is no connection, so that the core retries later.
   * The same applies if the transport is still delivering those records.
   *
   * @returns The size of the records in bytes.
   */
  sendAppendEntries(
    action: SendAction,
    connection: Connection | undefined,
    nowMs: MonotonicMs,
  ): number {
    const { core, log, endpoint, recorder, maxDatagramBytes } = this.#deps;
    if (core.role !== "leader" || core.term !== action.term) return 0;
    const queued =
      connection && this.#queued.get(connection)?.find(action.term, action.fromIndex, nowMs);
    if (queued) {
      core.reportSent(
        action.to,
        action.term,
        queued.prevLogIndex,
        queued.lastIndex,
        queued.bytes,
        nowMs,
      );
      return 0;
    }
    const isBackground = isCatchUp(action);
    const datagramBytes =
      connection === undefined ? 0 : maxDatagramBytes(connection.remote.address);
    // The transport limits the number of messages in flight, so a lagging follower needs larger
    // ones in order to gain.
    const targetBytes = (isBackground ? CATCH_UP_INFLIGHT_FACTOR : 1) * TARGET_APPEND_BYTES;
    const appendBytes = Math.max(datagramBytes - APPEND_OVERHEAD_BYTES, targetBytes);
    const limitBytes = Math.min(action.maxBytes, appendBytes);
    // Send single records to a follower that is too old for the log. It then rejects the format
    // entry, which names the release that it needs, and not a later record of an unknown kind.
    const isTooOld =
      connection?.remote.kind === "node" &&
      !supportsFormat(connection.remote.hello.version, log.state.summary.format);
    const maxBytes = buggify("small append") || isTooOld ? 1 : limitBytes;
    const read = action.fromIndex <= log.lastIndex ? log.read(action.fromIndex, maxBytes) : null;
    const prevLogIndex = read === null ? action.fromIndex - 1 : read.firstIndex - 1;
    const lastIndex = read === null ? prevLogIndex : read.lastIndex;
    const prevLogTerm = core.termAt(prevLogIndex);
    const prevChecksum = read === null ? log.checksumAt(prevLogIndex)?.checksum : read.prevChecksum;
    const bytes = read === null ? 0 : read.bytes.length;
    if (read !== null) assertTermMatches(core, read.firstIndex, termOf(read.bytes));
    // Also check the term of the previous entry against its stored record. Skip this if it has the
    // same term as the first record to send, which has just been checked.
    if (read === null || prevLogTerm !== core.termAt(read.firstIndex))
      assertStoredTermMatches(core, log, prevLogIndex);
    if (connection !== undefined && prevLogTerm !== undefined && prevChecksum !== undefined) {
      const { term, round, commitIndex } = action;
      const indexes = { prevLogIndex, prevLogTerm, leaderCommit: commitIndex };
      const message: AppendEntries = { type: "append", term, round, ...indexes, records: [] };
      const frame: Frame =
        read === null
          ? { type: "raft", message, prevChecksum }
          : { type: "raft", message, prevChecksum, bytes: read.bytes };
      const isSending = endpoint.sendTracked(connection, frame, isBackground);
      if (isSending !== null) {
        const appends = this.#queued.get(connection) ?? new QueuedAppends();
        this.#queued.set(connection, appends);
        appends.add({ term, prevLogIndex, lastIndex, bytes, isSending }, nowMs);
      }
      recorder.recordSend(action.to, message, lastIndex);
    }
    core.reportSent(action.to, action.term, prevLogIndex, lastIndex, bytes, nowMs);
    return bytes;
  }

  /**
   * Handles an AppendEntries message on a follower, and then any buffered messages that follow it.
   *
   * @returns Null, or the reason why the message's records are corrupt. The log is unchanged in
   *   that case.
   */
  handleAppendEntries(
    from: NodeIdentity,
    frame: RaftFrame,
    message: AppendEntries,
    nowMs: MonotonicMs,
  ): string | null {
    const { core } = this.#deps;
    const result = this.#verifyAndAppend(from, frame, message, nowMs);
    if (typeof result === "string") return result;
    if (message.prevLogIndex > core.lastIndex && message.term === core.term)
      this.#bufferEarly({ from, frame, message, lastIndex: result.lastIndex });
    for (
      let next = result.appended ? this.#takeNextEarly() : null;
      next !== null;
      next = this.#takeNextEarly()
    )
      this.#verifyAndAppend(next.from, next.frame, next.message, nowMs);
    return null;
  }

  /**
   * Verifies the records of an AppendEntries message and passes the message to the Raft core. Then
   * truncates and appends to the log as the core instructs.
   *
   * @returns The reason why the records are corrupt, or else whether any were appended and the last
   *   index in the message.
   */
  #verifyAndAppend(
    from: NodeIdentity,
    frame: RaftFrame,
    message: AppendEntries,
    nowMs: MonotonicMs,
  ): string | { readonly appended: boolean; readonly lastIndex: LogIndex } {
    const { core, log, recorder } = this.#deps;
    const { bytes = EMPTY, prevChecksum = 0 } = frame;
    const { prevLogIndex } = message;
    let headers: readonly RecordHeader[] = [];
    if (bytes.length > 0) {
      const verified = verifyRecords(bytes, prevChecksum, prevLogIndex + 1);
      if ("reason" in verified)
        return verified.isTooNew ? unknownFormatReason(verified.reason) : verified.reason;
      headers = verified.headers;
    }
    const lastIndex = headers.at(-1)?.lastIndex ?? prevLogIndex;
    // At its memory limit, the follower handles the message as if it had no records. The reply
    // still tells a new leader where the logs match, and the leader retransmits the records.
    if (lastIndex > log.lastIndex && log.unflushedBytes >= FULL_DISK_ALLOWANCE_BYTES) headers = [];
    const metadata = metadataOf(headers, bytes);
    if (typeof metadata === "string") return metadata;
    // Locating an old record on disk takes several loop iterations. Drop the message until the
    // record at `prevLogIndex` is found, because the leader will retransmit it.
    const isPrevUnavailable =
      prevLogIndex < log.lastIndex && log.checksumAt(prevLogIndex) === undefined;
    if (isPrevUnavailable && log.isReadPending(prevLogIndex)) return { appended: false, lastIndex };
    const divergedAt = findDivergence(core, log, message, prevChecksum, headers);
    const action = core.step(from, { ...message, records: metadata }, nowMs, divergedAt);
    const truncateFrom = action?.truncateFrom ?? null;
    const appendFrom = action?.appendFrom ?? null;
    if (truncateFrom !== null) {
      const previous = headers.find((header) => header.lastIndex + 1 === truncateFrom);
      log.truncate(truncateFrom, previous?.checksum ?? prevChecksum);
    }
    if (appendFrom !== null) {
      // Pass the new records as a view into the frame, because `log.append` makes its own copy.
      const first = headers.findIndex((header) => header.firstIndex >= appendFrom);
      log.append(
        bytes.subarray(offsetOf(headers, appendFrom)),
        first > 0 ? headers.slice(first) : headers,
      );
    }
    recorder.recordReceive(from.id, message, lastIndex, appendFrom);
    return { appended: appendFrom !== null, lastIndex };
  }

  /**
   * Buffers an AppendEntries message that arrived out of order, unless the buffer is full. The
   * buffer holds as many bytes as a leader may have in flight.
   */
  #bufferEarly({ frame, message, ...early }: EarlyAppend): void {
    if (message.term !== this.#earlyTerm) this.#clearEarly(message.term);
    const { bytes = EMPTY } = frame;
    const isOverCountLimit = this.#early.size >= MAX_EARLY_APPENDS;
    const isOverByteLimit =
      this.#earlyBytes + bytes.length > CATCH_UP_INFLIGHT_FACTOR * DEFAULT_LIMITS.maxInflightBytes;
    if (
      this.#early.has(message.prevLogIndex) ||
      isOverCountLimit ||
      isOverByteLimit ||
      bytes.length === 0
    )
      return;
    const copy = { ...frame, bytes: new Uint8Array(bytes) };
    this.#early.set(message.prevLogIndex, { ...early, message, frame: copy });
    this.#earlyBytes += bytes.length;
  }

  /**
   * Removes and returns a buffered AppendEntries message that continues the log, or null if there
   * is none. Discards the buffered messages that have become obsolete.
   */
  #takeNextEarly(): EarlyAppend | null {
    const { term, lastIndex } = this.#deps.core;
    if (this.#early.size === 0) return null;
    if (term !== this.#earlyTerm) {
      this.#clearEarly(term);
      return null;
    }
    const exact = this.#early.get(lastIndex);
    if (exact !== undefined) return this.#removeEarly(exact);
    for (const early of this.#early.values()) {
      if (early.message.prevLogIndex > lastIndex) continue;
      this.#removeEarly(early);
      if (early.lastIndex > lastIndex) return early;
    }
    return null;
  }

  #removeEarly(early: EarlyAppend): EarlyAppend {
    this.#early.delete(early.message.prevLogIndex);
    this.#earlyBytes -= early.frame.bytes?.length ?? 0;
    assert(
      this.#early.size > 0 || this.#earlyBytes === 0,
      "an empty buffer of early messages still counts bytes",
    );
    return early;
  }

  #clearEarly(term: Term): void {
    this.#early.clear();
    this.#earlyBytes = 0;
    this.#earlyTerm = term;
  }
}

const EMPTY = new Uint8Array(0);

/**
 * Returns the metadata that the Raft core needs about each record: its header and, for a
 * configuration, its members. Returns an error text if an internal entry is malformed.
 */
function metadataOf(
  headers: readonly RecordHeader[],
  bytes: Uint8Array,
): RecordMetadata[] | string {
  const records: RecordMetadata[] = [];
  let offset = 0;
  for (const header of headers) {
    const command = readControlCommand(header.kind, bytes, offset);
    if (typeof command === "string") return command;
    const { members } = command;
    records.push(members === undefined ? header : { ...header, members });
    offset += header.bytes;
  }
  return records;
}

/** Returns the byte offset of the first record that starts at or after `firstIndex`. */
function offsetOf(headers: readonly RecordHeader[], firstIndex: LogIndex): number {
  let offset = 0;
  for (const header of headers) {
    if (header.firstIndex >= firstIndex) return offset;
    offset += header.bytes;
  }
  return offset;
}

/**
 * Detects whether the leader's log and the local log have different checksums for the same index
 * and term. Compares only the highest index at which the terms match, because the checksums are
 * chained.
 *
 * Where the terms differ, the Raft core will truncate the log or reject the message. This function
 * first asserts that the stored record has the term that the core assumes.
 *
 * @returns The index at which the checksums differ, or null if there is no divergence.
 */
function findDivergence(
  core: Core,
  log: DiskLog,
  message: AppendEntries,
  prevChecksum: number,
  headers: readonly RecordHeader[],
): LogIndex | null {
  let index = message.prevLogIndex;
  let checksum = prevChecksum;
  if (index > core.lastIndex) return null;
  if (core.termAt(index) !== message.prevLogTerm) {
    assertStoredTermMatches(core, log, index);
    return null;
  }
  for (const header of headers) {
    if (header.firstIndex > core.lastIndex) break;
    if (core.termAt(header.firstIndex) !== header.term) {
      assertStoredTermMatches(core, log, header.firstIndex);
      break;
    }
    if (header.lastIndex > core.lastIndex || core.termAt(header.lastIndex) !== header.term) break;
    index = header.lastIndex;
    checksum = header.checksum;
  }
  const localChecksum =
    index === log.lastIndex ? log.lastChecksum : log.checksumAt(index)?.checksum;
  return localChecksum !== undefined && localChecksum !== checksum ? index : null;
}
