/** Resolves host names in a way that does not delay the exit of a program. */

import { execFile } from "node:child_process";
import { lookup } from "node:dns/promises";
import { ownExecutable } from "../os/same-build.ts";
import { isIpv4 } from "../base/hosts.ts";

/**
 * A function that resolves a host name to an IPv4 address, or to null if the lookup fails. It may
 * take several seconds. After `signal` is aborted, the result is no longer needed.
 */
export type Resolve = (name: string, signal: AbortSignal) => Promise<string | null>;

/** The time after which a lookup is abandoned if the name server does not respond. */
const RESOLVE_TIMEOUT_MS = 30_000;

/** The script that the child process runs to resolve the name in its first argument. */
const LOOKUP_SCRIPT = `require("node:dns").lookup(process.argv[1], { family: 4 }, (_, address = "") =>
  process.stdout.write(address));`;

/**
 * Resolves a host name with the system's resolver, which also covers /etc/hosts and mDNS names such
 * as lab-07.local.
 *
 * On Bun, the lookup runs in a child process because it can block for ten seconds, and a lookup in
 * this process cannot be canceled. Node.js runs only clients, and its `process.execPath` may be a
 * packaged application that cannot run a script.
 */
export function systemResolve(name: string, signal: AbortSignal): Promise<string | null> {
  if (process.versions.bun !== undefined) return resolveInChildProcess(name, signal);
  return lookup(name, { family: 4 }).then(
    ({ address }) => address,
    () => null,
  );
}

function resolveInChildProcess(name: string, signal: AbortSignal): Promise<string | null> {
  return new Promise((resolve) => {
    const options = {
      // `BUN_BE_BUN` makes the compiled executable act as the Bun runtime, so that it runs the
      // script.
      env: { ...process.env, BUN_BE_BUN: "1" },
      // Start in the root directory, because Bun would read configuration files from the working
      // directory.
      cwd: "/",
      timeout: RESOLVE_TIMEOUT_MS,
      // A running child would keep the program alive after it has closed its client.
      signal,
    };
    execFile(ownExecutable(), ["-e", LOOKUP_SCRIPT, name], options, (_, address) =>
      resolve(isIpv4(address) ? address : null),
    );
  });
}
