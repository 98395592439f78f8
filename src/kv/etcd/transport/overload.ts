/** Explains in the server's log how a client has exceeded a limit of the port. */

import { describeShortage, type Shortage } from "../../../service/pool.ts";

const EXPLANATIONS = {
  resets:
    "is flooding the port with HTTP/2 resets, so its connection is closed if it continues\nCheck the program for a loop that cancels its calls, or block the address in the firewall.",
  silent: "opened a connection and sent no request in time, so the idle connection was closed",
  connections:
    "lost a connection, because the port has too many. Idle connections are closed first\nCheck for a program that leaks connections, or block the address in the firewall.",
  stalled: "stopped sending its request or reading its response, so the call was closed",
} as const;

/** The limit that a client has exceeded, or the pool that had no room for it. */
export type OverloadCause = keyof typeof EXPLANATIONS | Shortage;

/** Records that the client with an IP address has exceeded a limit. */
export type ReportOverload = (cause: OverloadCause, client: string) => void;

/** A log message about one or more violations of the same limit. */
export interface Overload {
  readonly reason: keyof typeof EXPLANATIONS | Shortage["scope"];
  /** The IP address of the client that exceeded the limit most recently. */
  readonly client: string;
  readonly count: number;
  readonly message: string;
}

/** Returns a text that is equal for the causes that the log counts together. */
export function kindOf(cause: OverloadCause): string {
  if (typeof cause === "string") return cause;
  return `${cause.unit} of ${cause.scope === "share" ? cause.user : "the server"}`;
}

/** Returns the log message for `count` violations of a limit, of which `client` caused the last. */
export function describeOverload(cause: OverloadCause, client: string, count: number): Overload {
  const repeats = count === 1 ? "" : ` (the last of ${count} such events)`;
  const [reason, explanation] =
    typeof cause === "string"
      ? [cause, EXPLANATIONS[cause]]
      : [cause.scope, describeShortage(cause)];
  const message = `an etcd client at ${client}${repeats} ${explanation}`;
  return { reason, client, count, message };
}
