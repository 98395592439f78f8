/**
 * Provides the client sessions in which a service appends, so that the leader detects a
 * retransmission (§8, thesis §6.3).
 *
 * The calls of etcd's clients have no order among each other. A session therefore has one request
 * in flight at a time, and never a gap. After any failure, it is simply not used again.
 */

import type { LogIndex } from "../../base/types.ts";
import { type Entropy, randomId } from "../../base/os/entropy.ts";
import { encodePayloads } from "../../formats/record.ts";
import type { Request } from "../../formats/requests.ts";
import type { Rejection } from "../../formats/responses.ts";

/** A request that appends one record of the store. */
export type SessionAppend = Extract<Request, { type: "serviceAppend" }>;

type Session = Pick<SessionAppend, "clientId" | "firstSequence" | "sessionStartIndex">;

/** The sessions of one replica. */
export class SessionPool {
  readonly #entropy: Entropy;
  readonly #commitIndex: () => LogIndex;
  /** The sessions whose requests are all committed, each with its next sequence number. */
  #idle: Session[] = [];

  /** @param commitIndex - Returns a recent committed index, at which a new session starts. */
  constructor(entropy: Entropy, commitIndex: () => LogIndex) {
    this.#entropy = entropy;
    this.#commitIndex = commitIndex;
  }

  /** Returns the next request of a session that has none in flight. */
  createRequest(kind: SessionAppend["kind"], entries: readonly Uint8Array[]): SessionAppend {
    const session = this.#idle.pop();
    return {
      type: "serviceAppend",
      clientId: session?.clientId ?? randomId(this.#entropy),
      firstSequence: session?.firstSequence ?? 1,
      count: entries.length,
      sessionStartIndex: session?.sessionStartIndex ?? this.#commitIndex(),
      ifLast: null,
      payloads: encodePayloads(entries),
      kind,
    };
  }

  /** Frees the session of a request that is committed. */
  release({ clientId, firstSequence, count, sessionStartIndex }: SessionAppend): void {
    this.#idle.push({ clientId, firstSequence: firstSequence + count, sessionStartIndex });
  }

  /** Drops the idle sessions if the leader has evicted one, because they are even older. */
  handleRejection({ code }: Rejection): void {
    if (code === "session expired") this.#idle = [];
  }
}
