/**
 * Defines what the members of a cluster remember about each other's TCP ports. A replaced node
 * knows nothing of its predecessor's options, so only these records can show that it lacks a port.
 */

import { isLoopback } from "../base/hosts.ts";
import { MAX_MEMBERS } from "../base/limits.ts";
import {
  choice,
  id16,
  list,
  nodeId,
  nullable,
  struct,
  text,
  uint,
  type ValueOf,
} from "../base/schema.ts";

/** The options of `raft up` that open a port for clients. */
export const PORT_OPTIONS = ["etcd", "http"] as const;
/** The schema of {@link PortOption}. */
export const portOption = choice(...PORT_OPTIONS);
/** The option of `raft up` that opens a port. */
export type PortOption = ValueOf<typeof portOption>;

/** The options of `raft up` that decide how clients use each port. */
export const RELATED_OPTIONS = {
  etcd: ["etcd-advertise", "etcd-insecure", "tls-cert", "tls-key", "tls-ca"],
  http: ["http-token-file", "http-tls", "tls-cert", "tls-key", "tls-ca"],
} as const;

/** The related options without which a port rejects the clients that were set up for them. */
const ACCESS_OPTIONS = ["tls-cert", "etcd-insecure", "http-tls", "http-token-file"] as const;

const portRecord = struct({
  id: nodeId,
  incarnation: id16,
  option: portOption,
  /** The address that was last open. Null if the operator has given the option the value "off". */
  address: nullable(struct({ host: text(256), port: uint })),
  /** The related options that the node had, without their values. */
  related: list(choice(...RELATED_OPTIONS.etcd, "http-token-file", "http-tls"), 8),
});
/** The last known setting of one port of one data directory. */
export type PortRecord = ValueOf<typeof portRecord>;
/** A port that a node was started with, or told not to have. */
export type PortSetting = Omit<PortRecord, "id" | "incarnation">;

/** The limit on the records of a node: for each port, one of each member and of its predecessor. */
export const MAX_PORT_RECORDS = 2 * PORT_OPTIONS.length * (MAX_MEMBERS + 1);
/** The schema of the records that a node stores and reports. */
export const portRecords = list(portRecord, MAX_PORT_RECORDS);

/**
 * Returns the record of a predecessor of `node` whose clients `node` does not serve, because it has
 * no such port, has it only on loopback, or lacks an option that those clients need. Returns
 * undefined if there is none, or if the operator has turned the port off.
 *
 * @param records - The records, of which the first one for a data directory counts.
 */
export function findUnservedPort(
  records: readonly PortRecord[],
  node: Pick<PortRecord, "id" | "incarnation">,
  option: PortOption,
): PortRecord | undefined {
  const matching = records.filter((record) => record.id === node.id && record.option === option);
  const own = matching.find(({ incarnation }) => incarnation === node.incarnation);
  if (own?.address === null) return undefined;
  return matching.find((record) => {
    if (record.incarnation === node.incarnation || record.address === null) return false;
    if (own === undefined || (isOnLoopback(own) && !isOnLoopback(record))) return true;
    return findLackedOption(record, own) !== undefined;
  });
}

/**
 * Returns an option with which the clients of `earlier` were authenticated, and which `current`
 * lacks. Returns undefined if there is none, or unless both ports are open to other machines.
 */
export function findLackedOption(
  earlier: PortSetting,
  current: PortSetting,
): PortSetting["related"][number] | undefined {
  if (isOnLoopback(earlier) || isOnLoopback(current)) return undefined;
  return ACCESS_OPTIONS.find(
    (name) => earlier.related.includes(name) && !current.related.includes(name),
  );
}

function isOnLoopback({ address }: PortSetting): boolean {
  return address !== null && isLoopback(address.host);
}
