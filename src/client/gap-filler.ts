/**
 * Retains the entries of appends with an unknown outcome, because later appends may depend on them.
 *
 * A leader appends the requests of a session in the order of their sequence numbers. If the request
 * of a failed `send` call was lost, it leaves a gap that blocks every later request of that
 * session, and every retry of one. When the leader reports such a gap, the client fills it by
 * sending the missing entries again under their original sequence numbers, so they are still
 * appended at most once.
 */

import type { MonotonicMs } from "../base/types.ts";
import { encodePayloads } from "../formats/record.ts";
import type { AppendRequest } from "../formats/requests.ts";
import type { SessionPosition } from "./request-id.ts";
import type { RpcClient } from "./rpc.ts";
import { batchLength, type Submission } from "./send-queue.ts";

/**
 * The largest number of retained entries. Beyond this limit the oldest entries are dropped, and
 * only a retry by the user can fill their gap.
 */
const MAX_RETAINED_ENTRIES = 100_000;
/** The largest total size of the retained entries. */
const MAX_RETAINED_BYTES = 16 << 20;

type RetainedSubmission = Pick<Submission, "kind" | "payloads" | "bytes">;

/** Fills gaps in a client's sessions from the entries of `send` calls whose outcome is unknown. */
export class GapFiller {
  readonly #rpc: RpcClient;
  /** The retained submissions by client ID and first sequence number, oldest first. */
  readonly #retained = new Map<string, RetainedSubmission>();
  /** The controllers of the requests in flight that fill a gap, by client ID. */
  readonly #filling = new Map<string, AbortController>();
  #entries = 0;
  #bytes = 0;

  constructor(rpc: RpcClient) {
    this.#rpc = rpc;
  }

  /** Retains the entries of a submission. The caller must not modify the entries afterward. */
  add(
    { clientId, firstSequence }: SessionPosition,
    { kind, payloads, bytes }: RetainedSubmission,
  ): void {
    this.#retained.set(keyOf(clientId, firstSequence), { kind, payloads, bytes });
    this.#entries += payloads.length;
    this.#bytes += bytes;
    for (const [key, oldest] of this.#retained) {
      if (this.#entries <= MAX_RETAINED_ENTRIES && this.#bytes <= MAX_RETAINED_BYTES) break;
      this.#retained.delete(key);
      this.#entries -= oldest.payloads.length;
      this.#bytes -= oldest.bytes;
    }
  }

  /**
   * Sends one request with the retained entries that lie between the sequence number that the
   * leader expects and a blocked request. Does nothing if the expected entry is not retained.
   */
  maybeFillGap(blocked: SessionPosition, expectedSequence: number, deadlineMs: MonotonicMs): void {
    const { clientId } = blocked;
    if (this.#filling.has(clientId)) return;
    const missing: RetainedSubmission[] = [];
    for (let sequence = expectedSequence; sequence < blocked.firstSequence;) {
      const submission = this.#retained.get(keyOf(clientId, sequence));
      if (submission === undefined) break;
      missing.push(submission);
      sequence += submission.payloads.length;
    }
    const [first] = missing;
    if (first === undefined) return;
    const entries = missing.slice(0, batchLength(missing, 0)).flatMap(({ payloads }) => payloads);
    const position = { ...blocked, firstSequence: expectedSequence };
    const request = createAppendRequest(position, entries, { ...first, ifLast: null });
    const controller = new AbortController();
    this.#filling.set(clientId, controller);
    // Ignore the result, because the next attempt of the blocked request shows whether the gap was
    // filled.
    const finish = (): void => void this.#filling.delete(clientId);
    const { signal } = controller;
    this.#rpc.request(request, "leader", deadlineMs, { signal }).then(finish, finish);
  }

  /**
   * Stops filling a gap that no longer blocks any request. Otherwise the entries of a failed call
   * would needlessly be appended after those of later calls.
   */
  cancel(clientId: string): void {
    this.#filling.get(clientId)?.abort();
  }
}

/** Builds the request that appends `entries` at a position in a session. */
export function createAppendRequest(
  { clientId, firstSequence, sessionStartIndex }: SessionPosition,
  entries: readonly Uint8Array[],
  { kind, ifLast }: Pick<Submission, "kind" | "ifLast">,
): AppendRequest {
  const payloads = encodePayloads(entries);
  const count = entries.length;
  const type = "append" as const;
  const append = { type, clientId, firstSequence, sessionStartIndex, count, ifLast, payloads };
  return kind === "command" ? { ...append, type: "storeAppend" } : append;
}

function keyOf(clientId: string, sequence: number): string {
  return `${clientId} ${sequence}`;
}
