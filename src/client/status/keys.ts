/** Judges the state of a key rotation from the members' reports. Performs no I/O. */

import type { NodeId } from "../../base/types.ts";
import type { Diagnostic } from "../../diagnostics/diagnostics.ts";
import type { KeyRotationDiagnostic, NodeKeys, OtherKey } from "../../diagnostics/messages/keys.ts";
import {
  MAX_NAMED_CLIENTS,
  NO_KEY_FINGERPRINT,
  type NodeReport,
  type ServiceReport,
} from "../../formats/status-report.ts";
import { type Fingerprints, hasDroppedKeyOf } from "../../network/transport/key-change.ts";
import { memberReports } from "./reports.ts";
import type { ClusterStatus } from "../types.ts";

/** The part of a cluster's status that shows who its members are, and which keys they have. */
type Membership = Pick<ClusterStatus, "bootstrapped" | "nodes" | "reports">;

/**
 * Returns the keys of the members that have responded, and the IDs of the other members. Before the
 * bootstrap, every node counts as a member.
 */
export function listMemberKeys({ bootstrapped, nodes: rows, reports }: Membership) {
  const members = (bootstrapped ? memberReports(reports) : reports).toSorted((a, b) => a.id - b.id);
  const nodes = members.flatMap(keysOf);
  const unknown = rows
    .filter(
      ({ id, member }) =>
        (member !== "none" || !bootstrapped) && !nodes.some((node) => node.id === id),
    )
    .map(({ id }) => id);
  return { nodes, unknown };
}

/**
 * Returns the state of the key rotation, or null if no member that has responded is in one, and no
 * other node accepts a key that a member has dropped. The result does not depend on the key of the
 * client that has collected the reports.
 */
export function diagnoseKeyRotation(status: Membership): KeyRotationDiagnostic | null {
  const { nodes: members, unknown } = listMemberKeys(status);
  // A rotation does not wait for a non-member. But if it keeps the previous key, its gateway admits
  // that key's certificates, and reaches the members with the new key.
  const others = status.reports
    .flatMap(keysOf)
    .filter(({ id }) => !members.some((member) => member.id === id))
    .filter((node) => members.some((member) => hasDroppedKeyOf(member, node)));
  const nodes = [...members, ...others];
  const rotating = nodes.filter(({ previous }) => previous !== null);
  const [first] = rotating;
  if (first === undefined) return null;
  const clients = listPreviousKeyClients(status.reports);
  const common = { type: "key rotation", nodes, unknown, clients } as const;
  const ahead = nodes.filter((node) => rotating.some((other) => hasDroppedKeyOf(node, other)));
  // One of those nodes may already have begun the next rotation.
  const source = ahead.find(({ previous }) => previous !== null) ?? ahead[0];
  if (source !== undefined) return { ...common, step: "drop", source };
  if (rotating.some(({ current }) => current !== first.current))
    return { ...common, step: "conflict", source: first };
  if (rotating.length < nodes.length) return { ...common, step: "distribute", source: first };
  return { ...common, step: unknown.length > 0 ? "wait" : "finish", source: first };
}

/**
 * Returns a warning for each TLS port that trusts the CA of a key which its own node has dropped.
 * A port follows its node, and reports that, with a delay.
 */
export function diagnoseLaggingPorts({ reports }: Membership): readonly Diagnostic[] {
  return reports.flatMap(({ id, keys, services = [] }) =>
    services.flatMap(({ kind, tls }): Diagnostic | [] => {
      if (keys?.previous !== null || tls?.previousKeyClients === undefined) return [];
      const text = `its ${kind === "store" ? "etcd" : "HTTP"} port may still accept the certificates of the previous cluster key\nThis normally ends within a few seconds. If it does not, restart the node.`;
      return { type: "node warning", id, text };
    }),
  );
}

/** Reports whether a node or one of its ports accepts a key that a member has dropped. */
export function acceptsDroppedKey(status: Membership): boolean {
  return diagnoseKeyRotation(status)?.step === "drop" || diagnoseLaggingPorts(status).length > 0;
}

/**
 * Returns the members that have not shown that they and their ports have finished `rotation`. After
 * the rotation to a first key, that includes a member whose etcd port is open to everyone.
 */
export function listMembersInRotation(
  status: Membership,
  rotation: Fingerprints,
): readonly NodeId[] {
  const { nodes, unknown } = listMemberKeys(status);
  const isPortBehind = ({ tls, access }: ServiceReport): boolean =>
    tls?.previousKeyClients !== undefined ||
    (access === "insecure" && rotation.previous === NO_KEY_FINGERPRINT);
  const withPortBehind = status.reports.filter(({ services }) => services?.some(isPortBehind));
  const behind = nodes.filter(
    (node) => !hasDroppedKeyOf(node, rotation) || withPortBehind.some(({ id }) => id === node.id),
  );
  return [...behind.map(({ id }) => id), ...unknown].toSorted((a, b) => a - b);
}

/** Reports whether the key file of a member has missed a step that its node has taken. */
export function hasOutdatedKeyFile({ reports }: Pick<ClusterStatus, "reports">): boolean {
  return memberReports(reports).some(({ keys }) => keys?.isFileOutdated === true);
}

/** Returns those previous keys of `nodes` that a member in `reports` has dropped. */
export function listDroppedKeys(
  reports: readonly NodeReport[],
  nodes: readonly Fingerprints[],
): readonly string[] {
  const members = reports.filter(({ state }) => state === "member").flatMap(keysOf);
  return nodes.flatMap((node) =>
    members.some((member) => hasDroppedKeyOf(member, node)) ? (node.previous ?? []) : [],
  );
}

/** Returns the evidence that member `id` is running with another cluster key, if there is any. */
export function findOtherKey(
  id: NodeId,
  status: Pick<ClusterStatus, "leader" | "reports">,
): OtherKey | undefined {
  const hasLeader = status.leader !== null;
  for (const { id: witnessId, keys } of status.reports) {
    const other = keys?.otherKeys?.find((node) => node.id === id);
    if (keys === undefined || other === undefined) continue;
    const leader = other.hasLeader === hasLeader ? null : hasLeader ? "witness" : "member";
    return {
      fingerprint: other.fingerprint,
      witness: { id: witnessId, current: keys.current },
      leader,
    };
  }
  return undefined;
}

function keysOf({ id, keys }: NodeReport): NodeKeys | [] {
  if (keys === undefined) return [];
  return { id, current: keys.current, previous: keys.previous, file: keys.file };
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
