/**
 * Runs etcd for a comparison, with default settings. Like raft, etcd syncs
 * its log before it acknowledges a write. Unlike raft, it does not encrypt its traffic.
 */
import { noEtcdReason, realEtcdVersion } from "../../support/etcd/real-etcd.ts";
import { noGoClientReason } from "../../support/etcd/go-build.ts";
import { startEtcdMembers } from "../kv/start-store.ts";
import { DriverProcess, toEndpoint } from "./driver-process.ts";
import { type ComparedSystem, leaderFirst } from "./system.ts";

/** The etcd cluster, accessed through its Go client. */
export const etcd: ComparedSystem = {
  name: "etcd",
  description: "default settings: fdatasync before each acknowledgment, no encryption",
  unavailableReason: () => noEtcdReason() ?? noGoClientReason(),
  version: realEtcdVersion,
  async start(context, setup, apis) {
    const { hosts, addresses, pids, leader } = await startEtcdMembers(context, setup.nodes);
    const address = addresses[leader]!;
    const options = apis.includes("http")
      ? ({ client: "etcd over HTTP", ...address } as const)
      : ({ client: "go", endpoints: [toEndpoint(address)] } as const);
    const driver = await DriverProcess.start(context, { ...setup, ...options });
    return [{ apis, driver, hosts, pids: leaderFirst(pids, leader) }];
  },
};

/** The etcd cluster, accessed through its built-in JSON gateway. */
export const etcdOverHttp: ComparedSystem = { ...etcd, unavailableReason: noEtcdReason };
