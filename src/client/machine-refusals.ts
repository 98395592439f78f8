/**
 * Decides what a client does if a node of a cluster without a key refuses this machine, because it
 * knows of no member here. Performs no I/O.
 *
 * The nodes can disagree. Behind NAT or in a container, each sees the client under another address.
 * The client therefore tries every node, and lets one that accepts it forward its writes. It may
 * not have discovered them all, so it asks each for a status report, and dials the members in it.
 * If all refuse, that is final, unless this machine is likely to be accepted soon.
 */

import { type Address, isLoopback } from "../base/hosts.ts";
import { formatNodes } from "../base/lists.ts";
import type { MonotonicMs, NodeId } from "../base/types.ts";
import { leastOperationOf } from "../formats/permissions.ts";
import type { Request } from "../formats/requests.ts";
import {
  FOREIGN_ADMIN_DETAIL,
  FOREIGN_MACHINE_DETAIL,
  type Rejection,
} from "../formats/responses.ts";
import type { NodeReport } from "../formats/status-report.ts";
import type { NodeConnection } from "../network/transport/types.ts";
import type { Call } from "./call.ts";
import { SUSPICION_MS } from "./failure-detector.ts";

/** The time for which the client avoids a node that has refused it, and relies on its report. */
const AVOID_MS = 5_000;
/**
 * The time for which a report of an absent member holds. It outlasts the reporting node's last
 * refusal, so that the client tries that node again if the member has started in between.
 */
const ABSENCE_REPORT_MS = 2 * AVOID_MS;
/** The time for which the list of local nodes is cached, because it is read from the disk. */
const LOCAL_NODES_CACHE_MS = 1_000;

/** Remembers which nodes have refused this machine. */
export class MachineRefusals {
  readonly #listLocalNodes: () => readonly NodeId[];
  readonly #refusedMs = new WeakMap<NodeConnection, MonotonicMs>();
  #localNodes = { ids: [] as readonly NodeId[], untilMs: -Infinity };
  /** The time of the latest status query to each node whose report the client is waiting for. */
  readonly #queriedMs = new WeakMap<NodeConnection, MonotonicMs>();
  /** The time at which each node has answered such a query. */
  readonly #reportedMs = new WeakMap<NodeConnection, MonotonicMs>();
  readonly #nodesToQuery: NodeConnection[] = [];
  /** The time at which the client has last dialed the members in a report. */
  #dialedMs: MonotonicMs = -Infinity;
  /** Whether a node has ever served data to this client. */
  #wasServed = false;
  /** The time until which this machine counts as that of an absent member. */
  #absentUntilMs: MonotonicMs = -Infinity;
  /** The latest refusal after which no node was left to try. Null if data was served since. */
  #unanimous: { readonly text: string; readonly atMs: MonotonicMs } | null = null;

  /** @param listLocalNodes - Returns the IDs of the cluster's nodes that have data here. */
  constructor(listLocalNodes: () => readonly NodeId[] = () => []) {
    this.#listLocalNodes = listLocalNodes;
  }

  /** Reports whether a node has recently refused this machine. */
  isRefusing(node: NodeConnection, nowMs: MonotonicMs): boolean {
    return nowMs < (this.#refusedMs.get(node) ?? -Infinity) + AVOID_MS;
  }

  /** Returns the nodes that the client must now ask for a status report, because all refuse it. */
  takeNodesToQuery(): readonly NodeConnection[] {
    return this.#nodesToQuery.splice(0);
  }

  /**
   * Handles a node's own status report. Returns the addresses in it that the client must dial
   * because of a refusal.
   */
  handleReport(
    { peers, absentMemberId }: NodeReport,
    from: NodeConnection,
    nowMs: MonotonicMs,
  ): readonly Address[] {
    // The word of one node is enough, because another may know that member under another address.
    if (absentMemberId !== undefined) this.#absentUntilMs = nowMs + ABSENCE_REPORT_MS;
    if (!this.#queriedMs.delete(from)) return [];
    this.#reportedMs.set(from, nowMs);
    this.#dialedMs = nowMs;
    const addresses = peers.flatMap(({ member, address }) => (member ? (address ?? []) : []));
    return addresses.filter(({ host }) => !isLoopback(host));
  }

  /** Records that a request has succeeded. */
  handleSuccess(request: Request): void {
    if (leastOperationOf(request) !== "data") return;
    this.#wasServed = true;
    this.#unanimous = null;
  }

  /**
   * Returns the rejection that the call should act on. A refusal of this machine becomes "busy" if
   * another attempt can succeed. Any other rejection is returned unchanged.
   *
   * @param listCandidates - Returns the responsive nodes that could serve the call.
   */
  handleRejection(
    rejection: Rejection,
    from: NodeConnection,
    { startedMs }: Call,
    listCandidates: () => readonly NodeConnection[],
    nowMs: MonotonicMs,
  ): Rejection {
    // A removed node serves no machine, so it must not count as a node that is left to try.
    if (rejection.code === "not member") this.#refusedMs.set(from, nowMs);
    const isAboutData = rejection.number === FOREIGN_MACHINE_DETAIL;
    if (
      rejection.code !== "forbidden" ||
      !(isAboutData || rejection.number === FOREIGN_ADMIN_DETAIL)
    )
      return rejection;
    this.#refusedMs.set(from, nowMs);
    const ids = isAboutData ? this.#localNodeIds(nowMs) : [];
    const text =
      ids.length > 0 ? `${rejection.text}\n${formatLocalNodeAdvice(ids)}` : rejection.text;
    const nodes = [from, ...listCandidates()];
    const isUnanimous = nodes.every((node) => this.isRefusing(node, nowMs));
    if (isUnanimous) this.#unanimous = { text, atMs: nowMs };
    const awaitsReport = isUnanimous && this.#requestReports(nodes, nowMs);
    // A new client may still be connecting to the other nodes. One that was served before is on a
    // machine whose address has changed, or whose member has been removed.
    const isConnecting = nowMs - Math.max(startedMs, this.#dialedMs) < SUSPICION_MS.suspect;
    // After a boot, a program can start before the node, whose data only its owner can see.
    const awaitsNode = ids.length > 0 || nowMs < this.#absentUntilMs;
    const maySucceed =
      !isUnanimous ||
      awaitsReport ||
      isConnecting ||
      (isAboutData && (awaitsNode || this.#wasServed));
    return maySucceed ? { ...rejection, code: "busy", text } : rejection;
  }

  /** Returns the reason if all nodes have refused this machine since `sinceMs`, or else null. */
  reasonSince(sinceMs: MonotonicMs): string | null {
    return this.#unanimous !== null && this.#unanimous.atMs >= sinceMs
      ? this.#unanimous.text
      : null;
  }

  /** Queries the nodes that have sent no recent report. Returns false if there is none. */
  #requestReports(nodes: readonly NodeConnection[], nowMs: MonotonicMs): boolean {
    const unreported = nodes.filter(
      (node) => nowMs >= (this.#reportedMs.get(node) ?? -Infinity) + AVOID_MS,
    );
    for (const node of unreported) {
      if (nowMs < (this.#queriedMs.get(node) ?? -Infinity) + SUSPICION_MS.suspect) continue;
      this.#queriedMs.set(node, nowMs);
      this.#nodesToQuery.push(node);
    }
    return unreported.length > 0;
  }

  #localNodeIds(nowMs: MonotonicMs): readonly NodeId[] {
    if (nowMs >= this.#localNodes.untilMs)
      this.#localNodes = { ids: this.#listLocalNodes(), untilMs: nowMs + LOCAL_NODES_CACHE_MS };
    return this.#localNodes.ids;
  }
}

function formatLocalNodeAdvice(ids: readonly NodeId[]): string {
  const id = ids[0]!;
  return `This machine has the data of ${formatNodes(ids)}. If that is meant to be a member, start node ${id} unless it is running, and do what 'raft status' says.`;
}
