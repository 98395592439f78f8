/** Runs raft for a comparison, with default settings. */
import { execFileSync } from "node:child_process";
import type { BenchCluster } from "../cluster.ts";
import { freePorts } from "../free-ports.ts";
import { startStore } from "../kv/start-store.ts";
import type { ScenarioContext } from "../scenario.ts";
import { type DriverOptions, DriverProcess } from "./driver-process.ts";
import type { Api } from "./plan.ts";
import type { ComparedSystem, Deployment } from "./system.ts";

/**
 * Returns the system for one build of raft. The log and the store get separate clusters, because
 * the store's servers would otherwise have to read past the entries of the log's rows.
 *
 * @param library - The path of the module that exports the build's `RaftClient`.
 */
export function raftSystem(name: string, executable: string, library: string): ComparedSystem {
  return {
    name,
    description:
      "default settings: fdatasync before each acknowledgment, encryption, client sessions",
    unavailableReason: () => null,
    version: () => execFileSync(executable, ["version"], { encoding: "utf8" }).trim(),
    async start(context, setup, apis) {
      const options = { executable, nodes: setup.nodes };
      const deployments: Deployment[] = [];
      if (apis.includes("log")) {
        const cluster = await context.startCluster(options);
        deployments.push(
          await deploy(context, cluster, "log", { ...setup, client: "log", library }),
        );
      }
      if (apis.includes("http")) {
        const [port = 0] = await freePorts(1);
        const cluster = await context.startCluster({ ...options, http: port });
        const host = cluster.hosts[0]!.address;
        deployments.push(
          await deploy(context, cluster, "http", {
            ...setup,
            client: "raft over HTTP",
            host,
            port,
          }),
        );
      }
      if (apis.includes("etcd") || apis.includes("kv")) {
        const { cluster, servers } = await startStore(context, options);
        const { host, port } = servers[0]!;
        deployments.push(
          await deploy(context, cluster, "etcd", { ...setup, client: "go", host, port }),
        );
        if (apis.includes("kv"))
          deployments.push(
            await deploy(context, cluster, "kv", { ...setup, client: "kv", library }),
          );
      }
      return deployments;
    },
  };
}

async function deploy(
  context: ScenarioContext,
  cluster: BenchCluster,
  api: Api,
  options: DriverOptions,
): Promise<Deployment> {
  const restoreLeader = async () => {
    if ((await cluster.leader()).id !== 1) await cluster.administer(["transfer-leader", "1"]);
  };
  await restoreLeader();
  const driver = await DriverProcess.start(context, options, cluster.env);
  return { apis: [api], driver, hosts: cluster.hosts, pids: cluster.pids, restoreLeader };
}
