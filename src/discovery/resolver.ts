/** Split from a larger file. */

import { execFile } from "node:child_process";
import { isIpv4 } from "../base/hosts.ts";

/** Finds the IPv4 address of a name; null when there is none. May take seconds. */
export type Resolve = (name: string) => Promise<string | null>;

/** A silent name server is asked for no longer than this. */
const RESOLVE_TIMEOUT_MS = 30_000;

/** Run by this runtime in a process of its own. */
const LOOKUP_SCRIPT = `require("node:dns").lookup(process.argv[1], { family: 4 }, (_, address = "") =>
  process.stdout.write(address));`;

/** Asks the system, which knows what no name server does: /etc/hosts, mDNS (lab-07.local) and what
 *  else is set up. It may be silent for ten seconds, and in this process each question would hold
 *  one of the few threads in which the log is synced. */
export function systemResolve(name: string): Promise<string | null> {
  return new Promise((resolve) => {
    const options = {
      // A compiled executable runs a script of others only if it is told to be the runtime.
      env: { ...process.env, BUN_BE_BUN: "1" },
      // The runtime reads settings from the folder where it is started.
      cwd: "/",
      timeout: RESOLVE_TIMEOUT_MS,
    };
    execFile(process.execPath, ["-e", LOOKUP_SCRIPT, name], options, (_, address) =>
      resolve(isIpv4(address) ? address : null),
    );
  });
}
