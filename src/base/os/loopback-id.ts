/** Identifies the loopback interface that this process uses. */

import { createHash } from "node:crypto";
import { readFileSync, readlinkSync } from "node:fs";
import { orNull } from "./disk.ts";
import { stableMachineName } from "./host.ts";

/**
 * Returns a text that is equal for the processes that share a loopback interface. On Linux, it
 * distinguishes containers and machines that have the same host name.
 */
export function loopbackId(): string {
  const machineId = orNull(() => readFileSync("/etc/machine-id", "utf8"));
  const namespace = orNull(() => readlinkSync("/proc/self/ns/net"));
  // Hash the parts, because machine-id(5) must not be exposed on the network.
  const hash = createHash("sha256").update(`raft ${stableMachineName()} ${machineId} ${namespace}`);
  return hash.digest("hex").slice(0, 16);
}
