/**
 * Tells the reader of `raft status` which members lack a port that others have, and who can reach
 * the data without the credentials that the cluster seems to require. The operator may have chosen
 * each of these setups, so none fails the check.
 */

import { isLoopback, parseIp } from "../../base/hosts.ts";
import { formatNodes } from "../../base/lists.ts";
import { listServices, type ServiceRow } from "../../client/status/services.ts";
import type { Diagnosis } from "../../diagnostics/ranking.ts";
import type { NodeReport } from "../../formats/status-report.ts";

/** Reports each of `--etcd` and `--http` that only some of the members serve. */
export function diagnoseUnevenPorts(members: readonly NodeReport[]): readonly Diagnosis[] {
  // The ports of `raft up --local` belong to the whole cluster.
  if (members.some(({ isInLocalCluster }) => isInLocalCluster === true)) return [];
  const ids = members.map(({ id }) => id).toSorted((a, b) => a - b);
  const ports = listServices(members).filter(({ address }) => address !== null);
  return Object.entries({ store: "--etcd", http: "--http" }).flatMap(([kind, option]) => {
    const serving = ids.filter((id) => ports.some((it) => it.node === id && it.kind === kind));
    const others = ids.filter((id) => !serving.includes(id));
    if (serving.length === 0 || others.length === 0) return [];
    const message = `only some members serve ${option}: it is on for ${formatNodes(serving)}, and off for ${formatNodes(others)}`;
    return { type: "uneven ports", message } as const;
  });
}

/** Reports each kind of access to the data that the cluster key or a port does not prevent. */
export function diagnoseOpenPorts(reports: readonly NodeReport[]): readonly Diagnosis[] {
  const services = listServices(reports);
  // During the rotation to a first key, one node that accepts clients without a key is enough.
  const isKeyless = reports.some(({ auth }) => auth === "none");
  const diagnoses: Diagnosis[] = [];
  const add = (matches: (service: ServiceRow) => boolean, format: (ports: string) => string) => {
    const ports = formatPorts(services.filter(matches));
    if (ports !== "") diagnoses.push({ type: "open port", message: format(ports) });
  };
  add(
    ({ access }) => access === "insecure",
    (ports) =>
      `anyone who can reach ${ports} can read and write all keys, because of --etcd-insecure\nTo require client certificates, see 'raft help etcd security'.`,
  );
  if (isKeyless)
    add(
      ({ access }) => access === "certificate" || access === "token",
      (ports) =>
        `clients without a cluster key can bypass the authentication of ${ports} with raft's own commands\nTo require a cluster key, follow 'raft help security rotate-the-cluster-key' to its end.`,
    );
  else
    add(
      ({ access, checksUsers }) => access === "local" && checksUsers !== true,
      (ports) => `every user of the same machine can use ${ports} without the cluster key`,
    );
  return diagnoses;
}

/**
 * Notes the nodes that run with `--insecure`, each of which opens the whole cluster. The option has
 * no effect on a node that requires a key.
 */
export function noteInsecureNodes(reports: readonly NodeReport[]): readonly Diagnosis[] {
  const open = reports.filter(({ isInsecure, auth }) => isInsecure === true && auth === "none");
  if (open.length === 0) return [];
  const nodes = formatNodes(open.map(({ id }) => id).toSorted((a, b) => a - b));
  const message = `--insecure is on for ${nodes}, so anyone who can reach ${open.length === 1 ? "it" : "one of them"} can read and write all data of the cluster`;
  return [{ type: "open port", message }];
}

/**
 * Notes the HTTP ports of a cluster with a key that show /status and /metrics to the network. That
 * is how Prometheus is meant to reach them, and they contain no data, so it counts as no problem.
 */
export function notePublicMetrics(reports: readonly NodeReport[]): readonly Diagnosis[] {
  const ports = formatPorts(listServices(reports).filter(isPlainHttpOnNetwork));
  if (ports === "" || reports.some(({ auth }) => auth === "none")) return [];
  return [
    { type: "open port", message: `anyone who can reach ${ports} can read /status and /metrics` },
  ];
}

function isPlainHttpOnNetwork({ kind, access, address }: ServiceRow): boolean {
  if (kind !== "http" || (access !== "token" && access !== "local")) return false;
  return !isLoopback(parseIp(URL.parse(address ?? "")?.hostname ?? "") ?? "");
}

/** Returns a text such as "the etcd port of nodes 1, 2 and the HTTP port of node 1". */
function formatPorts(services: readonly ServiceRow[]): string {
  return Object.entries({ store: "etcd", http: "HTTP" })
    .flatMap(([kind, name]) => {
      const ids = services.flatMap((service) => (service.kind === kind ? service.node : []));
      const nodes = `node${ids.length === 1 ? "" : "s"} ${ids.toSorted((a, b) => a - b).join(", ")}`;
      return ids.length === 0 ? [] : `the ${name} port of ${nodes}`;
    })
    .join(" and ");
}
