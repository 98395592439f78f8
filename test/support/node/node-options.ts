/** Completes the options for a node that a test runs in its own process. */

import { DISCOVERY_PORT } from "../../../src/base/hosts.ts";
import { DEFAULT_TIMINGS, type NodeOptions } from "../../../src/node/types.ts";

/** Returns the options of a node on loopback that has no services and ignores its events. */
export function nodeOptionsWith(
  options: Pick<NodeOptions, "id" | "key" | "dataDir"> & Partial<NodeOptions>,
): NodeOptions {
  return {
    initialVoters: [1, 2, 3],
    hasExplicitVoters: false,
    hasCustomDataDir: false,
    peers: [],
    listen: null,
    port: null,
    loopbackOnly: true,
    isInsecure: false,
    mtuBytes: null,
    timings: DEFAULT_TIMINGS,
    multicastPort: DISCOVERY_PORT,
    verbose: false,
    executable: "raft",
    version: "2.0.0",
    onEvent: () => undefined,
    ...options,
  };
}
