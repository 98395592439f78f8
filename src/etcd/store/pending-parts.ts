/** Joins the two parts of a command that protocol/command-parts.ts has split. */

import type { WallMs } from "../../base/types.ts";
import { type StoreCommand, tryDecodeCommand } from "../../protocol/kv/commands.ts";

/**
 * The limit on commands that were split across two log entries and still wait for their second
 * part. A sender has about one such command at a time.
 */
export const MAX_PENDING_PARTS = 64;
/**
 * The time for which the store keeps the first part of a command that was split across two log
 * entries, if the second part does not arrive.
 */
export const PART_TIMEOUT_MS = 60_000;

/**
 * The first part of a command that was too large for one log entry. Snapshots store these fields by
 * name, so the names must not change.
 */
export interface PendingPart {
  /** A hash of `bytes`. Parts with the same digest are interchangeable. */
  readonly digest: bigint;
  readonly bytes: Uint8Array;
  /** The timestamp of the part's log entry. */
  readonly timeMs: WallMs;
}

/**
 * Reassembles commands that were split across two log entries, by holding each first part until the
 * second arrives. Dropping a first part is always safe, because its command then fails without any
 * effect.
 */
export class PendingParts {
  #parts: readonly PendingPart[];

  constructor(parts: readonly PendingPart[] = []) {
    this.#parts = parts;
  }

  /** The parts, oldest first. Later calls do not change the list. */
  get list(): readonly PendingPart[] {
    return this.#parts;
  }

  /** Adds a first part, and drops the oldest one if there are too many. */
  add(part: PendingPart): void {
    this.#parts = [...this.#parts, part].slice(-MAX_PENDING_PARTS);
  }

  /** Drops the parts that are abandoned at the log's time `nowMs`, which may have jumped back. */
  expire(nowMs: WallMs): void {
    if (this.#parts.length === 0) return;
    this.#parts = this.#parts.filter(({ timeMs }) => Math.abs(nowMs - timeMs) < PART_TIMEOUT_MS);
  }

  /** Removes a first part, and returns the whole command or the error for its last part. */
  join(digest: bigint, rest: Uint8Array): StoreCommand | "tooManyRequests" | "requestTooLarge" {
    const first = this.#parts.find((part) => part.digest === digest);
    if (first === undefined) return "tooManyRequests";
    this.#parts = this.#parts.filter((part) => part !== first);
    const encoded = new Uint8Array(first.bytes.length + rest.length);
    encoded.set(first.bytes);
    encoded.set(rest, first.bytes.length);
    // Nodes check a client's permission for each log entry, so they cannot check a split command.
    const command = tryDecodeCommand(encoded);
    const isWrite = command !== null && ["put", "deleteRange", "txn"].includes(command.type);
    return isWrite ? command : "requestTooLarge";
  }
}
