/** Our own side: three nodes of the compiled executable with default settings, loaded through the
 *  public library. */
import { execFileSync } from "node:child_process";
import { executable } from "../../support/e2e/process-fixture.ts";
import { Cluster } from "../cluster.ts";
import { freePorts } from "../free-ports.ts";
import { childPids } from "../process-use.ts";
import type { Side } from "./side.ts";

export const ours: Side = {
  name: "raft",
  about: "defaults: fdatasync before each acknowledgement, every datagram sealed, sessions",
  unavailable: () => null,
  version: () => execFileSync(executable, ["version"], { encoding: "utf8" }).trim(),
  async start(directory) {
    const nodes = await Cluster.start(directory);
    const { cluster, multicastPort, pids } = nodes;
    return { pids, target: { side: "raft", cluster, multicastPort }, stop: () => nodes.end() };
  },
};

/** The same through the gateway of the node that leads. */
export const oursOverHttp: Side = {
  ...ours,
  async start(directory) {
    const [port = 0] = await freePorts(1);
    const nodes = await Cluster.start(directory, { http: port });
    await nodes.mustRun(["transfer-leader", "1"]);
    // The gateway is a child process of node 1.
    const pids = [...nodes.pids, ...nodes.pids.flatMap(childPids)];
    return { pids, target: { side: "raft over HTTP", port }, stop: () => nodes.end() };
  },
};
