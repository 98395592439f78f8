/**
 * The entry point `raft-lan/testing`, which tests a program on a simulated cluster inside the
 * calling process. It runs on Node.js and Bun, and needs no executable, sockets or files.
 */

export {
  type TestCluster,
  type TestClusterOptions,
  withTestCluster,
} from "./teaching/test-cluster/cluster.ts";
