/**
 * Implements the run behind `raft simulate`. One client appends entries to a simulated cluster
 * while the requested faults are injected, and each step is reported as a line of text.
 */

import { formatNodes } from "../base/lists.ts";
import type { Random } from "../base/random.ts";
import { RaftError } from "../client/errors.ts";
import type { NodeEvent } from "../node/events.ts";
import { DEFAULT_TIMINGS } from "../node/types.ts";
import { payloadsOf } from "../protocol/record.ts";
import { SimCluster, type ClusterPlan } from "./cluster.ts";
import { DatagramContents } from "./datagram-contents.ts";
import type { SimMachine } from "./machine.ts";
import { HEALTHY_LINK, type NetworkFault } from "./network.ts";
import { pick } from "./random-streams.ts";
import { SafetyChecker } from "./safety-checker.ts";

/**
 * The size of a `raft simulate` run and the faults to inject. The keys appear in `--json` output.
 */
export interface DemonstrationOptions {
  readonly seed: number;
  readonly nodes: number;
  /** The probability that a datagram between two machines is lost, from 0 to 1. */
  readonly loss: number;
  /** The probability that a datagram between two machines is duplicated, from 0 to 1. */
  readonly duplicate: number;
  /** The probability that a datagram between two machines is delayed, from 0 to 1. */
  readonly reorder: number;
  /** The number of times that a node is killed and restarted. */
  readonly crashes: number;
  /** The number of times that a node, usually the leader, is partitioned from the other nodes. */
  readonly partitions: number;
  /** The number of entries that the client appends. */
  readonly entries: number;
}

/** The callbacks through which `demonstrate` prints its output and learns of an interruption. */
interface DemonstrationOutput {
  /**
   * Receives one line of output and its simulated time. `isDetail` is true for lines that only
   * `--trace` shows.
   */
  readonly log: (nowMs: number, line: string, isDetail: boolean) => void;
  /**
   * Gives the caller a chance to print buffered lines. Waiting here does not affect the simulation.
   */
  readonly flush: () => Promise<void>;
  /** Returns true if the run should stop early. The simulation calls this after every event. */
  readonly isAborted: () => boolean;
}

/** The result of a `raft simulate` run. The keys appear in `--json` output. */
export interface DemonstrationResult {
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

/** The time of the first append. The bootstrap and the first election are complete by then. */
const FIRST_ENTRY_MS = 1_500;
const ENTRY_INTERVAL_MS = 100;
const MAX_FAULT_DURATION_MS = 2_000;
const CLIENT_TIMEOUT_MS = 10_000;
/** How long after the last fault the logs may take to converge before the run gives up. */
const CONVERGENCE_TIMEOUT_MS = 60_000;
const FLUSH_INTERVAL_MS = 20;
/** The delay before a crash or partition is tried again if no node was available as its target. */
const FAULT_RETRY_DELAY_MS = 250;

/**
 * Runs a simulated cluster with the requested faults, and checks its safety after every event. The
 * run ends when all logs have converged, a violation is found, or the caller aborts.
 */
export async function demonstrate(
  options: DemonstrationOptions,
  output: DemonstrationOutput,
): Promise<DemonstrationResult> {
  const { isAborted } = output;
  const violations: string[] = [];
  const checker = new SafetyChecker((message) => violations.push(message));
  const contents = new DatagramContents();
  const cluster: SimCluster = new SimCluster(planOf(options), {
    onEvent: ({ id }, event) => printEvent(id, event, (line, isDetail) => print(line, isDetail)),
    onExit: ({ id }, exit) => {
      if (exit.type === "bug")
        violations.push(`node ${id} stopped because of an internal error: ${exit.text}`);
    },
    onStep: ({ id, node }) => {
      if (node?.replica) checker.check(id, node.replica);
    },
    onLog: (message) => print(message, false),
    onDatagramFault: (fault, link, datagram) => {
      const endpoints = link.split(">").map((host) => NODE_HOST.exec(host)?.[1] ?? "client");
      for (const message of contents.describe(datagram))
        print(`${endpoints.join(" -> ")}  ${DATAGRAM_FAULTS[fault]}: ${message}`, true);
    },
  });
  cluster.network.recorder = (from, to, datagram, plaintext) =>
    contents.record(from, to, datagram, plaintext);
  const print = (line: string, isDetail: boolean): void =>
    output.log(cluster.nowMs, line, isDetail);

  for (const machine of cluster.machines.values()) startMachine(machine, print);
  const client = sendEntries(cluster, options.entries, print);
  const faultPhaseEndMs = FIRST_ENTRY_MS + options.entries * ENTRY_INTERVAL_MS;
  const random = cluster.randomStream("trouble");
  const injector = new FaultInjector(cluster, random, print);
  injector.schedule(options.crashes, faultPhaseEndMs, () => injector.crash());
  injector.schedule(options.partitions, faultPhaseEndMs, () => injector.partition());
  const shouldStop = (): boolean => isAborted() || violations.length > 0;
  const isSettled = (): boolean =>
    injector.pendingCount === 0 && client.isComplete() && convergedIndex(cluster) !== null;
  const isDone = (): boolean => shouldStop() || isSettled();
  let lastFaultMs = 0;
  while (!isDone() && cluster.nowMs < lastFaultMs + CONVERGENCE_TIMEOUT_MS) {
    await cluster.run(cluster.nowMs + FLUSH_INTERVAL_MS, isDone);
    if (injector.pendingCount > 0 || cluster.nowMs < faultPhaseEndMs) lastFaultMs = cluster.nowMs;
    await output.flush();
  }
  if (isSettled()) violations.push(...findLostEntries(cluster, client.acknowledged));
  const result: DemonstrationResult = {
    violations,
    acknowledged: client.acknowledged.size,
    unknown: client.unknown,
    leaders: checker.leaders.size,
    lastIndex: convergedIndex(cluster),
    faults: countFaults(cluster),
    fingerprint: cluster.fingerprint.toHex(),
    events: cluster.scheduler.eventCount,
    simulatedMs: cluster.nowMs,
    finished: !isAborted(),
  };
  cluster.shutDown();
  return result;
}

function countFaults({ majorFaults, minorFaults }: SimCluster): DemonstrationResult["faults"] {
  const datagrams = (fault: NetworkFault): number => minorFaults.get(fault) ?? 0;
  return {
    crashes: majorFaults.get("kill") ?? 0,
    partitions: majorFaults.get("partition") ?? 0,
    lost: datagrams("lost"),
    duplicated: datagrams("duplicated"),
    delayed: datagrams("delayed"),
    blocked: datagrams("partitioned"),
  };
}

function planOf(options: DemonstrationOptions): ClusterPlan {
  const { seed, nodes, loss, duplicate, reorder } = options;
  return {
    seed,
    nodes,
    timings: DEFAULT_TIMINGS,
    linkQuality: { ...HEALTHY_LINK, minDelayMs: 0.2, maxDelayMs: 1, loss, duplicate, reorder },
    limits: {
      minSegmentBytes: 65_536,
      maxSegmentBytes: 1_048_576,
      maxCacheBytes: 1_048_576,
      cachePageBytes: 65_536,
      maxSessions: 1_024,
    },
    maxDatagramBytes: 1_200,
    receiveBufferBytes: 1_048_576,
    verbose: true,
  };
}

type Print = (line: string, isDetail: boolean) => void;

function printEvent(id: number, event: NodeEvent, print: Print): void {
  if (event.type === "bootstrapped")
    print(`node ${id} completes the cluster bootstrap and is now a member`, false);
  if (event.type !== "trace") return;
  if (event.source === "message") return print(event.text, true);
  print(`node ${id} ${event.text}`, false);
}

function startMachine(machine: SimMachine, print: Print): void {
  if (machine.running) return;
  print(`node ${machine.id} starts`, false);
  machine.start();
}

interface SendProgress {
  /** The text of each acknowledged entry, by log index. */
  readonly acknowledged: ReadonlyMap<number, string>;
  /** The number of appends whose outcome the client never learned. */
  unknown: number;
  readonly isComplete: () => boolean;
}

/**
 * Appends "entry 1", "entry 2" and so on at fixed intervals, without waiting for earlier appends to
 * be acknowledged.
 */
function sendEntries(cluster: SimCluster, entries: number, print: Print): SendProgress {
  const simClient = cluster.addClient({ timeoutMs: CLIENT_TIMEOUT_MS });
  let settled = 0;
  const acknowledged = new Map<number, string>();
  const progress: SendProgress = {
    acknowledged,
    unknown: 0,
    isComplete: () => settled === entries,
  };
  const send = async (client: Awaited<ReturnType<typeof simClient.connect>>, number: number) => {
    const text = `entry ${number}`;
    print(`client sends "${text}"`, true);
    try {
      const { index, term, persistedOn, tookMs } = await client.send(text);
      acknowledged.set(index, text);
      const where = `index ${index}, term ${term}, stored on ${formatDisks(persistedOn)}`;
      print(
        `client receives the acknowledgment for "${text}" after ${tookMs.toFixed(1)} ms: ${where}`,
        false,
      );
    } catch (error) {
      if (!(error instanceof RaftError)) throw error;
      if (error.code === "OUTCOME_UNKNOWN") progress.unknown += 1;
      print(`client stops waiting for "${text}": ${error.message.split("\n")[0] ?? ""}`, false);
    }
    settled += 1;
  };
  void (async () => {
    const client = await simClient.connect();
    for (let number = 1; number <= entries; number++) {
      await simClient.sleep(number === 1 ? FIRST_ENTRY_MS : ENTRY_INTERVAL_MS);
      void send(client, number);
    }
  })();
  return progress;
}

/**
 * Formats the nodes that the leader knows to have persisted an entry, for example "nodes 1 and 3".
 * The list can be empty if an earlier leader committed the entry.
 */
function formatDisks(persistedOn: readonly number[]): string {
  return persistedOn.length === 0 ? "a majority of the nodes" : formatNodes(persistedOn);
}

/** Matches the address of a node's machine, 10.0.0.ID, and captures the node ID. */
const NODE_HOST = /^10\.0\.0\.(\d+)$/;

/** The label in the trace for each fault that `raft simulate` can inject. */
const DATAGRAM_FAULTS: Readonly<Partial<Record<NetworkFault, string>>> = {
  lost: "DROPPED (packet loss)",
  duplicated: "DUPLICATED",
  delayed: "DELAYED",
  partitioned: "DROPPED (partition)",
};

/** Injects node crashes and network partitions, and undoes each fault after a random delay. */
class FaultInjector {
  /** The number of scheduled faults that have not yet been injected and undone. */
  pendingCount = 0;
  readonly #cluster: SimCluster;
  readonly #random: Random;
  readonly #print: Print;
  readonly #isolated = new Set<SimMachine>();

  constructor(cluster: SimCluster, random: Random, print: Print) {
    this.#cluster = cluster;
    this.#random = random;
    this.#print = print;
  }

  /**
   * Schedules `count` faults at random times between the first append and `untilMs`.
   *
   * @param inject - Injects one fault. If it returns false, the fault is tried again later.
   */
  schedule(count: number, untilMs: number, inject: () => boolean): void {
    const { scheduler } = this.#cluster;
    this.pendingCount += count;
    const attempt = (): void => {
      if (!inject()) scheduler.at(scheduler.nowMs + FAULT_RETRY_DELAY_MS, attempt);
    };
    for (let i = 0; i < count; i++)
      scheduler.at(FIRST_ENTRY_MS + this.#random() * (untilMs - FIRST_ENTRY_MS), attempt);
  }

  /** Kills a node and restarts it later. Returns false if no node is running. */
  crash(): boolean {
    const machine = this.#pickTarget((candidate) => candidate.running);
    if (machine === null) return false;
    this.#cluster.recordFault("kill", `${this.#formatNode(machine)} crashes`);
    machine.kill();
    this.#undoAfter(MAX_FAULT_DURATION_MS * this.#random(), () =>
      startMachine(machine, this.#print),
    );
    return true;
  }

  /** Isolates a node from the other nodes for a while. Returns false if all nodes are isolated. */
  partition(): boolean {
    const { network, machines } = this.#cluster;
    const isolated = this.#pickTarget((candidate) => !this.#isolated.has(candidate));
    if (isolated === null) return false;
    this.#cluster.recordFault(
      "partition",
      `${this.#formatNode(isolated)} is partitioned from the other nodes`,
    );
    this.#isolated.add(isolated);
    const others = [...machines.values()].filter((machine) => machine !== isolated);
    for (const { host } of others) {
      network.cut(isolated.host, host);
      network.cut(host, isolated.host);
    }
    this.#undoAfter(MAX_FAULT_DURATION_MS * (0.5 + this.#random() / 2), () => {
      this.#print(`the partition of node ${isolated.id} ends`, false);
      this.#isolated.delete(isolated);
      for (const other of others) {
        if (this.#isolated.has(other)) continue;
        network.heal(isolated.host, other.host);
        network.heal(other.host, isolated.host);
      }
    });
    return true;
  }

  #undoAfter(delayMs: number, undo: () => void): void {
    const { scheduler } = this.#cluster;
    scheduler.at(scheduler.nowMs + delayMs, () => {
      undo();
      this.pendingCount -= 1;
    });
  }

  #formatNode(machine: SimMachine): string {
    return `node ${machine.id}${isLeader(machine) ? " (the leader)" : ""}`;
  }

  /**
   * Picks the machine for the next fault, or returns null if no machine is eligible. Prefers the
   * leader, because a leader's failure is the most interesting to watch.
   */
  #pickTarget(isEligible: (machine: SimMachine) => boolean): SimMachine | null {
    const machines = [...this.#cluster.machines.values()].filter(isEligible);
    if (machines.length === 0) return null;
    const leader = machines.find(isLeader);
    return leader !== undefined && this.#random() < 0.6 ? leader : pick(this.#random, machines);
  }
}

function isLeader({ node }: SimMachine): boolean {
  return node?.replica?.core.role === "leader";
}

/**
 * Describes each acknowledged entry that is not at its index in the log. Reads only the first
 * node's log, so all logs must have converged.
 */
function findLostEntries(
  cluster: SimCluster,
  acknowledged: ReadonlyMap<number, string>,
): readonly string[] {
  const log = [...cluster.machines.values()][0]?.node?.replica?.log;
  return [...acknowledged].flatMap(([index, text]) => {
    const read = log?.read(index, 0) ?? null;
    const payload = read && payloadsOf(read.bytes, 0)?.[index - read.firstIndex];
    const stored = payload ? new TextDecoder().decode(payload) : null;
    if (stored === text) return [];
    const found = stored === null ? "no client entry" : `"${stored}"`;
    return [`"${text}" was acknowledged at index ${index}, but the log has ${found} at that index`];
  });
}

/**
 * Returns the last log index if all nodes are running and have the same, fully committed log.
 * Returns null otherwise.
 */
function convergedIndex(cluster: SimCluster): number | null {
  const replicas = [...cluster.machines.values()].map(({ node }) => node?.replica ?? null);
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
