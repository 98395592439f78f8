/**
 * Converts between request IDs and positions in a session (§8; thesis §6.3).
 *
 * A request ID identifies an append in every process that retries it. The client generates IDs that
 * consist of a client ID in hexadecimal, and a sequence number and a start index in base 36:
 *
 *     9f2c81d07a6b5c4d-1-2s
 *
 * Any other text is an ID that the user chose. Its hash becomes the client ID of a session that
 * contains only that request.
 */

import { createHash } from "node:crypto";
import type { LogIndex } from "../base/types.ts";
import type { Entropy } from "../base/os/entropy.ts";

/** The identity of an append: its session, and its position in that session. */
export interface SessionPosition {
  /** The ID of the session, as 32 hexadecimal digits. */
  readonly clientId: string;
  /** The sequence number of the request's first entry. A session numbers its entries from 1. */
  readonly firstSequence: number;
  /**
   * A commit index from the time when the session started. 0 for a request ID that the user chose,
   * in which case each call supplies a current commit index before it sends the request.
   */
  readonly sessionStartIndex: LogIndex;
}

/**
 * The number of random hexadecimal digits in a client ID. The remaining digits are zero, because 64
 * random bits are enough and keep a request ID short enough to type.
 */
const CLIENT_ID_HEX_DIGITS = 16;
const GENERATED_ID_PATTERN = new RegExp(
  `^([0-9a-f]{${CLIENT_ID_HEX_DIGITS}})-([0-9a-z]{1,11})-([0-9a-z]{1,11})$`,
);

/** Returns a random client ID for a new session. */
export function generateClientId(entropy: Entropy): string {
  return entropy(CLIENT_ID_HEX_DIGITS / 2)
    .toHex()
    .padEnd(32, "0");
}

/**
 * Formats a position as a request ID, with which a user can retry the append without creating a
 * duplicate.
 */
export function formatRequestId({
  clientId,
  firstSequence,
  sessionStartIndex,
}: SessionPosition): string {
  return `${clientId.slice(0, CLIENT_ID_HEX_DIGITS)}-${firstSequence.toString(36)}-${sessionStartIndex.toString(36)}`;
}

/**
 * Parses a request ID that `formatRequestId` produced. Any other text is an ID that the user chose,
 * and is hashed to a client ID.
 */
export function parseRequestId(text: string): SessionPosition {
  const match = GENERATED_ID_PATTERN.exec(text);
  const firstSequence = Number.parseInt(match?.[2] ?? "", 36);
  const sessionStartIndex = Number.parseInt(match?.[3] ?? "", 36);
  if (match !== null && isPositiveInteger(firstSequence) && isPositiveInteger(sessionStartIndex)) {
    return { clientId: (match[1] ?? "").padEnd(32, "0"), firstSequence, sessionStartIndex };
  }
  const clientId = createHash("sha256").update(text).digest("hex").slice(0, 32);
  return { clientId, firstSequence: 1, sessionStartIndex: 0 };
}

function isPositiveInteger(value: number): boolean {
  return Number.isSafeInteger(value) && value >= 1;
}
