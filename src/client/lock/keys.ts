/**
 * Defines how locks are stored. The keys are those of etcd's Go package `concurrency`, so the lock
 * NAME excludes `etcdctl lock locks/NAME`:
 *
 *     locks/NAME/LEASE    one key for each contender, attached to its lease, whose ID is in hex
 *
 * The key with the lowest create revision holds the lock, and that revision is its fencing token.
 * The value names the contender. It is empty for an etcd client.
 */

import { hasControlCharacter, printable } from "../../base/text.ts";
import type { KvEntry } from "../kv/entry.ts";

/** The prefix of the keys of all locks. */
export const LOCKS_PREFIX = "locks/";

const MAX_NAME_BYTES = 64;
/** The number of characters of a value that name a holder. Any client can write a longer one. */
const MAX_HOLDER_LENGTH = 200;

/** The description of the names that {@link isLockName} accepts. */
export const LOCK_NAME_RULE = `1 to ${MAX_NAME_BYTES} bytes without slashes or control characters`;

/** The name of a lock and the fencing token with which a client holds it. */
export interface HeldLock {
  readonly name: string;
  /**
   * The fencing token, which is higher than that of every earlier holder, unless `raft kv import`
   * has brought back old revisions.
   */
  readonly token: number;
}

/** A lock and its current holder. */
export interface LockInfo extends HeldLock {
  /** The `userHost` of the holder, such as "ana@lab-07", or "an etcd client". */
  readonly holder: string;
  /** The holder's key in the store. */
  readonly key: string;
  /** The number of clients that wait for the lock. */
  readonly waiting: number;
}

/**
 * Reports whether `text` is a valid name for a lock. With a slash, the keys of the lock `a/b` would
 * also be in the queue of the lock `a`.
 */
export function isLockName(text: string): boolean {
  const isPrintable = text.isWellFormed() && !hasControlCharacter(text);
  return isPrintable && /^[^/]+$/.test(text) && Buffer.byteLength(text) <= MAX_NAME_BYTES;
}

/** Returns the prefix of the keys of one lock. */
export function lockPrefix(name: string): string {
  return `${LOCKS_PREFIX}${name}/`;
}

/** Returns the key with which the client that has the lease `leaseId` contends for a lock. */
export function contenderKey(name: string, leaseId: string): string {
  return `${lockPrefix(name)}${BigInt(leaseId).toString(16)}`;
}

/** Describes the lock `name`, given its oldest key and the number of its keys. */
export function describeLock(name: string, oldest: KvEntry, keyCount: number): LockInfo {
  const { key, value, createRevision: token } = oldest;
  const holder = printable(value.slice(0, MAX_HOLDER_LENGTH)) || "an etcd client";
  return { name, holder, token, key, waiting: keyCount - 1 };
}

/** Describes all locks, given the keys with `LOCKS_PREFIX`. */
export function describeLocks(entries: readonly KvEntry[]): readonly LockInfo[] {
  const contenders = entries.filter(({ key }) => key.includes("/", LOCKS_PREFIX.length));
  const byName = Map.groupBy(contenders, ({ key }) => key.split("/")[1]!);
  return Array.from(byName, ([name, keys]) => {
    const oldest = keys.reduce((a, b) => (b.createRevision < a.createRevision ? b : a));
    return describeLock(isLockName(name) ? name : printable(name), oldest, keys.length);
  });
}

/** Returns a phrase such as "ana@lab-07 (fencing token 4711)". */
export function formatHolder({ holder, token }: LockInfo): string {
  return `${holder} (fencing token ${token})`;
}
