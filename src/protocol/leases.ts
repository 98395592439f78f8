/**
 * The types and encodings of leases. A lease is the common mechanism of locks, run-once jobs and
 * consumers.
 *
 * Log entries, segment headers and client requests all use these encodings. The rules for changing
 * a lease are in state/lease-table.ts.
 */

import { DEFAULT_TTL_MS, MAX_TTL_MS } from "../base/limits.ts";
import {
  bytes,
  choice,
  transform,
  uint,
  decode,
  encode,
  bool,
  id16,
  integer,
  type Schema,
  nullable,
  rawText,
  struct,
  type ValueOf,
  variants,
} from "../base/schema.ts";
import { printable } from "../base/text.ts";

/**
 * The size limit of a lease name. It is small because a full lease table must fit in a segment
 * header.
 */
const MAX_NAME_BYTES = 64;
const MAX_USER_HOST_BYTES = 40;
/** The size limit of an encoded lease, whose length a segment header stores in 2 bytes. */
const MAX_STORED_LEASE_BYTES = 65_535;

/**
 * The number of finished run-once jobs that the cluster remembers. The key of an older job can run
 * again.
 */
export const MAX_FINISHED_JOBS = 10_000;

/** The longest duration that the outcome of a run-once job can have. It is about 49 days. */
export const MAX_JOB_DURATION_MS = 2 ** 32 - 1;

const UTF8 = new TextEncoder();

/** The error message for a name that `isLeaseName` rejects. */
export const LEASE_NAME_RULE =
  "the name of a lock, job or consumer must be 1 to 64 bytes long, without control characters";

/** Reports whether `text` is a valid name for a lock, job or consumer. */
export function isLeaseName(text: string): boolean {
  return text !== "" && isPrintable(text, MAX_NAME_BYTES);
}

/** Shortens a "user@host" string to the 40 bytes that a lease can store, and makes it printable. */
export function truncateUserHost(userHost: string): string {
  const bytes = UTF8.encode(printable(userHost)).subarray(0, MAX_USER_HOST_BYTES);
  // With `stream: true`, the decoder drops a multi-byte character that was cut in half.
  return new TextDecoder().decode(bytes, { stream: true });
}

function isPrintable(text: string, maxBytes: number): boolean {
  return UTF8.encode(text).length <= maxBytes && text.isWellFormed() && printable(text) === text;
}

function validatedText(maxBytes: number, isValid: (text: string) => boolean): Schema<string> {
  return transform(
    rawText(maxBytes),
    (text) => (isValid(text) ? text : undefined),
    (text) => text,
  );
}

const name = validatedText(MAX_NAME_BYTES, isLeaseName);
const kind = choice("lock", "once", "consumer");
/**
 * The kind of a lease. `"once"` is a run-once job, and `"consumer"` is a lock with a saved offset.
 */
export type LeaseKind = ValueOf<typeof kind>;

/**
 * A fencing token, which is the index of the entry that acquired the lease. Each new holder gets a
 * higher token.
 */
const token = integer(1, Number.MAX_SAFE_INTEGER);

const holder = struct({
  /**
   * The `holderId` with which the lease was acquired, as 32 random hex digits. Two processes of one
   * user have different IDs.
   */
  id: id16,
  userHost: validatedText(MAX_USER_HOST_BYTES, (text) => isPrintable(text, MAX_USER_HOST_BYTES)),
});
/**
 * The time to live. The leader releases a lease only after the holder has not renewed it for this
 * long.
 */
const ttlMs = integer(DEFAULT_TTL_MS, MAX_TTL_MS);

/**
 * The outcome of a run-once job. Both fields are null if it is unknown, because the leader has
 * ended the unfinished job to make room for a new one.
 */
const outcomeFields = {
  /**
   * The exit code of the job's command, or null if it is unknown. A command that was killed by a
   * signal has 128 plus the signal number.
   */
  exit: nullable(integer(0, 255)),
  /** The duration of the job in milliseconds, or null if it is unknown. */
  tookMs: nullable(integer(0, MAX_JOB_DURATION_MS)),
};

/**
 * The time for which leaders have received no renewal of a lock or consumer, as far as the log has
 * recorded it. It is 0 unless the holder has been out of contact since a leader change.
 */
const ageMs = integer(0, MAX_TTL_MS);

const storedLease = struct({
  name,
  /**
   * A lock, a consumer (a lock with an offset), or a run-once job (which cannot be acquired again).
   */
  kind,
  /**
   * The current holder, or the process that ran a finished job. Null for a consumer that is not
   * running.
   */
  holder: nullable(holder),
  ttlMs,
  /** The fencing token of the latest acquisition. */
  token,
  /** The index up to which a consumer has processed the log. Null for locks and jobs. */
  offset: nullable(uint),
  /**
   * The leader's wall-clock time when the lease was acquired, or when an idle consumer was
   * released.
   */
  sinceMs: uint,
  /** The exit code and duration of a finished job. Null for any other lease. */
  done: nullable(struct(outcomeFields)),
  ageMs,
});

const liveDetails = nullable(
  struct({
    /**
     * The time since the holder last renewed the lease, if this leader has received that renewal.
     * Otherwise the time since its election, plus the age that earlier leaders have recorded.
     */
    lastContactMs: uint,
    /** The number of clients that are waiting for the lease. Set only in a list of all leases. */
    waiting: uint,
  }),
);

/** The state of one lock, run-once job or consumer. */
export type Lease = ValueOf<typeof storedLease> & {
  /** Details about a held lease that only the leader knows. They are never stored. */
  readonly live: ValueOf<typeof liveDetails>;
};

/**
 * The schema of a lease in a response. The stored part is a byte string of its own, because a full
 * table would have more values than one message may, and because its encoding is cached.
 */
export const reportedLease = transform(
  struct({ stored: bytes(MAX_STORED_LEASE_BYTES), live: liveDetails }),
  ({ stored, live }): Lease | undefined => {
    const lease = decode(storedLease, stored);
    return typeof lease === "string" ? undefined : { ...lease, live };
  },
  (lease) => ({ stored: encodeLease(lease), live: lease.live }),
);

/** The schema of `HeldLock`. */
export const heldLock = struct({ name, token });
/** The name of a lock and the fencing token with which a client holds it. */
export type HeldLock = ValueOf<typeof heldLock>;

/** Reports whether `token` currently holds the lease. A finished job has no current holder. */
export function isHeldBy(lease: Lease | undefined, token: number): lease is Lease {
  return lease?.token === token && lease.holder !== null && lease.done === null;
}

/** The noun that messages use for each kind of lease. */
export const KIND_NOUNS = { lock: "lock", once: "job", consumer: "consumer" } as const;

/** Returns the kind and the name as messages show them: `consumer "mailer"`. */
export function formatLease({ kind, name }: Pick<Lease, "kind" | "name">): string {
  return `${KIND_NOUNS[kind]} "${name}"`;
}

/** Returns a sentence about the current holder, such as `lock "vip" is held by ben@lab-08`. */
export function formatHolder(name: string, lease: Lease | undefined): string {
  const subject = formatLease({ kind: lease?.kind ?? "lock", name });
  return lease?.holder
    ? `${subject} is held by ${lease.holder.userHost}`
    : `${subject} has no holder`;
}

/**
 * The changes to a lease that a client can request. Each number is also the `RECORD_KIND` of the
 * entry that stores the change.
 */
const CHANGES = {
  acquire: [
    5,
    {
      name,
      kind,
      holder,
      ttlMs,
      /** The initial offset of a new consumer. If null, the consumer starts after this entry. */
      offset: nullable(uint),
      /**
       * The commit index at which the client saw that the lease was free. The request has no effect
       * if a lease with a higher token has been released, so a delayed duplicate cannot acquire the
       * lease again.
       */
      afterIndex: uint,
    },
  ],
  /**
   * Releases a lease. If `deletes` is true, deletes an idle consumer or an unfinished job instead.
   */
  release: [6, { name, token, deletes: bool }],
  /** Records the outcome of a run-once job. */
  done: [7, { name, token, ...outcomeFields }],
  /** Saves the index up to which a consumer has processed the log. */
  offset: [8, { name, token, offset: uint }],
} as const;

/** The schema of `LeaseChange`. */
export const leaseChange = variants({
  ...CHANGES,
  /** Records the age of a lock or consumer. Only the leader decides this change. */
  checkpoint: [17, { name, token, ageMs }],
});
/** A change to a lease, as stored in the log. */
export type LeaseChange = ValueOf<typeof leaseChange>;

/** The schema of `LeaseRequest`. */
export const leaseRequest = variants({
  /**
   * Reads one lease, or all leases if `name` is null. If `token` holds the lease, the request also
   * renews it. A client that holds no lease sends 0.
   */
  get: [0, { name: nullable(name), token: uint }],
  /**
   * Reads a lease as soon as `token` no longer holds it, or after `waitMs`. Never renews the lease.
   */
  wait: [1, { name, token, waitMs: uint }],
  ...CHANGES,
});
/** A client's request to read, renew, wait for or change a lease. */
export type LeaseRequest = ValueOf<typeof leaseRequest>;

/**
 * A cache of encoded leases. Each snapshot encodes the whole lease table, but few leases change
 * between snapshots.
 */
const encodedLeases = new WeakMap<Lease, Uint8Array>();

function encodeLease(value: Lease): Uint8Array {
  const cached = encodedLeases.get(value);
  if (cached !== undefined) return cached;
  const bytes = encode(storedLease, value).slice();
  encodedLeases.set(value, bytes);
  return bytes;
}

/**
 * Encodes leases for a segment header. Each is preceded by its length as a 2-byte big-endian
 * integer.
 */
export function encodeLeases(leases: readonly Lease[]): Uint8Array {
  const parts = leases.map(encodeLease);
  const bytes = new Uint8Array(parts.reduce((sum, { length }) => sum + 2 + length, 0));
  let offset = 0;
  for (const part of parts) {
    bytes[offset] = part.length >>> 8;
    bytes[offset + 1] = part.length;
    bytes.set(part, offset + 2);
    offset += 2 + part.length;
  }
  return bytes;
}

/** Decodes the output of `encodeLeases`. Returns undefined if the bytes are malformed. */
export function decodeLeases(bytes: Uint8Array): readonly Lease[] | undefined {
  const leases: Lease[] = [];
  for (let offset = 0; offset < bytes.length;) {
    const end = offset + 2 + bytes[offset]! * 256 + (bytes[offset + 1] ?? 0);
    const value =
      end > bytes.length ? "truncated" : decode(storedLease, bytes.subarray(offset + 2, end));
    if (typeof value === "string") return undefined;
    leases.push({ ...value, live: null });
    offset = end;
  }
  return leases;
}
