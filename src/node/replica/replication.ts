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
import { CATCH_UP_APPEND_BYTES, isOld } from "./catch-up.ts";
import { assertTermHeld, assertTermIs } from "./term-check.ts";

/** Room in a datagram for header, tag, timestamps and the append's own fields. */
const APPEND_OVERHEAD_BYTES = 160;

type RaftFrame = Extract<Frame, { type: "raft" }>;

const EARLY_MAX = 4_096;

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
  fulfilSendOrder(
    order: SendAction,
    connection: Connection | undefined,
    nowMs: MonotonicMs,
  ): number {
    const { core, log, endpoint, maxDatagramBytes } = this.#deps;
    if (core.role !== "leader" || core.term !== order.term) return 0;
    const isBackground = isOld(order);
    const datagramBytes =
      connection === undefined ? 0 : maxDatagramBytes(connection.remote.address);
    const appendBytes = Math.max(
      datagramBytes - APPEND_OVERHEAD_BYTES,
      isBackground ? CATCH_UP_APPEND_BYTES : 0,
    );
    const most = Math.min(order.maxBytes, appendBytes);
    const bytesMax = buggify("small append") ? 1 : most;
    const read = order.fromIndex <= log.lastIndex ? log.read(order.fromIndex, bytesMax) : null;
    const prevIndex = read === null ? order.fromIndex - 1 : read.firstIndex - 1;
    const lastIndex = read === null ? prevIndex : read.lastIndex;
    const prevTerm = core.termAt(prevIndex);
    const prevChecksum = read === null ? log.checksumAt(prevIndex)?.checksum : read.prevChecksum;
    const bytes = read === null ? 0 : read.bytes.length;
    if (read !== null) assertTermIs(core, read.firstIndex, termOf(read.bytes));
    // Inside a run both ends are of one term, and so is what lies between.
    if (read === null || prevTerm !== core.termAt(read.firstIndex))
      assertTermHeld(core, log, prevIndex);
    if (connection !== undefined && prevTerm !== undefined && prevChecksum !== undefined) {
      const { term, round, commitIndex } = order;
      const place = { prevLogIndex: prevIndex, prevLogTerm: prevTerm, leaderCommit: commitIndex };
      const message: AppendEntries = { type: "append", term, round, ...place, records: [] };
      const frame: Frame =
        read === null
          ? { type: "raft", message, prevChecksum }
          : { type: "raft", message, prevChecksum, bytes: read.bytes };
      endpoint.send(connection, frame, isBackground);
    }
    core.reportSent(order.to, order.term, prevIndex, lastIndex, bytes, nowMs);
    return bytes;
  }

  /** A follower takes an append, and then those that waited for it. Gives why nothing was changed
   *  here: the sender's records do not chain among themselves, so there is damage. */
  takeAppend(
    from: NodeIdentity,
    frame: RaftFrame,
    message: AppendEntries,
    nowMs: MonotonicMs,
  ): string | null {
    const { core } = this.#deps;
    const taken = this.#take(from, frame, message, nowMs);
    if (typeof taken === "string") return taken;
    if (message.prevLogIndex > core.lastIndex && message.term === core.term)
      this.#hold({ from, frame, message, lastIndex: taken.lastIndex });
    for (let next = taken.appended ? this.#next() : null; next !== null; next = this.#next())
      this.#take(next.from, next.frame, next.message, nowMs);
    return null;
  }

  /** Verify, step, truncate, append. `lastIndex`: of what came. */
  #take(
    from: NodeIdentity,
    frame: RaftFrame,
    message: AppendEntries,
    nowMs: MonotonicMs,
  ): string | { readonly appended: boolean; readonly lastIndex: LogIndex } {
    const { core, log } = this.#deps;
    const { bytes = EMPTY, prevChecksum = 0 } = frame;
    const { prevLogIndex: prevIndex } = message;
    let heads: readonly RecordHeader[] = [];
    if (bytes.length > 0) {
      const verified = verifyRecords(bytes, prevChecksum, prevIndex + 1);
      if ("reason" in verified) return verified.reason;
      heads = verified.headers;
    }
    const outlined = outlineOf(heads, bytes);
    if (typeof outlined === "string") return outlined;
    const lastIndex = heads.at(-1)?.lastIndex ?? 0;
    // To look for an old record takes several turns. Until then the append counts as lost, and is
    // sent again.
    const isOlder = prevIndex < log.lastIndex && log.checksumAt(prevIndex) === undefined;
    if (isOlder && log.isReadPending(prevIndex)) return { appended: false, lastIndex };
    const differsAt = chainDiffersAt(core, log, message, prevChecksum, heads);
    const order = core.step(from, { ...message, records: outlined }, nowMs, differsAt);
    if (order === null) return { appended: false, lastIndex };
    const { truncateFrom, appendFrom } = order;
    if (truncateFrom !== null) {
      const before = heads.find((head) => head.lastIndex + 1 === truncateFrom);
      log.truncate(truncateFrom, before?.checksum ?? prevChecksum);
    }
    if (appendFrom !== null) {
      // A view: the log copies.
      const first = heads.findIndex((head) => head.firstIndex >= appendFrom);
      log.append(
        bytes.subarray(offsetOf(heads, appendFrom)),
        first > 0 ? heads.slice(first) : heads,
      );
    }
    return { appended: appendFrom !== null, lastIndex };
  }

  /** Keeps it, unless too much is kept already: a leader sends no more than this in advance. */
  #hold({ frame, message, ...early }: EarlyAppend): void {
    if (message.term !== this.#earlyTerm) this.#forgetEarly(message.term);
    const { bytes = EMPTY } = frame;
    const isMany = this.#early.size >= EARLY_MAX;
    const isMuch = this.#earlyBytes + bytes.length > DEFAULT_LIMITS.maxInflightBytes;
    if (this.#early.has(message.prevLogIndex) || isMany || isMuch || bytes.length === 0) return;
    const own = { ...frame, bytes: new Uint8Array(bytes) };
    this.#early.set(message.prevLogIndex, { ...early, message, frame: own });
    this.#earlyBytes += bytes.length;
  }

  /** One that joins the log as it is now, or null. */
  #next(): EarlyAppend | null {
    const { term, lastIndex } = this.#deps.core;
    if (this.#early.size === 0) return null;
    if (term !== this.#earlyTerm) {
      this.#forgetEarly(term);
      return null;
    }
    const exact = this.#early.get(lastIndex);
    if (exact !== undefined) return this.#remove(exact);
    for (const early of this.#early.values()) {
      if (early.message.prevLogIndex > lastIndex) continue;
      this.#remove(early);
      if (early.lastIndex > lastIndex) return early;
    }
    return null;
  }

  #remove(early: EarlyAppend): EarlyAppend {
    this.#early.delete(early.message.prevLogIndex);
    this.#earlyBytes -= early.frame.bytes?.length ?? 0;
    return early;
  }

  #forgetEarly(term: Term): void {
    this.#early.clear();
    this.#earlyBytes = 0;
    this.#earlyTerm = term;
  }
}

const EMPTY = new Uint8Array(0);

/** What the core sees of the records: their heads, and the members that they bring. */
function outlineOf(heads: readonly RecordHeader[], bytes: Uint8Array): RecordMetadata[] | string {
  const outlines: RecordMetadata[] = [];
  let offset = 0;
  for (const head of heads) {
    const decision = readControlCommand(head.kind, bytes, offset);
    if (typeof decision === "string") return decision;
    const { members } = decision;
    outlines.push(members === undefined ? head : { ...head, members });
    offset += head.bytes;
  }
  return outlines;
}

function offsetOf(heads: readonly RecordHeader[], firstIndex: LogIndex): number {
  let offset = 0;
  for (const head of heads) {
    if (head.firstIndex >= firstIndex) return offset;
    offset += head.bytes;
  }
  return offset;
}

/** The highest index at which the message and this log agree on (index, term) but not on the chain:
 *  divergence. Looking at the highest suffices: a chain that agrees there agrees on everything
 *  before. Where the terms differ the core will truncate, or ask for less: only if its own record
 *  says so too. */
function chainDiffersAt(
  core: Core,
  log: LogStore,
  message: AppendEntries,
  prevChecksum: number,
  heads: readonly RecordHeader[],
): LogIndex | null {
  let index = message.prevLogIndex;
  let chain = prevChecksum;
  if (index > core.lastIndex) return null;
  if (core.termAt(index) !== message.prevLogTerm) {
    assertTermHeld(core, log, index);
    return null;
  }
  for (const head of heads) {
    if (head.firstIndex > core.lastIndex) break;
    if (core.termAt(head.firstIndex) !== head.term) {
      assertTermHeld(core, log, head.firstIndex);
      break;
    }
    if (head.lastIndex > core.lastIndex || core.termAt(head.lastIndex) !== head.term) break;
    index = head.lastIndex;
    chain = head.checksum;
  }
  const here = index === log.lastIndex ? log.lastChecksum : log.checksumAt(index)?.checksum;
  return here !== undefined && here !== chain ? index : null;
}
