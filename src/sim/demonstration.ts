/** A run for people: one client sends entries to a cluster on virtual time, as much is lost,
 *  crashed and cut off as was asked for, and everything is told. */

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

export interface DemonstrationOptions {
  readonly seed: number;
  readonly nodes: number;
  /** Parts of all datagrams between machines, 0 to 1. */
  readonly loss: number;
  readonly duplicate: number;
  readonly reorder: number;
  /** How many times a node is killed, and started again. */
  readonly crashes: number;
  /** How many times a node is cut off from the others, the leader more often than not. */
  readonly partitions: number;
  readonly entries: number;
}

interface DemonstrationOutput {
  /** What happens, at a moment of the world, ms. `detail`: for those who want every message. */
  readonly log: (nowMs: number, line: string, detail: boolean) => void;
  /** Awaited every few events: the time to show what was told. Changes nothing in the run. */
  readonly flush: () => Promise<void>;
  /** True: enough. Asked after each event. */
  readonly isAborted: () => boolean;
}

/** What came of a run. */
export interface DemonstrationResult {
  /** Broken promises, as sentences. */
  readonly violations: readonly string[];
  readonly acknowledged: number;
  /** Sent, but their fate was never known. */
  readonly unknown: number;
  /** Terms in which somebody led. */
  readonly leaders: number;
  /** Every node holds the same entries; the last index, or null where they do not. */
  readonly lastIndex: number | null;
  /** The number of crashes and partitions, and the number of datagrams with each kind of fault. */
  readonly faults: Readonly<
    Record<"crashes" | "partitions" | "lost" | "duplicated" | "delayed" | "blocked", number>
  >;
  readonly fingerprint: string;
  readonly events: number;
  readonly simulatedMs: number;
  /** False: it was interrupted. */
  readonly finished: boolean;
}

/** Founding and the first election are over by then. */
const FIRST_ENTRY_MS = 1_500;
const ENTRY_INTERVAL_MS = 100;
const MAX_FAULT_DURATION_MS = 2_000;
const CLIENT_TIMEOUT_MS = 10_000;
/** After the last fault: a cluster that has not agreed by then never will. */
const CONVERGENCE_TIMEOUT_MS = 60_000;
const FLUSH_INTERVAL_MS = 20;
/** A trouble that finds nobody to befall waits so long. */
const FAULT_RETRY_DELAY_MS = 250;

/** Runs to the end, or until it is over for the audience. */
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
    onExit: ({ id }, end) => {
      if (end.type === "bug")
        violations.push(`node ${id} stopped because of an internal error: ${end.text}`);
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
  const print = (line: string, detail: boolean): void => output.log(cluster.nowMs, line, detail);

  for (const machine of cluster.machines.values()) startMachine(machine, print);
  const client = sendEntries(cluster, options.entries, print);
  const faultPhaseEndMs = FIRST_ENTRY_MS + options.entries * ENTRY_INTERVAL_MS;
  const random = cluster.randomStream("trouble");
  const injector = new FaultInjector(cluster, random, print);
  injector.scheduler(options.crashes, faultPhaseEndMs, () => injector.crash());
  injector.scheduler(options.partitions, faultPhaseEndMs, () => injector.partition());
  const shouldStop = (): boolean => isAborted() || violations.length > 0;
  const settled = (): boolean =>
    injector.pendingCount === 0 && client.isComplete() && convergedIndex(cluster) !== null;
  const isDone = (): boolean => shouldStop() || settled();
  let lastFaultMs = 0;
  while (!isDone() && cluster.nowMs < lastFaultMs + CONVERGENCE_TIMEOUT_MS) {
    await cluster.run(cluster.nowMs + FLUSH_INTERVAL_MS, isDone);
    if (injector.pendingCount > 0 || cluster.nowMs < faultPhaseEndMs) lastFaultMs = cluster.nowMs;
    await output.flush();
  }
  if (settled()) violations.push(...findLostEntries(cluster, client.acknowledged));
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

type Print = (line: string, detail: boolean) => void;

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
  /** By index. */
  readonly acknowledged: ReadonlyMap<number, string>;
  unknown: number;
  readonly isComplete: () => boolean;
}

/** Sends "entry 1", "entry 2", ..., each at its moment, whether or not the last is acknowledged. */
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

/** "nodes 1 and 3". A new leader may not have heard yet who holds an older entry. */
function formatDisks(persistedOn: readonly number[]): string {
  return persistedOn.length === 0 ? "a majority of the nodes" : formatNodes(persistedOn);
}

/** Machines are 10.0.0.ID. */
const NODE_HOST = /^10\.0\.0\.(\d+)$/;

/** The label in the trace for each fault that `raft simulate` can inject. */
const DATAGRAM_FAULTS: Readonly<Partial<Record<NetworkFault, string>>> = {
  lost: "DROPPED (packet loss)",
  duplicated: "DUPLICATED",
  delayed: "DELAYED",
  partitioned: "DROPPED (partition)",
};

/** Crashes and partitions: each struck as soon as a node is there that it can befall. */
class FaultInjector {
  /** Not over yet. */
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

  /** So many, each at a moment between the first entry and `untilMs`, or as soon after it as
   *  `inject` does anything: it says so. */
  scheduler(count: number, untilMs: number, inject: () => boolean): void {
    const { scheduler } = this.#cluster;
    this.pendingCount += count;
    const attempt = (): void => {
      if (!inject()) scheduler.at(scheduler.nowMs + FAULT_RETRY_DELAY_MS, attempt);
    };
    for (let i = 0; i < count; i++)
      scheduler.at(FIRST_ENTRY_MS + this.#random() * (untilMs - FIRST_ENTRY_MS), attempt);
  }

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

  /** The leader more often than not: it is the one worth watching. Null: nobody fits. */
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

/** What was acknowledged and is not in the logs, which agree, at its index. */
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

/** The last index, where all nodes run and hold the same log, all of it committed; else null. */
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
