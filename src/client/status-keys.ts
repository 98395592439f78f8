/** Judges the state of a key rotation from the members' reports. Performs no I/O. */

import type { KeyRotationDiagnostic, NodeKeys } from "../diagnostics/messages/keys.ts";
import { MAX_NAMED_CLIENTS, type NodeReport } from "../protocol/status-report.ts";
import { memberReports } from "./status-reports.ts";
import type { ClusterStatus } from "./types.ts";

/** The part of a cluster's status that shows who its members are, and which keys they have. */
type Membership = Pick<ClusterStatus, "bootstrapped" | "nodes" | "reports">;

/**
 * Returns the keys of the members that have responded, and the IDs of the other members. Before the
 * bootstrap, every node counts as a member.
 */
export function listMemberKeys({ bootstrapped, nodes: rows, reports }: Membership) {
  const members = (bootstrapped ? memberReports(reports) : reports).toSorted((a, b) => a.id - b.id);
  const nodes = members.flatMap(({ id, keys }): NodeKeys | [] =>
    keys === undefined
      ? []
      : { id, current: keys.current, previous: keys.previous, file: keys.file },
  );
  const unknown = rows
    .filter(
      ({ id, member }) =>
        (member !== "none" || !bootstrapped) && !nodes.some((node) => node.id === id),
    )
    .map(({ id }) => id);
  return { nodes, unknown };
}

/**
 * Returns the state of the key rotation, or null if no member that has responded is in one. The
 * result does not depend on the key of the client that has collected the reports.
 */
export function diagnoseKeyRotation(status: Membership): KeyRotationDiagnostic | null {
  const { nodes, unknown } = listMemberKeys(status);
  const rotating = nodes.filter(({ previous }) => previous !== null);
  const [first] = rotating;
  if (first === undefined) return null;
  const clients = listPreviousKeyClients(status.reports);
  const common = { type: "key rotation", nodes, unknown, clients } as const;
  // A node has dropped a key if it has that key's successor, but not the key itself.
  const ahead = nodes.filter((node) =>
    rotating.some(({ current, previous }) => accepts(node, current) && !accepts(node, previous)),
  );
  // One of those nodes may already have begun the next rotation.
  const source = ahead.find(({ previous }) => previous !== null) ?? ahead[0];
  if (source !== undefined) return { ...common, step: "drop", source };
  if (rotating.some(({ current }) => current !== first.current))
    return { ...common, step: "conflict", source: first };
  if (rotating.length < nodes.length) return { ...common, step: "distribute", source: first };
  return { ...common, step: unknown.length > 0 ? "wait" : "finish", source: first };
}

/** Reports whether a member accepts a key that another member has dropped. */
export function acceptsDroppedKey(status: Membership): boolean {
  return diagnoseKeyRotation(status)?.step === "drop";
}

function accepts({ current, previous }: NodeKeys, fingerprint: string | null): boolean {
  return fingerprint === current || fingerprint === previous;
}

/** Describes the clients that have recently used the previous key or one of its certificates. */
function listPreviousKeyClients(reports: readonly NodeReport[]): readonly string[] {
  const distinct = (names: readonly string[]) => [...new Set(names)].slice(0, MAX_NAMED_CLIENTS);
  const hosts = distinct(reports.flatMap(({ keys }) => keys?.previousKeyHosts ?? []));
  const ports = reports.flatMap(({ services = [] }) => services.flatMap(({ tls }) => tls ?? []));
  const names = distinct(ports.flatMap(({ previousKeyClients = [] }) => previousKeyClients));
  return [
    ...names.map((name) => `the certificate "${name}"`),
    ...hosts.map((host) => `a client at ${host}`),
  ];
}
