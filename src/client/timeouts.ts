/** Defines the client's default timeouts, which the help shows without loading the client. */

/** The default timeout of the calls that do not append entries. */
export const DEFAULT_CALL_TIMEOUT_MS = 2_000;

/** The default timeout of an append, in the library, the command line and the HTTP gateway. */
export const DEFAULT_SEND_TIMEOUT_MS = 5_000;

/**
 * The default time for a change to complete after the leader has been found. A change needs several
 * syncs in sequence, and each can take seconds on slow disks.
 */
export const CHANGE_TIMEOUT_MS = 15_000;
/** The time for which a TLS port waits for one node's list of revoked certificates. */
export const REVOCATION_POLL_TIMEOUT_MS = 1_000;

/**
 * The shortest wait from which the client concludes that a node is down. Discovery queries are sent
 * once a second, so a shorter wait may not include a complete round.
 */
export const MIN_DISCOVERY_MS = 950;
