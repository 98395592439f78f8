/** Finds out how much memory this process may use. */

import { readFileSync } from "node:fs";
import { totalmem } from "node:os";
import { orNull } from "./disk.ts";

/**
 * Returns the machine's memory in bytes, or the limit of a container or a systemd unit if that is
 * lower. Such a limit belongs to the process's control group or to an ancestor (cgroups(7)).
 * `process.constrainedMemory()` is no substitute, because Bun's misses the limit of an ancestor
 * under version 1 of cgroups, and keeps its first result if the limit changes.
 *
 * @param read - Returns the text of a file, or null if it cannot be read.
 */
export function memoryLimitBytes(read = readText): number {
  const limits = (read("/proc/self/cgroup") ?? "")
    .split("\n")
    .flatMap(limitFilesOf)
    .map((path) => Number(read(path)));
  // Neither a missing file nor the text "max" gives a positive number.
  return Math.min(totalmem(), ...limits.filter((bytes) => bytes > 0));
}

/** Returns the files that may limit the memory of the group in a line of /proc/self/cgroup. */
function limitFilesOf(line: string): string[] {
  const [, controller, group] = /^\d+:(memory|):(.*)$/.exec(line) ?? [];
  if (group === undefined) return [];
  // Only version 1 of cgroups names the controller.
  const [root, file] =
    controller === ""
      ? ["/sys/fs/cgroup", "memory.max"]
      : ["/sys/fs/cgroup/memory", "memory.limit_in_bytes"];
  const names = [root, ...group.split("/").filter((name) => name !== "")];
  return names.map((_, depth) => [...names.slice(0, depth + 1), file].join("/"));
}

function readText(path: string): string | null {
  return orNull(() => readFileSync(path, "utf8"));
}
