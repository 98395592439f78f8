/** The checks that decide whether a recovery may proceed. None of them changes anything. */

import { type Address, familyOf, isInNetwork, isLoopback, parseAddress } from "../../base/hosts.ts";
import type { NodeId } from "../../base/types.ts";
import type { ClusterStatus, DiscoveredCluster } from "../../client/types.ts";
import { awaitedSuccessorOf } from "../../node/recovery/successors.ts";
import type { NodeReport } from "../../formats/status-report.ts";
import { majorityOf } from "../../raft/membership.ts";
import { clusterIdOf, logIdOf } from "../../formats/cluster-id.ts";
import type { Identity } from "../../storage/directory/identity-file.ts";
import type { Inspection } from "../../storage/offline/inspect.ts";
import { OfflineLog } from "../../storage/offline/offline-log.ts";
import { ShortLogError } from "../../storage/offline/short-log.ts";
import { verifyDisk } from "../../storage/offline/verify.ts";
import type { LogLimits } from "../../storage/types.ts";
import type {
  HostNetwork,
  LogCorruption,
  RecoveryRefusal,
  RemainingNodes,
  Survivor,
} from "./types.ts";

/**
 * Reports whether a running cluster with our name may be the one that a recovery or a restore is
 * about to replace. A cluster with another key is a neighbor, unless a local node has its ID.
 *
 * @param localNodes - The identities of the nodes on this machine.
 * @param isKeyMissing - True if the data requires a cluster key, but the command has found none.
 *   Any key may then be the right one.
 */
export function mayBeOwnCluster(
  { keyDiffers, version, clusterId }: DiscoveredCluster,
  localNodes: readonly Identity[],
  isKeyMissing: boolean,
): boolean {
  // The keys of different protocol versions cannot be compared.
  if (!keyDiffers || version !== "same" || isKeyMissing) return true;
  return localNodes.some(
    ({ bootstrapRecord }) => bootstrapRecord !== null && clusterIdOf(bootstrapRecord) === clusterId,
  );
}

/** Reports whether a node has already been recovered, and has not run since. */
export function isJustRecovered({ identity, data, disk }: Survivor, limits: LogLimits): boolean {
  const { bootstrapRecord } = identity;
  const isInitialMember = bootstrapRecord?.initialMembers.some(
    (member) => member.incarnation === identity.incarnation,
  );
  if (isInitialMember !== true || bootstrapRecord?.predecessor?.index !== data.lastIndex)
    return false;
  // The log also ends there if the node has run, and has lost everything that it wrote.
  const log = OfflineLog.open(disk, undefined, limits);
  log?.close();
  return !(log?.corruption instanceof ShortLogError);
}

/**
 * Rejects a recovery if the other members may be unreachable only because this machine is not
 * connected to their network. Returns null otherwise.
 */
export function checkNetwork(
  { best, survivors, status }: RemainingNodes,
  { localAddresses, connected }: HostNetwork,
): RecoveryRefusal<never> | null {
  const isRemote = ({ host }: Address): boolean =>
    !isLoopback(host) && !localAddresses.includes(host);
  const responders = (status?.reports ?? []).filter(({ id }) => !isSurvivor(id, survivors));
  if (responders.some(({ address }) => isRemote(address))) return null;
  const known = [
    ...Object.entries(best.identity.addresses ?? {}).map(([id, text]) => ({
      id: Number(id),
      address: parseAddress(text),
    })),
    ...(status?.nodes ?? []),
  ];
  const hosts = known.flatMap(({ id, address }) =>
    address !== null && isRemote(address) && !isSurvivor(id, survivors) ? address.host : [],
  );
  const isOnLink = (host: string): boolean =>
    connected.some((network) => isInNetwork(host, network));
  if (hosts.length === 0 || hosts.some(isOnLink)) return null;
  const addresses = connected
    .map(({ address }) => address)
    .filter((address) => hosts.some((host) => familyOf(host) === familyOf(address)));
  return { type: "off network", hosts: [...new Set(hosts)], addresses };
}

/**
 * Rejects a recovery that is unnecessary or would lose entries needlessly. There are two cases:
 *
 * - A quorum of voters is reachable, so they will eventually elect a leader. The exception is when
 *   they have stopped voting because of a successor cluster, which the user may consider a mistake.
 * - Another reachable node has a more up-to-date log, even if that node cannot vote.
 *
 * @returns Null if neither applies.
 */
export function checkRecoveryIsNeeded<Node>({
  best,
  status,
}: RemainingNodes<Node>): RecoveryRefusal<Node> | null {
  if (status === null) return null;
  const isAbstaining = awaitedSuccessorOf(best.identity.successors) !== undefined;
  if (!isAbstaining && status.reachableVoters >= majorityOf(status.voters))
    return { type: "has quorum", status };
  const [newest] = reportsWithSameLog(status, best.identity).toSorted(compareLogs);
  if (newest === undefined || compareLogs(newest, best.data) >= 0) return null;
  return { type: "newer log", best, newest };
}

/**
 * Verifies the surviving node's entire log, of which a starting node reads only the end.
 *
 * Corruption must be found before the recovery, because the new cluster cannot repair its log from
 * nodes of the old cluster. Those nodes also compare only the ends of the logs before they advise a
 * wipe, so the user could delete the last intact copy.
 *
 * @returns Null if the log is intact.
 */
export function findCorruption(
  { disk, isRunning }: Survivor,
  limits: LogLimits,
): LogCorruption | null {
  const { files } = verifyDisk(disk, limits, isRunning);
  const corruptFiles = files.filter(({ state }) => state === "corrupt");
  if (corruptFiles.length === 0) return null;
  const unreadableFiles = corruptFiles.filter(({ isShort }) => isShort !== true);
  const isShort = unreadableFiles.length < corruptFiles.length;
  const last = unreadableFiles.at(-1);
  if (last === undefined)
    return { files: corruptFiles, isRecoverable: true, isShort, unreadable: null };
  // Recovery is impossible if a segment header or the newest segment is corrupt, because the end of
  // the log is then unknown.
  const newest = files.findLast(
    (file) => file.state === "in use" || file.isShort === true || file.entries > 0,
  );
  const isRecoverable =
    last !== newest && unreadableFiles.every(({ lastIndex }) => lastIndex !== null);
  const nextFileFrom = (last.lastIndex ?? 0) + 1;
  const intactFrom = last.corruptRange === undefined ? nextFileFrom : last.corruptRange.to + 1;
  return { files: corruptFiles, isRecoverable, isShort, unreadable: { intactFrom, nextFileFrom } };
}

/** The term and index of the last entry of a log. */
export type LogEnd = Pick<Inspection, "lastTerm" | "lastIndex">;

/** Compares two logs as voters do (§5.4.1), so that the more up-to-date log sorts first. */
export function compareLogs(a: LogEnd, b: LogEnd): number {
  return (b.lastTerm ?? 0) - (a.lastTerm ?? 0) || (b.lastIndex ?? 0) - (a.lastIndex ?? 0);
}

/**
 * Returns the reports of the reachable nodes that have a copy of this node's log. That includes
 * nodes of a cluster that was restored or recovered from the log, whose terms are higher.
 */
export function reportsWithSameLog(
  status: ClusterStatus | null,
  { bootstrapRecord }: Identity,
): readonly NodeReport[] {
  const logId = bootstrapRecord === null ? null : logIdOf(bootstrapRecord);
  return (status?.reports ?? []).filter(
    ({ clusterId, predecessor, lastIndex }) =>
      (predecessor?.clusterId ?? clusterId) === logId && lastIndex > 0,
  );
}

/** Reports whether node `id` is one of the survivors on this machine. */
export function isSurvivor(id: NodeId, survivors: readonly Survivor[]): boolean {
  return survivors.some(({ identity }) => identity.id === id);
}
