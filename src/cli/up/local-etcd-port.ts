/**
 * Lets the nodes of `raft up --local` agree on their common etcd port, through files beside their
 * data directories. kv/etcd/port.ts decides which node serves it.
 */

import { join } from "node:path";
import { orNull } from "../../base/os/disk.ts";
import { makeDirectory, readSmallFile, writeFileAtomically } from "../../base/os/file-system.ts";
import { findFreePort } from "../../service/listen.ts";

/** The file with the port that `--etcd 0` stands for. */
const PORT_FILE = "etcd-port";
const MAX_PORT_FILE_BYTES = 16;

/** Returns the path of the lock for which the store services compete, given the port as typed. */
export function portLockPath(directory: string, port: number): string {
  return join(directory, `etcd-port-${port}.lock`);
}

/** Returns the port that {@link chooseFreePort} has last chosen, or null if there is none. */
export function readChosenPort(directory: string): number | null {
  const file = orNull(() => readSmallFile(join(directory, PORT_FILE), MAX_PORT_FILE_BYTES));
  return (file && Number.parseInt(new TextDecoder().decode(file.bytes), 10)) || null;
}

/**
 * Chooses the port for `--etcd 0`. It is stored, because a later command may restart some nodes.
 *
 * @throws {ListenError} If the operating system refuses the host.
 * @throws {DiskFailure} If the directory is not writable.
 */
export async function chooseFreePort(directory: string, host: string): Promise<void> {
  const port = await findFreePort("the etcd server", host);
  makeDirectory(directory);
  writeFileAtomically(join(directory, PORT_FILE), new TextEncoder().encode(`${port}\n`));
}
