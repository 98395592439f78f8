/** Explains why a service cannot open its TCP port. */

import { type Address, formatAddress } from "../base/hosts.ts";

/** The cause of each common failure to listen, and what to do about it. */
const REASONS: Readonly<Record<string, string>> = {
  EADDRINUSE:
    "the port is already in use (EADDRINUSE)\nStop the program that uses the port, or choose another port.",
  EADDRNOTAVAIL:
    "this machine does not have that IP address (EADDRNOTAVAIL)\nUse one of this machine's addresses, or 0.0.0.0 for all of them.",
  EACCES:
    "permission denied (EACCES)\nPorts below 1024 usually require root. Choose a higher port.",
};

/** The failure to listen on a port. Its message is for the user, and ends with the remedy. */
export class ListenError extends Error {
  override readonly name = "ListenError";
  /** The operating system's code, such as `EADDRINUSE` or `EACCES`. */
  readonly code: string;

  /** @param title - The name of the server in the message, such as "the HTTP gateway". */
  constructor(title: string, address: Address, code: string) {
    super(`cannot start ${title} on ${formatAddress(address)}: ${REASONS[code] ?? code}`);
    this.code = code;
  }
}

/**
 * Calls `open`, which starts to listen on `address`, and returns its result.
 *
 * @throws {ListenError} If the operating system refuses the address.
 */
export function listen<Server>(title: string, address: Address, open: () => Server): Server {
  try {
    return open();
  } catch (error) {
    if (!(error instanceof Error && "code" in error)) throw error;
    throw new ListenError(title, address, String(error.code));
  }
}
