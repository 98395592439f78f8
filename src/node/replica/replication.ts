/** Bytes for the core: turns its send orders into append frames, and append frames into steps.
 *
 *  The core never sees payloads. Here its outlines meet the records: a leader reads what it was
 *  ordered to send, a follower verifies the chain, asks the core what to keep, and keeps that. */

import { buggify } from "../../base/buggify.ts";
import type { Address } from "../../base/hosts.ts";
import type { LogIndex, MonotonicMs, NodeIdentity, Term } from "../../base/types.ts";
import { readControlCommand } from "../../protocol/control-command.ts";
import type { Frame } from "../../protocol/frames.ts";
import { termOf, verifyRecords, type RecordHeader } from "../../protocol/record.ts";
import type { Core } from "../../raft/core.ts";
import type { AppendEntries, RecordMetadata } from "../../raft/messages.ts";
import type { SendAction } from "../../raft/ready.ts";
import type { LogStore } from "../../storage/log/store.ts";
import type { Endpoint } from "../../transport/endpoint.ts";
import type { Connection } from "../../transport/types.ts";
import { DEFAULT_LIMITS } from "../types.ts";
import { CATCH_UP_APPEND_BYTES, isCatchUp } from "./catch-up.ts";
import { assertStoredTermMatches, assertTermMatches } from "./term-check.ts";

/** Room in a datagram for header, tag, timestamps and the append's own fields. */
const APPEND_OVERHEAD_BYTES = 160;

type RaftFrame = Extract<Frame, { type: "raft" }>;

const MAX_EARLY_APPENDS = 4_096;

/** One that came before those it follows, and the last entry that it brings. */
interface EarlyAppend {
  readonly from: NodeIdentity;
  readonly frame: RaftFrame;
  readonly message: AppendEntries;
  readonly lastIndex: LogIndex;
}

/** The dependencies of `Replication`. */
export interface ReplicationDependencies {
  readonly core: Core;
  readonly log: LogStore;
  readonly endpoint: Pick<Endpoint, "send">;
  /** Returns the size limit for a datagram to the given address, in bytes. */
  readonly maxDatagramBytes: (address: Address) => number;
}

export class Replication {
  readonly #deps: ReplicationDependencies;
  /** Appends that wait for those before them, by prevIndex. The core has refused them, so the
   *  leader knows what is missing, and that these arrived. Taking one again later is what a network
   *  does that delivers twice: it needs no other proof. */
  readonly #early = new Map<LogIndex, EarlyAppend>();
  #earlyTerm: Term = 0;
  #earlyBytes = 0;

  constructor(deps: ReplicationDependencies) {
    this.#deps = deps;
  }

  /** Reads the records of one order and queues them as one frame. Reports to the core what went
   *  out: nothing (an empty probe) when there is nothing to send or no connection to send it on.
   *  Returns the bytes of the records. */
  sendAppendEntries(
    action: SendAction,
    connection: Connection | undefined,
    nowMs: MonotonicMs,
  ): number {
    const { core, log, endpoint, maxDatagramBytes } = this.#deps;
    if (core.role !== "leader" || core.term !== action.term) return 0;
    const isBackground = isCatchUp(action);
    const datagramBytes =
      connection === undefined ? 0 : maxDatagramBytes(connection.remote.address);
    const appendBytes = Math.max(
      datagramBytes - APPEND_OVERHEAD_BYTES,
      isBackground ? CATCH_UP_APPEND_BYTES : 0,
    );
    const limitBytes = Math.min(action.maxBytes, appendBytes);
    const maxBytes = buggify("small append") ? 1 : limitBytes;
    const read = action.fromIndex <= log.lastIndex ? log.read(action.fromIndex, maxBytes) : null;
    const prevLogIndex = read === null ? action.fromIndex - 1 : read.firstIndex - 1;
    const lastIndex = read === null ? prevLogIndex : read.lastIndex;
    const prevLogTerm = core.termAt(prevLogIndex);
    const prevChecksum = read === null ? log.checksumAt(prevLogIndex)?.checksum : read.prevChecksum;
    const bytes = read === null ? 0 : read.bytes.length;
    if (read !== null) assertTermMatches(core, read.firstIndex, termOf(read.bytes));
    // Inside a run both ends are of one term, and so is what lies between.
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
      endpoint.send(connection, frame, isBackground);
    }
    core.reportSent(action.to, action.term, prevLogIndex, lastIndex, bytes, nowMs);
    return bytes;
  }

  /** A follower takes an append, and then those that waited for it. Gives why nothing was changed
   *  here: the sender's records do not chain among themselves, so there is damage. */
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

  /** Verify, step, truncate, append. `lastIndex`: of what came. */
  #verifyAndAppend(
    from: NodeIdentity,
    frame: RaftFrame,
    message: AppendEntries,
    nowMs: MonotonicMs,
  ): string | { readonly appended: boolean; readonly lastIndex: LogIndex } {
    const { core, log } = this.#deps;
    const { bytes = EMPTY, prevChecksum = 0 } = frame;
    const { prevLogIndex } = message;
    let headers: readonly RecordHeader[] = [];
    if (bytes.length > 0) {
      const verified = verifyRecords(bytes, prevChecksum, prevLogIndex + 1);
      if ("reason" in verified) return verified.reason;
      headers = verified.headers;
    }
    const metadata = metadataOf(headers, bytes);
    if (typeof metadata === "string") return metadata;
    const lastIndex = headers.at(-1)?.lastIndex ?? 0;
    // To look for an old record takes several turns. Until then the append counts as lost, and is
    // sent again.
    const isPrevUnavailable =
      prevLogIndex < log.lastIndex && log.checksumAt(prevLogIndex) === undefined;
    if (isPrevUnavailable && log.isReadPending(prevLogIndex)) return { appended: false, lastIndex };
    const divergedAt = findDivergence(core, log, message, prevChecksum, headers);
    const action = core.step(from, { ...message, records: metadata }, nowMs, divergedAt);
    if (action === null) return { appended: false, lastIndex };
    const { truncateFrom, appendFrom } = action;
    if (truncateFrom !== null) {
      const previous = headers.find((header) => header.lastIndex + 1 === truncateFrom);
      log.truncate(truncateFrom, previous?.checksum ?? prevChecksum);
    }
    if (appendFrom !== null) {
      // A view: the log copies.
      const first = headers.findIndex((header) => header.firstIndex >= appendFrom);
      log.append(
        bytes.subarray(offsetOf(headers, appendFrom)),
        first > 0 ? headers.slice(first) : headers,
      );
    }
    return { appended: appendFrom !== null, lastIndex };
  }

  /** Keeps it, unless too much is kept already: a leader sends no more than this in advance. */
  #bufferEarly({ frame, message, ...early }: EarlyAppend): void {
    if (message.term !== this.#earlyTerm) this.#clearEarly(message.term);
    const { bytes = EMPTY } = frame;
    const isOverCountLimit = this.#early.size >= MAX_EARLY_APPENDS;
    const isOverByteLimit = this.#earlyBytes + bytes.length > DEFAULT_LIMITS.maxInflightBytes;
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

  /** One that joins the log as it is now, or null. */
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
    return early;
  }

  #clearEarly(term: Term): void {
    this.#early.clear();
    this.#earlyBytes = 0;
    this.#earlyTerm = term;
  }
}

const EMPTY = new Uint8Array(0);

/** What the core sees of the records: their heads, and the members that they bring. */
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

function offsetOf(headers: readonly RecordHeader[], firstIndex: LogIndex): number {
  let offset = 0;
  for (const header of headers) {
    if (header.firstIndex >= firstIndex) return offset;
    offset += header.bytes;
  }
  return offset;
}

/** The highest index at which the message and this log agree on (index, term) but not on the chain:
 *  divergence. Looking at the highest suffices: a chain that agrees there agrees on everything
 *  before. Where the terms differ the core will truncate, or ask for less: only if its own record
 *  says so too. */
function findDivergence(
  core: Core,
  log: LogStore,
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
