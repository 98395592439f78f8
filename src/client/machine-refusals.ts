/**
 * Decides what a client does if a node of a cluster without a key refuses this machine, because it
 * knows of no member here. Performs no I/O.
 *
 * The nodes can disagree. Behind NAT or in a container, each sees the client under another address.
 * The client therefore tries every node, and lets one that accepts it forward its writes. It may
 * not have discovered them all, so it also dials the members that a status report names. If all
 * refuse, that is final, unless this machine is likely to be accepted soon.
 */

import { type Address, isLoopback } from "../base/hosts.ts";
import { formatNodes } from "../base/lists.ts";
import type { MonotonicMs, NodeId } from "../base/types.ts";
import { leastOperationOf } from "../formats/permissions.ts";
import type { Request } from "../formats/requests.ts";
import {
  ABSENT_MEMBER_TEXT,
  FOREIGN_ADMIN_DETAIL,
  FOREIGN_MACHINE_DETAIL,
  type Rejection,
} from "../formats/responses.ts";
import type { NodeReport } from "../formats/status-report.ts";
import type { NodeConnection } from "../network/transport/types.ts";
import type { Call } from "./call.ts";
import { SUSPICION_MS } from "./failure-detector.ts";

/** The time for which the client avoids a node that has refused it. */
const AVOID_MS = 5_000;
/** The time for which the list of local nodes is cached, because it is read from the disk. */
const LOCAL_NODES_CACHE_MS = 1_000;

/** Remembers which nodes have refused this machine. */
export class MachineRefusals {
  readonly #listLocalNodes: () => readonly NodeId[];
  readonly #refusedMs = new WeakMap<NodeConnection, MonotonicMs>();
  #localNodes = { ids: [] as readonly NodeId[], untilMs: -Infinity };
  /** The time at which the client has dialed all members, or null while it waits for a report. */
  #dialedMs: MonotonicMs | null = -Infinity;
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

  /** True if a refusal cannot become final until the client has got a status report. */
  get needsReport(): boolean {
    return this.#dialedMs === null;
  }

  /** Returns the addresses in a status report that the client must dial because of a refusal. */
  handleReport({ peers }: NodeReport, nowMs: MonotonicMs): readonly Address[] {
    if (!this.needsReport) return [];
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
    const isUnanimous = listCandidates().every((node) => this.isRefusing(node, nowMs));
    if (isUnanimous) this.#unanimous = { text, atMs: nowMs };
    if (isUnanimous && nowMs - (this.#dialedMs ?? nowMs) >= AVOID_MS) this.#dialedMs = null;
    // A new client may still be connecting to the other nodes. One that was served before is on a
    // machine whose address has changed, or whose member has been removed.
    const isConnecting =
      nowMs - Math.max(startedMs, this.#dialedMs ?? nowMs) < SUSPICION_MS.suspect;
    // After a boot, a program can start before the node, whose data only its owner can see. The
    // word of one node is enough, because another may know that member under another address.
    if (rejection.text.includes(ABSENT_MEMBER_TEXT)) this.#absentUntilMs = nowMs + AVOID_MS;
    const awaitsNode = ids.length > 0 || nowMs < this.#absentUntilMs;
    const maySucceed =
      !isUnanimous || isConnecting || (isAboutData && (awaitsNode || this.#wasServed));
    return maySucceed ? { ...rejection, code: "busy", text } : rejection;
  }

  /** Returns the reason if all nodes have refused this machine since `sinceMs`, or else null. */
  reasonSince(sinceMs: MonotonicMs): string | null {
    return this.#unanimous !== null && this.#unanimous.atMs >= sinceMs
      ? this.#unanimous.text
      : null;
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
