/** Runs raft for a comparison: three nodes of the compiled executable with default settings. */
import { execFileSync } from "node:child_process";
import { executable } from "../../support/e2e/process-fixture.ts";
import { Cluster } from "../cluster.ts";
import { freePorts } from "../free-ports.ts";
import { childPids } from "../process-use.ts";
import type { Side } from "./side.ts";

/** The raft cluster, accessed through the client library. */
export const ours: Side = {
  name: "raft",
  about: "default settings: fdatasync before each acknowledgment, encryption, client sessions",
  unavailable: () => null,
  version: () => execFileSync(executable, ["version"], { encoding: "utf8" }).trim(),
  async start(directory) {
    const nodes = await Cluster.start(directory);
    const { cluster, multicastPort, pids } = nodes;
    return { pids, target: { side: "raft", cluster, multicastPort }, stop: () => nodes.end() };
  },
};

/** The raft cluster, accessed through the HTTP gateway of the leader. */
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
