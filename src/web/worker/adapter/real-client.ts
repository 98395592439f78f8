/**
 * Replaces the imports of `RaftClient.connect()`, which reads key files and opens real sockets. The
 * simulator calls `RaftClient.connectWith()` instead, so it needs neither.
 */

/** The real clock and sockets, which a browser does not offer. */
export const systemEnvironment = null;

/** Fails, because a page cannot send UDP datagrams. */
export function resolveConnectOptions(): never {
  throw new Error("a browser cannot connect to a real cluster");
}
