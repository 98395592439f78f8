/** Finds an etcd server on this machine that belongs to the cluster which the command addresses. */

import { isClusterName } from "../../base/limits.ts";
import { formatList } from "../../base/lists.ts";
import { DEFAULT_CALL_TIMEOUT_MS } from "../../client/options.ts";
import { advice } from "../../diagnostics/format.ts";
import { candidateClusters, ownLogIds } from "../../lookup/own-nodes.ts";
import type { ArgumentReader } from "../args/argument-reader.ts";
import { DEFAULT_ETCD_PORT } from "../args/options.ts";
import { parseEtcdPort } from "../args/values.ts";
import { type ClusterTarget, listOwnClusters, readTarget } from "../cluster/target.ts";
import type { CommandContext } from "../command.ts";
import { CommandError, EXIT } from "../exit-codes.ts";
import { listEtcdPorts } from "../host/etcd-ports.ts";
import { readOwnNodes } from "../host/local-nodes.ts";
import { type KvServer, readJson, sendRequest } from "./connection.ts";

const MAX_IDENTITY_BYTES = 4_096;

/** What listens on one port. */
type Occupant = { readonly port: number } & (
  | {
      readonly type: "server";
      readonly cluster: string;
      /** The ID of the log. Null if the server has not reached its cluster, or runs 1.1.0. */
      readonly logId: string | null;
    }
  | { readonly type: "nothing" | "unresponsive" | "other program" }
);

/** Searches for the server. Call it before each request that follows a long wait. */
export type FindServer = () => Promise<KvServer>;

/**
 * Chooses the cluster, and returns a function that finds a server of that cluster. The function
 * fails with exit code 3 if there is none.
 *
 * @throws {UsageError} If any option that the command has read is invalid.
 */
export async function createServerFinder(
  args: ArgumentReader,
  timeoutMs: number,
  context: CommandContext,
): Promise<FindServer> {
  const { machine } = context;
  const specifiedPort = args.read("etcd", parseEtcdPort, 0);
  args.throwIfInvalid();
  const knownPorts = (): readonly number[] =>
    specifiedPort === 0 ? listEtcdPorts(machine) : [specifiedPort];
  // Choose the same cluster as other commands do. Without a running node, also consider the servers
  // that the user has started or named, but not whichever server has the default port.
  const nodes = specifiedPort === 0 ? readOwnNodes(machine) : [];
  let candidates = listOwnClusters(machine);
  if (!nodes.some(({ isRunning }) => isRunning) && args.text("cluster") === null) {
    const found = await Promise.all(
      knownPorts().map((port) => probe(port, DEFAULT_CALL_TIMEOUT_MS)),
    );
    const served = found.flatMap((each) => (each.type === "server" ? each.cluster : []));
    if (served.length > 0) candidates = candidateClusters(nodes, served);
    // If the specified port is wrong, the error should say so instead of asking for a cluster.
    else if (specifiedPort !== 0 && new Set(candidates).size > 1) candidates = [];
  }
  const target = readTarget(args, context, candidates, true);
  return async () => {
    const ports = new Set([...knownPorts(), specifiedPort || DEFAULT_ETCD_PORT]);
    const probes = [...ports].map((port) =>
      probe(port, Math.max(timeoutMs, DEFAULT_CALL_TIMEOUT_MS)),
    );
    // Another user of this machine may serve an unrelated cluster that has the same name.
    const logIds = specifiedPort === 0 ? ownLogIds(readOwnNodes(machine), target.cluster) : [];
    const isOwn = (occupant: Occupant): boolean =>
      occupant.type === "server" &&
      occupant.cluster === target.cluster &&
      (occupant.logId === null || logIds.length === 0 || logIds.includes(occupant.logId));
    // Take the first match, so that a port that does not respond causes no delay.
    const match = await new Promise<Occupant | null>((resolve) => {
      const checks = probes.map((each) => each.then((found) => isOwn(found) && resolve(found)));
      void Promise.all(checks).then(() => resolve(null));
    });
    if (match !== null) return { port: match.port, timeoutMs, suggestions: target.suggestions };
    const otherPorts = listEtcdPorts(machine).filter((port) => !ports.has(port));
    const others = await Promise.all(
      otherPorts.map((port) => probe(port, DEFAULT_CALL_TIMEOUT_MS)),
    );
    const ownPorts = others.filter(isOwn).map(({ port }) => port);
    throw noServerError(target, await Promise.all(probes), specifiedPort, ownPorts);
  };
}

/** Asks the program on `port` for its cluster. Never rejects. */
async function probe(port: number, timeoutMs: number): Promise<Occupant> {
  const timeout = AbortSignal.timeout(timeoutMs);
  try {
    const response = await sendRequest(port, "/raft", null, timeout);
    const body = (await readJson(response, MAX_IDENTITY_BYTES)) as Record<string, unknown> | null;
    const cluster = body?.["raftCluster"];
    const logId = typeof body?.["logId"] === "string" ? body["logId"] : null;
    return isClusterName(cluster)
      ? { port, type: "server", cluster, logId }
      : { port, type: "other program" };
  } catch (error) {
    if (timeout.aborted) return { port, type: "unresponsive" };
    const isRefused = (error as NodeJS.ErrnoException).code === "ECONNREFUSED";
    return { port, type: isRefused ? "nothing" : "other program" };
  }
}

/** Explains a failed search. `ownPorts` holds the other ports on which the cluster has a server. */
function noServerError(
  { cluster, suggestions }: ClusterTarget,
  occupants: readonly Occupant[],
  specifiedPort: number,
  ownPorts: readonly number[],
): CommandError {
  const port = specifiedPort || DEFAULT_ETCD_PORT;
  const isFree = occupants.some((each) => each.port === port && each.type === "nothing");
  const start = !isFree ? "etcd 0" : port === DEFAULT_ETCD_PORT ? "etcd" : `etcd ${port}`;
  const where = specifiedPort === 0 ? "on this machine" : `on port ${specifiedPort}`;
  const useAdvice = [
    `Nothing was changed. This machine serves that cluster on ${ownPorts.length === 1 ? "port" : "ports"} ${formatList(ownPorts.map(String))}. Use --etcd ${ownPorts[0]}.`,
  ];
  const startAdvice = [
    advice(
      `Nothing was changed. To start a server${isFree ? "" : " on a free port"}, run this in another terminal:`,
      suggestions.command(start),
    ),
    `To start one together with a node, add --etcd ${isFree ? port : "PORT"} to 'raft up'.`,
  ];
  const lines = [
    `found no etcd server of cluster "${cluster}" ${where}`,
    ...occupants.flatMap((occupant) => describeOccupant(occupant, cluster)),
    ...(ownPorts.length > 0 ? useAdvice : startAdvice),
  ];
  return new CommandError(lines.join("\n"), EXIT.unreachable, { code: "NO_SERVER" });
}

function describeOccupant(occupant: Occupant, ownCluster: string): readonly string[] {
  const { port } = occupant;
  switch (occupant.type) {
    case "nothing":
      return [];
    case "unresponsive":
      return [`The program on port ${port} does not respond.`];
    case "other program":
      return [`Port ${port} belongs to another program, such as etcd itself.`];
    case "server":
      return [
        occupant.cluster === ownCluster
          ? `The server on port ${port} belongs to another cluster with the same name as that of your nodes. To use it, add --etcd ${port}.`
          : `The server on port ${port} belongs to cluster "${occupant.cluster}". To use it, add --cluster ${occupant.cluster}.`,
      ];
  }
}
