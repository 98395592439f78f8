/**
 * Records the ports of this user's etcd servers, so that `raft kv` can find them. Each server
 * creates an empty file named `PORT-PID-HOST`. The host name is needed because machines may share a
 * home directory. A file is only a hint, and a client must check what listens on the port.
 */

import { hostname } from "node:os";
import { serviceName } from "../../diagnostics/command-suggestions.ts";
import { listDefaultDirectories } from "../../lookup/node-directories.ts";
import { findStateDirectory, type HostEnvironment, platformPath } from "../../lookup/paths.ts";
import { orNull } from "../../os/disk.ts";
import {
  listNames,
  makeDirectory,
  maybeRemoveDirectory,
  readSmallFile,
  removeFile,
  writeNewFile,
} from "../../os/file-system.ts";

/** The directory's name is not a valid cluster name, so it cannot collide with a cluster's data. */
const DIRECTORY_NAME = ".etcd-ports";
const MAX_UNIT_BYTES = 65_536;

/**
 * Records that this process serves `port`, and deletes the files of servers that were killed.
 * Ignores failures, because the server works without the file.
 *
 * @returns A function that deletes the file.
 */
export function recordEtcdPort(machine: HostEnvironment, port: number): () => void {
  const directory = findDirectory(machine);
  if (directory === null) return () => {};
  const path = platformPath(machine).join(directory, `${port}-${process.pid}-${hostLabel()}`);
  for (const file of listFiles(machine))
    if (orNull(() => process.kill(file.pid, 0)) === null) orNull(() => removeFile(file.path));
  orNull(() => {
    makeDirectory(directory);
    writeNewFile(path, new Uint8Array());
  });
  return () =>
    void orNull(() => {
      removeFile(path);
      maybeRemoveDirectory(directory);
    });
}

/** Returns the ports of this user's servers, and those that the installed systemd units name. */
export function listEtcdPorts(machine: HostEnvironment): readonly number[] {
  const ports = [...listFiles(machine).map(({ port }) => port), ...listServicePorts(machine)];
  return [...new Set(ports)].filter((port) => port > 0 && port <= 65_535).toSorted((a, b) => a - b);
}

/** Reads the units, because a service has no home directory in which to record its port. */
function listServicePorts(machine: HostEnvironment): readonly number[] {
  const { serviceRoot } = machine;
  if (serviceRoot === undefined) return [];
  return listDefaultDirectories(machine).flatMap(({ cluster, id }) => {
    const name = `${serviceName(cluster, id)}.service`;
    const path = platformPath(machine).join(serviceRoot, "etc/systemd/system", name);
    const unit = new TextDecoder().decode(orNull(() => readSmallFile(path, MAX_UNIT_BYTES))?.bytes);
    const port = /^ExecStart=.* --etcd[ =](\d+)/m.exec(unit)?.[1];
    return port === undefined ? [] : [Number(port)];
  });
}

function listFiles(machine: HostEnvironment) {
  const directory = findDirectory(machine);
  if (directory === null) return [];
  return listNames(directory).flatMap((name) => {
    const [, port, pid, host] = /^(\d+)-(\d+)-(.*)$/.exec(name) ?? [];
    const path = platformPath(machine).join(directory, name);
    return host === hostLabel() ? [{ path, port: Number(port), pid: Number(pid) }] : [];
  });
}

function findDirectory(machine: HostEnvironment): string | null {
  const state = findStateDirectory(machine);
  return state === null ? null : platformPath(machine).join(state, DIRECTORY_NAME);
}

function hostLabel(): string {
  return encodeURIComponent(hostname());
}
