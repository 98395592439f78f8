/** Resolves host names in a way that does not delay the exit of a program. */

import { execFile } from "node:child_process";
import { lookup } from "node:dns/promises";
import { BUILD_COMMIT, LOOKUP_ARGUMENT, ownExecutable } from "../../base/os/same-build.ts";
import { parseIp } from "../../base/hosts.ts";

/**
 * A function that resolves a host name to all of its IP addresses, or to none if the lookup
 * fails. It may take several seconds. After `signal` is aborted, the result is no longer needed.
 */
export type Resolve = (name: string, signal: AbortSignal) => Promise<readonly string[]>;

/** The time after which a lookup is abandoned if the name server does not respond. */
const RESOLVE_TIMEOUT_MS = 30_000;

/** The exit code with which a program that Bun compiled with `--trim` refuses to run a script. */
const TRIMMED_EXIT_CODE = 70;

/**
 * The script that resolves the name in its first argument. A child process runs it if this code is
 * part of a user's program or runs from source, where {@link LOOKUP_ARGUMENT} means nothing.
 */
const LOOKUP_SCRIPT = `require("node:dns").lookup(process.argv[1], { all: true },
  (_, results = []) => process.stdout.write(results.map(({ address }) => address).join(" ")));`;

/**
 * Resolves a host name with the system's resolver, which also covers /etc/hosts and mDNS names such
 * as lab-07.local.
 *
 * On Bun, the lookup runs in a child process because it can block for ten seconds, and a lookup in
 * this process cannot be canceled. Node.js runs only clients, and its `process.execPath` may be a
 * packaged application that cannot run a script.
 */
export function systemResolve(name: string, signal: AbortSignal): Promise<readonly string[]> {
  if (process.versions.bun !== undefined) return resolveInChildProcess(name, signal);
  return resolveInThisProcess(name);
}

/** Resolves a host name to all of its IP addresses. The lookup cannot be canceled. */
export function resolveInThisProcess(name: string): Promise<readonly string[]> {
  return lookup(name, { all: true }).then(
    (results) => results.flatMap(({ address }) => parseIp(address) ?? []),
    () => [],
  );
}

function resolveInChildProcess(name: string, signal: AbortSignal): Promise<readonly string[]> {
  const isOwnExecutable = BUILD_COMMIT !== null;
  const args = isOwnExecutable ? [LOOKUP_ARGUMENT, name] : ["-e", LOOKUP_SCRIPT, name];
  return new Promise((resolve) => {
    const options = {
      // `BUN_BE_BUN` makes a user's compiled program act as the Bun runtime, so that it runs the
      // script.
      env: isOwnExecutable ? process.env : { ...process.env, BUN_BE_BUN: "1" },
      // Start in the root directory, because Bun would read configuration files from the working
      // directory.
      cwd: "/",
      timeout: RESOLVE_TIMEOUT_MS,
      // A running child would keep the program alive after it has closed its client.
      signal,
    };
    execFile(ownExecutable(), args, options, (error, output) => {
      if (error?.code === TRIMMED_EXIT_CODE) resolve(resolveInThisProcess(name));
      else resolve(output.split(" ").flatMap((address) => parseIp(address) ?? []));
    });
  });
}
