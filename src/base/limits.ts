/**
 * Limits that several folders must agree on, so that data accepted by one layer fits the others.
 */

/** The largest node ID. The smallest node ID is 1. */
export const MAX_NODE_ID = 999;

/** The maximum number of members in a cluster, including learners. */
export const MAX_MEMBERS = 16;

/** The smallest datagram size limit that a node can be configured with, in bytes. */
export const MIN_MTU_BYTES = 576;

/**
 * The maximum size of one log entry, in bytes: 2 MiB. It leaves room for the largest request of the
 * key-value store, which has 1.5 MiB.
 */
export const MAX_ENTRY_BYTES = 2_097_152;

/** The maximum number of entries in one append request, which is stored as one record. */
export const MAX_ENTRIES_PER_RECORD = 16_384;

/** The maximum size in bytes of all encoded entries in one append request or record. */
export const MAX_PAYLOADS_BYTES = MAX_ENTRY_BYTES + 65_536;

/**
 * The largest size of a request into which a client has merged several calls, in bytes. A larger
 * call gets a request of its own.
 */
export const MAX_BATCH_BYTES = 256 << 10;

/**
 * The maximum length of a request ID, in UTF-16 code units. A client holds the ID of every pending
 * append, and repeats it in errors.
 */
export const MAX_REQUEST_ID_LENGTH = 1_024;

/** Returns the number of bytes that a node leaves free on a disk: 5%, but at most 512 MB. */
export function diskReserveBytes(diskBytes: number): number {
  return Math.min(diskBytes / 20, 512e6);
}

/**
 * Reports whether a value is a valid cluster name. Names are restricted to characters that need no
 * quoting, because they appear in commands that users paste into a shell.
 */
export function isClusterName(value: unknown): value is string {
  return typeof value === "string" && /^[a-zA-Z0-9][a-zA-Z0-9._-]{0,31}$/.test(value);
}

/**
 * The default time to live of a lock, as in Kubernetes and Consul. A holder stops after 40 to 50%
 * of it without a renewal, which must outlast the replacement of a leader whose store service
 * hangs.
 */
export const DEFAULT_TTL_MS = 15_000;

/** The shortest time to live of a lock. */
export const MIN_TTL_MS = 5_000;

/** The longest time to live of a lock. */
export const MAX_TTL_MS = 600_000;

/** The time before its expiry from which a certificate is reported. docs/alerts.yml repeats it. */
export const EXPIRY_WARNING_MS = 30 * 86_400_000;

/** The default and maximum lifetime of a certificate from `raft key cert`, which is ten years. */
export const CLIENT_CERTIFICATE_LIFETIME_MS = 3_653 * 86_400_000;

/**
 * The difference between two wall clocks from which users are told about it. A smaller one may be
 * the delay of a message, or the drift of a clock that is not synchronized.
 */
export const CLOCK_WARNING_MS = 300_000;

/** The maximum number of IP addresses that the file `lock.holder` lists besides a node's first. */
export const MAX_OTHER_HOSTS = 16;

/**
 * The maximum number of bytes that a client may send in a TLS handshake. The time to check a chain
 * of certificates can grow with the square of its size. Four certificates with RSA keys of 8,192
 * bits need about 11 KiB.
 */
export const MAX_HANDSHAKE_BYTES = 16 * 1_024;

/**
 * The maximum number of open connections at the etcd port. A TLS port allows as many handshakes in
 * addition.
 */
export const MAX_PORT_CONNECTIONS = 4_096;
