/**
 * Tells the reader of `raft status` who can reach the data without the credentials that the cluster
 * seems to require. The operator may have chosen each of these setups, so none fails the check.
 */

import { isLoopback } from "../../base/hosts.ts";
import { listServices, type ServiceRow } from "../../client/status-services.ts";
import { labeled } from "../../diagnostics/format.ts";
import type { NodeReport } from "../../protocol/status-report.ts";

/** Returns a paragraph for each kind of access that the cluster key or a port does not prevent. */
export function formatOpenPorts(reports: readonly NodeReport[]): readonly string[] {
  const services = listServices(reports);
  // During the rotation to a first key, one node that accepts clients without a key is enough.
  const isKeyless = reports.some(({ auth }) => auth === "none");
  const paragraphs: string[] = [];
  const add = (matches: (service: ServiceRow) => boolean, format: (ports: string) => string) => {
    const ports = formatPorts(services.filter(matches));
    if (ports !== "") paragraphs.push(format(ports));
  };
  add(
    ({ access }) => access === "insecure",
    (ports) =>
      labeled(
        "warning",
        `anyone who can reach ${ports} can read and write all keys, because of --etcd-insecure\nTo require client certificates, see 'raft help etcd security'.`,
      ),
  );
  if (isKeyless) {
    add(
      ({ access }) => access === "certificate" || access === "token",
      (ports) =>
        labeled(
          "warning",
          `raft's own commands can bypass the authentication of ${ports}, because the cluster accepts clients without a key\nTo require one, follow 'raft help operations rotate-the-cluster-key' to its end.`,
        ),
    );
    return paragraphs;
  }
  add(
    ({ access }) => access === "local",
    (ports) => `Every user of the same machine can use ${ports} without the cluster key.`,
  );
  add(
    isPlainHttpOnNetwork,
    (ports) => `Anyone who can reach ${ports} can read /status and /metrics.`,
  );
  return paragraphs;
}

function isPlainHttpOnNetwork({ kind, access, address }: ServiceRow): boolean {
  if (kind !== "http" || (access !== "token" && access !== "local")) return false;
  return !isLoopback(URL.parse(address ?? "")?.hostname ?? "");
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
