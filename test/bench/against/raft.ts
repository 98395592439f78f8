/** Runs raft for a comparison, with default settings. */
import { execFileSync } from "node:child_process";
import { executable as ownExecutable } from "../../support/e2e/process-fixture.ts";
import { until } from "../../support/e2e/wait.ts";
import { type BenchAccess, type BenchCluster, HTTP_TOKEN } from "../cluster.ts";
import { freePorts } from "../free-ports.ts";
import { startStore } from "../kv/start-store.ts";
import type { ScenarioContext } from "../scenario.ts";
import {
  type DriverOptions,
  DriverProcess,
  LIBRARY,
  PACKAGED_LIBRARY,
  toEndpoint,
} from "./driver-process.ts";
import { type Api, APIS } from "./plan.ts";
import { type ComparedSystem, type Deployment, leaderFirst } from "./system.ts";

/**
 * Returns the system for one build of raft. The log and the store get separate clusters, because
 * the store's servers would otherwise have to read past the entries of the log's rows.
 *
 * @param library - The path of the module that exports the build's `RaftClient`. Node.js is
 *   measured only with the library of this checkout, because no other one is packaged.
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
      const deployLibrary = async (cluster: BenchCluster, id: number, client: "log" | "kv") => {
        const inBun = { ...setup, client, library };
        const inNode = { ...inBun, library: PACKAGED_LIBRARY, inNode: true };
        if (apis.includes(client))
          deployments.push(await deploy(context, cluster, id, client, inBun));
        if (apis.includes(`${client}-node`) && library === LIBRARY)
          deployments.push(await deploy(context, cluster, id, `${client}-node`, inNode));
      };
      if (apis.includes("log") || apis.includes("log-node")) {
        const cluster = await context.startCluster(options);
        const { id } = await cluster.leader();
        await deployLibrary(cluster, id, "log");
      }
      if (apis.includes("http")) {
        const httpPorts = await freePorts(setup.nodes);
        const cluster = await context.startCluster({ ...options, httpPorts });
        const { id } = await cluster.leader();
        const address = { host: cluster.hosts[id - 1]!.address, port: httpPorts[id - 1]! };
        const isListening = () => fetch(`http://${address.host}:${address.port}`).catch(() => null);
        await until("the HTTP gateway listens", isListening);
        const client = { client: "raft over HTTP", token: HTTP_TOKEN, ...address } as const;
        deployments.push(await deploy(context, cluster, id, "http", { ...setup, ...client }));
      }
      if (apis.some((api) => APIS[api].data === "store")) {
        const { cluster, servers } = await startStore(context, options);
        const { id } = await cluster.leader();
        const endpoints = [toEndpoint(servers[id - 1]!)];
        // The Go client also creates the keys for `client.kv`.
        deployments.push(
          await deploy(context, cluster, id, "etcd", { ...setup, client: "go", endpoints }),
        );
        await deployLibrary(cluster, id, "kv");
      }
      return deployments;
    },
  };
}

/**
 * The other ways in which a client gets access to this build's log. In the system "raft", it calls
 * nodes with `--insecure` from a machine without a member.
 */
export const ACCESS_MODES: readonly ComparedSystem[] = [
  accessSystem("with-key", "a cluster key", "key", null),
  accessSystem("member", "no key, and the client on a follower's machine", "default", 2),
  accessSystem(
    "non-member",
    "no key, and the client on a machine without a member",
    "default",
    null,
  ),
];

/** @param clientNodeId - The node on whose host the client runs, or null for the clients' host. */
function accessSystem(
  name: string,
  description: string,
  access: BenchAccess,
  clientNodeId: number | null,
): ComparedSystem {
  return {
    ...raftSystem(name, ownExecutable, LIBRARY),
    description,
    async start(context, setup, apis) {
      if (!apis.includes("log")) return [];
      const cluster = await context.startCluster({ nodes: setup.nodes, access });
      if (cluster.isLoopback && access !== "key")
        throw new Error(`${name} needs network namespaces, so run as root and without --loopback`);
      const options = { ...setup, client: "log", library: LIBRARY } as const;
      const host = clientNodeId === null ? undefined : cluster.hosts[clientNodeId - 1];
      // The first node leads, because it has neither the client nor `--insecure`.
      return [await deploy(context, cluster, 1, "log", options, host?.wrapper)];
    },
  };
}

async function deploy(
  context: ScenarioContext,
  cluster: BenchCluster,
  leaderId: number,
  api: Api,
  options: DriverOptions,
  wrapper?: readonly string[],
): Promise<Deployment> {
  const isRestored = async () => {
    if ((await cluster.leader()).id === leaderId) return true;
    context.reportProgress(`another node leads; making node ${leaderId} the leader`);
    await cluster
      .administer(["transfer-leader", String(leaderId)])
      .catch((error: unknown) => context.reportProgress(String(error)));
    return false;
  };
  return {
    apis: [api],
    driver: await DriverProcess.start(context, options, cluster.env, wrapper),
    hosts: cluster.hosts,
    pids: leaderFirst(cluster.pids, leaderId - 1),
    restoreLeader: async () => void (await until(`node ${leaderId} is the leader`, isRestored)),
  };
}
