/** Explains in the server's log how a client has exceeded a limit of the port. */

const EXPLANATIONS = {
  resets:
    "is flooding the port with HTTP/2 resets, so its connection is closed if it continues\nCheck the program for a loop that cancels its calls, or block the address in the firewall.",
  silent: "opened a connection and sent no request in time, so the idle connection was closed",
  connections:
    "lost a connection, because the port has too many. Idle connections are closed first\nCheck for a program that leaks connections, or block the address in the firewall.",
  calls:
    "had a call rejected, because too many calls are open\nCheck for a program that leaks watch streams.",
  stalled: "stopped sending its request or reading its response, so the call was closed",
} as const;

/** The limit that a client has exceeded, as it appears in the field `reason` of the log. */
export type OverloadReason = keyof typeof EXPLANATIONS;

/** Records that the client with an IP address has exceeded a limit. */
export type ReportOverload = (reason: OverloadReason, client: string) => void;

/** A log message about one or more violations of the same limit. */
export interface Overload {
  readonly reason: OverloadReason;
  /** The IP address of the client that exceeded the limit most recently. */
  readonly client: string;
  readonly count: number;
  readonly message: string;
}

/** Returns the log message for `count` violations of a limit, of which `client` caused the last. */
export function describeOverload(reason: OverloadReason, client: string, count: number): Overload {
  const repeats = count === 1 ? "" : ` (the last of ${count} such events)`;
  const message = `an etcd client at ${client}${repeats} ${EXPLANATIONS[reason]}`;
  return { reason, client, count, message };
}
