/**
 * Observes a simulated cluster for `raft simulate`. Reports what the nodes, the clients and the
 * network do as trace events, and checks the safety properties after every simulated event.
 */

import type { Address } from "../../base/hosts.ts";
import type { LogIndex, MonotonicMs, NodeId } from "../../base/types.ts";
import type { RaftClient } from "../../client/client.ts";
import { RaftError } from "../../client/errors.ts";
import type { CheckCounts, SafetyProperty } from "../playground/safety.ts";
import { payloadsOf } from "../../formats/record.ts";
import { isCut } from "../trace/cuts.ts";
import type {
  ObserverEvent,
  PartitionChange,
  TracedMessage,
  TraceEvent,
} from "../../formats/trace/events.ts";
import { SimCluster, type ClusterPlan, SMALL_CLUSTER_SETTINGS } from "./cluster.ts";
import { type Contents, DatagramContents } from "./datagram-contents.ts";
import type { SimMachine } from "./machine.ts";
import type { ArrivalCheck, NetworkFault } from "./network.ts";
import { type SafetyFinding, SafetyChecker } from "./safety-checker.ts";

/** A trace event, or an event outside the Raft algorithm, which a `Recording` does not include. */
export type SimulationEvent =
  | TraceEvent
  /** A process has started. It has no Raft core until it has bootstrapped or read its disk. */
  | { readonly type: "launch"; readonly timeMs: number; readonly node: NodeId }
  /** A fault has affected something other than a whole Raft message, such as a handshake. */
  | {
      readonly type: "datagram";
      readonly timeMs: number;
      readonly fault: MessageFault;
      readonly from: NodeId | "client";
      readonly to: NodeId | "client";
      readonly contents: string;
    };

/** The faults that `raft simulate` can inflict on a message. */
export type MessageFault = Extract<ObserverEvent, { type: "fault" }>["fault"];

/** The result of a `raft simulate` run. The keys appear in `--json` output. */
export interface SimulationResult {
  /** A description of each safety violation that was found. */
  readonly violations: readonly string[];
  /** The number of entries whose append was acknowledged to the client. */
  readonly acknowledged: number;
  /** The number of appends whose outcome the client never learned. */
  readonly unknown: number;
  /** The number of terms that had a leader. */
  readonly leaders: number;
  /** The last log index if all nodes ended with the same committed log, or null otherwise. */
  readonly lastIndex: number | null;
  /** The number of crashes and partitions, and the number of datagrams with each kind of fault. */
  readonly faults: Readonly<
    Record<"crashes" | "partitions" | "lost" | "duplicated" | "delayed" | "blocked", number>
  >;
  /** A hash of the run. Identical runs have the same hash. */
  readonly fingerprint: string;
  /** The number of simulated events that ran. */
  readonly events: number;
  readonly simulatedMs: number;
  /** False if the run was interrupted. */
  readonly finished: boolean;
}

/** The settings in which simulations differ. */
export type SimulationPlan = Pick<ClusterPlan, "seed" | "nodes" | "timings" | "linkQuality"> &
  Partial<Pick<ClusterPlan, "limits">>;

/** A datagram on the link between two nodes. */
export interface DatagramInFlight {
  readonly from: NodeId;
  readonly to: NodeId;
  /** The whole Raft messages in the datagram. */
  readonly messages: readonly TracedMessage[];
}

/** Callbacks for the details of a simulation that are not events. */
interface DetailObserver {
  readonly onDeparture?: (datagram: DatagramInFlight) => void;
  /** Called when a datagram leaves its link, even if the receiver does not get it. */
  readonly onArrival?: (datagram: DatagramInFlight) => void;
  /** Called after the safety checker has looked at a node. */
  readonly onChecked?: (checks: CheckCounts) => void;
}

/** Matches the address of a node's machine, 10.0.0.ID, and captures the node ID. */
const NODE_HOST = /^10\.0\.0\.(\d+)$/;

/** A simulated cluster whose faults and appends are reported as events. */
export class Simulation {
  readonly cluster: SimCluster;
  /** A description of each safety violation so far. */
  readonly violations: string[] = [];
  /** The first violation of a property of Figure 3, or null. */
  finding: SafetyFinding | null = null;
  /** The property of `finding`, and those of any further violations. */
  readonly violatedProperties = new Set<SafetyProperty>();
  /** The text of each acknowledged entry, by log index. */
  readonly acknowledged = new Map<LogIndex, string>();
  /** The time by which all delays from `hold` have passed, apart from the delay of the link. */
  heldUntilMs: MonotonicMs = 0;
  readonly #details: DetailObserver;
  readonly #onEvent: (event: SimulationEvent) => void;
  readonly #checker = new SafetyChecker((description, finding) => {
    this.violatedProperties.add(finding.property);
    // One event can violate several properties. The first explains the others.
    if (this.finding !== null) return;
    this.finding = finding;
    this.violations.push(description);
  });
  readonly #contents = new DatagramContents();
  readonly #isolated = new Set<NodeId>();
  #cuts: readonly (readonly [NodeId, NodeId])[] = [];
  /** The milliseconds for which a datagram will wait at the end of its link. Infinity drops it. */
  readonly #holds = new WeakMap<DatagramInFlight, number>();
  /** The term of the last heartbeat that the current partitions have blocked, by link. */
  readonly #blockedHeartbeatTerms = new Map<string, number>();
  #unknownCount = 0;
  /** The highest commit index that any node has had. */
  #commitIndex: LogIndex = 0;
  /** The highest index that a client has seen in an acknowledgment or a read. */
  #seenIndex: LogIndex = 0;

  /** Creates the machines of a cluster, but does not start them. */
  constructor(
    plan: SimulationPlan,
    onEvent: (event: SimulationEvent) => void,
    details: DetailObserver = {},
  ) {
    this.#details = details;
    this.#onEvent = onEvent;
    this.cluster = new SimCluster(
      { ...SMALL_CLUSTER_SETTINGS, ...plan },
      {
        // The clock of a process starts at 0, so its own times differ from the simulated time.
        onTraceEvent: (event) => onEvent({ ...event, timeMs: this.cluster.nowMs }),
        onExit: ({ id }, exit) => {
          if (exit.type === "bug")
            this.violations.push(`node ${id} stopped because of an internal error: ${exit.text}`);
        },
        onStep: ({ id, node }) => {
          if (node?.replica) this.#checker.check(id, node.replica);
          this.#commitIndex = Math.max(this.#commitIndex, node?.replica?.core.commitIndex ?? 0);
          details.onChecked?.(this.#checker.checks);
        },
        onDatagramFault: (fault, link, datagram) => this.#handleFault(fault, link, datagram),
      },
    );
    this.cluster.network.recorder = (from, to, datagram, plaintext) =>
      this.#contents.record(from, to, datagram, plaintext);
    this.cluster.network.onDeparture = (from, to, datagram) =>
      this.#handleDeparture(from, to, datagram);
  }

  /** Starts the node on `machine`, unless it is running. */
  start(machine: SimMachine): void {
    if (machine.running) return;
    this.#onEvent({ type: "launch", timeMs: this.cluster.nowMs, node: machine.id });
    machine.start();
  }

  /** Cuts the power of `machine`. Its disk keeps what has been synced. */
  crash(machine: SimMachine): void {
    this.cluster.recordFault("kill", `node ${machine.id} crashes`);
    this.#onEvent({ type: "down", timeMs: this.cluster.nowMs, node: machine.id, cause: "crashed" });
    machine.powerOff();
  }

  /** Pauses or resumes the node on `machine`, unless it has crashed or is already in that state. */
  setPaused({ id: node, process }: SimMachine, isPaused: boolean): void {
    if (process === null || process.paused === isPaused) return;
    const type = isPaused ? "down" : "up";
    this.#onEvent({ type, timeMs: this.cluster.nowMs, node, cause: "paused" });
    if (isPaused) process.pause();
    else process.resume();
  }

  /**
   * Makes the election timer of the node on `machine` expire. If the timer is not running, it emits
   * the event "ignored timeout" instead.
   */
  expireElectionTimer({ id, node, process }: SimMachine): void {
    process?.deliver(() => {
      if (node?.expireElectionTimer(process.clock.monotonicMs()) === true) return;
      const isAbstaining = node?.replica?.core.isAbstaining ?? true;
      this.#onEvent({
        type: "ignored timeout",
        timeMs: this.cluster.nowMs,
        target: id,
        isAbstaining,
      });
    });
  }

  /** Returns whether `machine` is partitioned from the other nodes. */
  isIsolated(machine: SimMachine): boolean {
    return this.#isolated.has(machine.id);
  }

  /**
   * Partitions `machine` from the other nodes, or ends its partition. Its links to other
   * partitioned nodes stay cut.
   */
  setIsolated({ id }: SimMachine, isIsolated: boolean): void {
    if (isIsolated) this.#isolated.add(id);
    else this.#isolated.delete(id);
    const peers = [...this.cluster.machines.keys()].filter((peer) => !this.#isolated.has(peer));
    this.#changeLinks(peers, { node: id, isIsolated });
  }

  /** Cuts or heals the links between `node` and each of `peers`, in both directions. */
  setLinksCut(node: NodeId, peers: readonly NodeId[], isIsolated: boolean): void {
    const change = { node, isIsolated };
    this.#changeLinks(peers, peers.length === 1 ? { ...change, peer: peers[0]! } : change);
  }

  /** Delays a datagram that is in flight by `delayMs` more. Infinity drops it. */
  hold(datagram: DatagramInFlight, delayMs: number): void {
    this.#holds.set(datagram, (this.#holds.get(datagram) ?? 0) + delayMs);
    const fault = delayMs === Infinity ? "lost" : "delayed";
    if (fault === "delayed")
      this.heldUntilMs = Math.max(this.heldUntilMs, this.cluster.nowMs) + delayMs;
    this.cluster.recordFault(fault);
    this.#reportFault(fault, datagram.from, datagram.to, datagram.messages);
  }

  /**
   * Lets `choose` drop or delay the Raft messages between nodes. All messages in a datagram share
   * the longest delay.
   *
   * @param choose - Returns the additional delay in milliseconds, or Infinity to drop the message.
   */
  intercept(choose: (message: TracedMessage, from: NodeId, to: NodeId) => number): void {
    this.cluster.network.interceptor = (fromAddress, toAddress, datagram) => {
      const [from, to] = [endpointAt(fromAddress.host), endpointAt(toAddress.host)];
      if (from === "client" || to === "client") return 0;
      const messages = this.#contents.describe(datagram).filter((item) => typeof item !== "string");
      return Math.max(0, ...messages.map((message) => choose(message, from, to)));
    };
  }

  /**
   * Appends one entry through `client`, and reports the request and its outcome. Resolves when the
   * client has an acknowledgment or has stopped waiting.
   *
   * @param options.payload - The entry, if it differs from the `text` by which events refer to it.
   * @param options.via - The node that the client talks to, if the caller knows it.
   * @returns The index of the entry, or null if the append was not acknowledged.
   */
  async append(
    client: RaftClient,
    text: string,
    { payload = text, ...route }: { readonly payload?: string; readonly via?: NodeId } = {},
  ): Promise<LogIndex | null> {
    const { cluster } = this;
    this.#onEvent({ type: "request", timeMs: cluster.nowMs, text, ...route });
    try {
      const { index, term, persistedOn, tookMs } = await client.send(payload);
      this.acknowledged.set(index, payload);
      this.#checkSeenIndex(index);
      const result = { term, persistedOn, tookMs };
      this.#onEvent({ type: "response", timeMs: cluster.nowMs, text, index, result, ...route });
      return index;
    } catch (failure) {
      if (!(failure instanceof RaftError)) throw failure;
      const hasFailed = failure.code !== "OUTCOME_UNKNOWN";
      if (!hasFailed) this.#unknownCount += 1;
      const [error = ""] = failure.message.split("\n");
      this.#onEvent({
        type: "response",
        timeMs: cluster.nowMs,
        text,
        index: null,
        hasFailed,
        error,
        ...route,
      });
      return null;
    }
  }

  /**
   * Reads the newest client entry from node `via`, with a linearizable read (§8). Reports the
   * request and its outcome. A stale result is a violation.
   */
  async read(client: RaftClient, via: NodeId): Promise<void> {
    const { cluster } = this;
    this.#onEvent({ type: "read request", timeMs: cluster.nowMs, via });
    let text: string | null = null;
    let hasFailed = false;
    try {
      const minIndex = this.#seenIndex;
      let index = 0;
      for await (const entry of client.log({ last: 1, node: via })) {
        index = entry.index;
        text = new TextDecoder().decode(entry.bytes).trimEnd();
      }
      this.#checkSeenIndex(index);
      if (index < minIndex)
        this.violations.push(
          `a read from node ${via} missed the entry at index ${minIndex}, which a client had already seen`,
        );
    } catch (failure) {
      if (!(failure instanceof RaftError)) throw failure;
      hasFailed = true;
    }
    this.#onEvent({ type: "read response", timeMs: cluster.nowMs, via, text, hasFailed });
  }

  /**
   * Returns the last log index if all nodes are running and have the same, fully committed log.
   * Returns null otherwise.
   */
  convergedIndex(): LogIndex | null {
    const replicas = [...this.cluster.machines.values()].map(({ node }) => node?.replica ?? null);
    const [first] = replicas;
    if (first === undefined || first === null) return null;
    const { lastIndex, lastChecksum } = first.log;
    const isConverged = replicas.every(
      (replica) =>
        replica?.log.lastIndex === lastIndex &&
        replica.log.lastChecksum === lastChecksum &&
        replica.core.commitIndex === lastIndex,
    );
    return isConverged ? lastIndex : null;
  }

  /**
   * Ends the run. First checks the acknowledged entries against the committed log, unless a
   * violation of a safety property already explains any loss.
   *
   * @param finished - False if the run was interrupted.
   */
  finish(finished: boolean): SimulationResult {
    const { cluster } = this;
    const lastIndex = this.convergedIndex();
    if (finished && this.finding === null) this.violations.push(...this.#findLostEntries());
    const datagrams = (fault: NetworkFault): number => cluster.minorFaults.get(fault) ?? 0;
    const result: SimulationResult = {
      violations: this.violations,
      acknowledged: this.acknowledged.size,
      unknown: this.#unknownCount,
      leaders: this.#checker.leaders.size,
      lastIndex,
      faults: {
        crashes: cluster.majorFaults.get("kill") ?? 0,
        partitions: cluster.majorFaults.get("partition") ?? 0,
        lost: datagrams("lost"),
        duplicated: datagrams("duplicated"),
        delayed: datagrams("delayed"),
        blocked: datagrams("partitioned"),
      },
      fingerprint: cluster.fingerprint.toHex(),
      events: cluster.scheduler.eventCount,
      simulatedMs: cluster.nowMs,
      finished,
    };
    cluster.shutDown();
    return result;
  }

  #changeLinks(peers: readonly NodeId[], change: PartitionChange): void {
    const { network, machines, nowMs } = this.cluster;
    const { node, isIsolated } = change;
    if (isIsolated) this.cluster.recordFault("partition", `node ${node} is partitioned`);
    const cuts: [NodeId, NodeId][] = [];
    for (const { id: a, host: from } of machines.values()) {
      for (const { id: b, host: to } of machines.values()) {
        if (a === b) continue;
        const isChanged = (a === node && peers.includes(b)) || (b === node && peers.includes(a));
        const isBroken = isChanged ? isIsolated : isCut(this.#cuts, a, b);
        if (isBroken) network.cut(from, to);
        else network.heal(from, to);
        if (isBroken && a < b) cuts.push([a, b]);
      }
    }
    this.#cuts = cuts;
    this.#blockedHeartbeatTerms.clear();
    this.#onEvent({ type: "partition", timeMs: nowMs, cuts, change });
  }

  /** Follows a datagram between two nodes, so that `hold` or a new partition can still stop it. */
  #handleDeparture(source: Address, target: Address, bytes: Uint8Array): ArrivalCheck | undefined {
    const [from, to] = [endpointAt(source.host), endpointAt(target.host)];
    if (from === "client" || to === "client") return undefined;
    const contents = this.#contents.describe(bytes);
    const datagram = { from, to, messages: contents.filter((item) => typeof item !== "string") };
    this.#details.onDeparture?.(datagram);
    return () => {
      const holdMs = this.#holds.get(datagram);
      this.#holds.delete(datagram);
      if (holdMs !== undefined) return holdMs;
      this.#details.onArrival?.(datagram);
      if (!isCut(this.#cuts, from, to)) return 0;
      this.cluster.recordFault("partitioned");
      this.#reportFault("partitioned", from, to, contents);
      return Infinity;
    };
  }

  #handleFault(fault: NetworkFault, link: string, datagram: Uint8Array): void {
    if (!isMessageFault(fault)) return;
    const [from = "client", to = "client"] = link.split(">").map(endpointAt);
    this.#reportFault(fault, from, to, this.#contents.describe(datagram));
  }

  #reportFault(
    fault: MessageFault,
    from: NodeId | "client",
    to: NodeId | "client",
    allContents: readonly Contents[],
  ): void {
    const timeMs = this.cluster.nowMs;
    const link = `${from}>${to}`;
    for (const contents of allContents) {
      if (typeof contents === "string") {
        this.#onEvent({ type: "datagram", timeMs, fault, from, to, contents });
      } else if (from !== "client" && to !== "client") {
        if (fault === "partitioned" && contents.type === "heartbeat") {
          // Like the nodes, leave out a heartbeat that only repeats the previous one.
          if (this.#blockedHeartbeatTerms.get(link) === contents.term) continue;
          this.#blockedHeartbeatTerms.set(link, contents.term);
        }
        this.#onEvent({ type: "fault", timeMs, fault, from, to, message: contents });
      }
    }
  }

  /** Notes that a client has seen the entry at `index`, and checks that the index is committed. */
  #checkSeenIndex(index: LogIndex): void {
    this.#seenIndex = Math.max(this.#seenIndex, index);
    if (index > this.#commitIndex)
      this.violations.push(
        `a client saw an entry at index ${index} before that index was committed`,
      );
  }

  /**
   * Describes each acknowledged entry that is not at its index in the longest committed log of a
   * running node. Unless the logs have converged, a crashed node may have further entries.
   */
  #findLostEntries(): readonly string[] {
    const [replica] = [...this.cluster.machines.values()]
      .flatMap(({ node }) => node?.replica ?? [])
      .sort((a, b) => b.core.commitIndex - a.core.commitIndex);
    if (replica === undefined) return [];
    const maxIndex = this.convergedIndex() === null ? replica.core.commitIndex : Infinity;
    return [...this.acknowledged].flatMap(([index, text]) => {
      if (index > maxIndex) return [];
      const read = replica.log.read(index, 0);
      const payload = read && payloadsOf(read.bytes, 0)?.[index - read.firstIndex];
      const stored = payload ? new TextDecoder("utf-8", { ignoreBOM: true }).decode(payload) : null;
      if (stored === text) return [];
      const found = stored === null ? "no client entry" : `"${stored}"`;
      return [
        `"${text}" was acknowledged at index ${index}, but the log has ${found} at that index`,
      ];
    });
  }
}

/** Returns whether an event belongs in a `Recording`. */
export function isTraceEvent(event: SimulationEvent): event is TraceEvent {
  return event.type !== "launch" && event.type !== "datagram";
}

function endpointAt(host: string): NodeId | "client" {
  const id = NODE_HOST.exec(host)?.[1];
  return id === undefined ? "client" : Number(id);
}

function isMessageFault(fault: NetworkFault): fault is MessageFault {
  return ["lost", "partitioned", "duplicated", "delayed"].includes(fault);
}
