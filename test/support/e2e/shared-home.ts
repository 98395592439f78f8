/** Simulates a home directory that several machines share, and whose file locks are local. */
import { randomUUID } from "node:crypto";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { LanHost } from "./lan-fixture.ts";
import type { RunOptions } from "./process-fixture.ts";

/** Matches the refusal to use the data directory of a node that runs on another machine. */
export const IN_USE = /data directory \S+ is in use on another machine, /;

/**
 * Returns the options with which `visitor` runs a command on the data directories of `owner`. The
 * two machines have the same host name, but different boot IDs.
 */
export function shareHome(owner: LanHost, visitor: LanHost): RunOptions {
  const bootId = join(visitor.directory, "boot_id");
  writeFileSync(bootId, randomUUID());
  const script = 'mount --bind "$0" /proc/sys/kernel/random/boot_id && exec "$@"';
  return {
    env: { XDG_STATE_HOME: owner.env["XDG_STATE_HOME"]! },
    wrapper: ["sh", "-c", script, bootId],
  };
}

/** Hides the lock of a running node from other processes, which now lock a new file. */
export function hideLock(host: LanHost, id: number): void {
  rmSync(join(host.dataDirOf(id), "lock"));
}
