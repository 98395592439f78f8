/** Runs raft for a comparison: three nodes of the compiled executable with default settings. */
import { execFileSync } from "node:child_process";
import { executable } from "../../support/e2e/process-fixture.ts";
import { BenchCluster } from "../cluster.ts";
import { freePorts } from "../free-ports.ts";
import { childPids } from "../process-use.ts";
import type { ComparedSystem } from "./system.ts";

/** The raft cluster, accessed through the client library. */
export const raft: ComparedSystem = {
  name: "raft",
  description:
    "default settings: fdatasync before each acknowledgment, encryption, client sessions",
  unavailableReason: () => null,
  version: () => execFileSync(executable, ["version"], { encoding: "utf8" }).trim(),
  async start(directory) {
    const nodes = await BenchCluster.start(directory);
    const { cluster, multicastPort, pids } = nodes;
    return { pids, target: { system: "raft", cluster, multicastPort }, stop: () => nodes.end() };
  },
};

/** The raft cluster, accessed through the HTTP gateway of the leader. */
export const raftOverHttp: ComparedSystem = {
  ...raft,
  async start(directory) {
    const [port = 0] = await freePorts(1);
    const nodes = await BenchCluster.start(directory, { http: port });
    await nodes.mustRun(["transfer-leader", "1"]);
    // The gateway is a child process of node 1.
    const pids = [...nodes.pids, ...nodes.pids.flatMap(childPids)];
    return { pids, target: { system: "raft over HTTP", port }, stop: () => nodes.end() };
  },
};
