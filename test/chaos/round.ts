/**
 * Runs one round of a campaign on real processes.
 *
 * A round starts a new cluster, puts it under load and injects faults. It then restarts all stopped
 * nodes, reads the log of every node, and passes the recorded history to two checkers. Rounds are
 * short, so that a campaign's memory use, disk use and checking time stay bounded.
 */
import { cpSync, mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Random, seededRandom } from "../../src/base/random.ts";
import { type NodeId, type RaftClient } from "../../src/index.ts";
import { NETWORK_DATAGRAM_BYTES, OFFLOAD_VARIABLE } from "../../src/base/os/host.ts";
import { DEFAULT_TIMINGS } from "../../src/node/types.ts";
import { setUp } from "../runner/retry.ts";
import { ProcessFixture } from "../support/e2e/process-fixture.ts";
import { sleep } from "../support/e2e/wait.ts";
import { checkHistoryText } from "../support/simulator/linearizability.ts";
import { findViolation } from "./check-history.ts";
import { SafetyViolation } from "./campaign.ts";
import { Recorder } from "./recorder.ts";
import { type Load, Workload } from "./workload.ts";

/**
 * Returns a node's data directory, and the wrapper command (possibly empty) that starts the node.
 */
export type LocateNode = (id: NodeId) => {
  readonly directory: string;
  readonly wrapper: readonly string[];
};

/** The configuration of one round. */
export interface RoundPlan {
  /** The label of the round in failure messages, such as "kill, seed 12". */
  readonly title: string;
  readonly seed: number;
  /** Additional options for `raft up`. An empty list selects the default settings. */
  readonly flags: readonly string[];
  readonly load: Load;
  /** Chooses the data directory of each node, if the default directories are not suitable. */
  readonly locate?: LocateNode | undefined;
  /** Matches the descriptions of node exits that the injected faults are expected to cause. */
  readonly expectedExit?: RegExp | undefined;
}

/** The result of a round. */
interface RoundReport {
  readonly recorder: Recorder;
  /** Every failed check, including missed deadlines and unexpected exits. */
  readonly violations: readonly string[];
  /** True if any failed check is a safety violation. */
  readonly isUnsafe: boolean;
}

/** The parts of a running round that a campaign uses to inject faults. */
export interface RoundContext {
  readonly nodes: ProcessFixture;
  readonly recorder: Recorder;
  readonly random: Random;
  /**
   * Registers a function that runs when fault injection ends, even after an error. The functions
   * run in reverse order of registration.
   */
  readonly defer: (cleanup: () => unknown) => void;
}

/** The options that give nodes and clients on loopback the datagram size of a real network. */
const MTU_FLAGS = ["--mtu", String(NETWORK_DATAGRAM_BYTES)];
/** A short election timeout, which lets a campaign inject more faults in the same time. */
const FAST_ELECTION_TIMEOUT_MS = 150;
/** The options for `raft up` in campaigns that count faults and do not measure time. */
export const FAST_ELECTION_FLAGS = [
  "--heartbeat-interval",
  "25ms",
  "--election-timeout",
  `${FAST_ELECTION_TIMEOUT_MS}ms`,
] as const;
/** The longest randomized election timeout of a node started with `FAST_ELECTION_FLAGS`. */
export const MAX_FAST_ELECTION_TIMEOUT_MS = maxElectionTimeoutMs(FAST_ELECTION_TIMEOUT_MS);

/**
 * Matches the exit of a node whose disk has failed. ENOSYS is included because a system call
 * returns that error if strace detaches while it is injecting a fault into the call.
 */
export const DISK_FAILURE_EXIT =
  /^ended with 7: [^]*disk error in data directory .*(EIO|ENOSPC|ENOSYS)[^]*did not acknowledge any entry/;

/** The time within which an entry must be acknowledged once a majority is running again. */
export const RECOVERY_TIMEOUT_MS = 60_000;
/** The time within which each node must return its whole log at the end of a round. */
const FINAL_READ_TIMEOUT_MS = 60_000;
const READ_ATTEMPT_TIMEOUT_MS = 5_000;

/**
 * Bootstraps a cluster, puts it under load, calls `injectFaults` and checks the result. All
 * processes are stopped before this function returns or throws.
 */
export async function runRound(
  plan: RoundPlan,
  injectFaults: (context: RoundContext) => Promise<void>,
): Promise<RoundReport> {
  const { title, seed, flags, load, locate, expectedExit = /$^/ } = plan;
  const nodes = new ProcessFixture();
  try {
    for (const id of [1, 2, 3]) {
      const { directory, wrapper = [] } = locate?.(id) ?? {};
      const dataDirFlags = directory === undefined ? [] : ["--data-dir", directory];
      const args = ["up", "--id", String(id), ...MTU_FLAGS, ...flags, ...dataDirFlags];
      nodes.start(args, { wrapper, env: offloadEnvironment(seed + id) });
    }
    await setUp(nodes.ready());
    const recorder = new Recorder(join(nodes.directory, "history.jsonl"));
    const workload = await Workload.start(nodes, recorder, load, seed);
    const violations: string[] = [];
    const deferred: (() => unknown)[] = [];
    const defer = (cleanup: () => unknown) => void deferred.unshift(cleanup);
    let isUnsafe = false;
    const recordFailure = (error: unknown): void => {
      violations.push(String(error));
      isUnsafe ||= error instanceof SafetyViolation;
    };
    await injectFaults({ nodes, recorder, random: seededRandom(seed), defer }).catch(recordFailure);
    for (const cleanup of deferred) await (async () => cleanup())().catch(recordFailure);
    for (const id of nodes.ids) {
      nodes.node(id).resume();
      if (!nodes.node(id).isRunning) nodes.restart(id);
    }
    await workload.stop();
    violations.push(...(await readFinalLogs(nodes, recorder)));
    const safetyViolations = [
      ...(await verifyDataDirectories(nodes)),
      ...runCheckers(recorder.saveHistory()),
    ];
    isUnsafe ||= safetyViolations.length > 0;
    const unexpectedExits = nodes.starts.flatMap(({ id, running: { unexpectedExit: exit } }) =>
      exit === null || expectedExit.test(exit) ? [] : [`node ${id} ${exit}`],
    );
    const crashes = new Set([...unexpectedExits, ...nodes.takeCrashes()]);
    violations.push(...recorder.anomalies, ...crashes, ...safetyViolations);
    const savedNote =
      violations.length === 0 ? "" : ` (data and logs saved in ${saveForDebugging(nodes)})`;
    return {
      recorder,
      isUnsafe,
      violations: violations.map((each) => `${title}: ${each}${savedNote}`),
    };
  } finally {
    await nodes.end();
  }
}

/**
 * Returns the variable that turns UDP offload off for odd numbers, so that a campaign tests both
 * ways of sending. If the campaign itself was started with that variable, all nodes get its value.
 */
export function offloadEnvironment(number: number): Record<string, string> {
  return { [OFFLOAD_VARIABLE]: process.env[OFFLOAD_VARIABLE] ?? (number % 2 === 0 ? "on" : "off") };
}

/** Returns the longest randomized election timeout for a given value of `--election-timeout`. */
export function maxElectionTimeoutMs(electionMs: number): number {
  return (electionMs * DEFAULT_TIMINGS.electionMaxMs) / DEFAULT_TIMINGS.electionMinMs;
}

/**
 * Waits until the cluster acknowledges an append that was called after `sinceNs`.
 *
 * @param fault - A description of the preceding fault, for the error message.
 * @throws {Error} If no such append is acknowledged within `RECOVERY_TIMEOUT_MS`.
 */
export async function waitForProgress(
  { recorder }: Pick<RoundContext, "recorder">,
  sinceNs: number,
  fault: string,
): Promise<void> {
  const sent = await recorder.nextSend(({ callNs }) => callNs > sinceNs, RECOVERY_TIMEOUT_MS);
  if (sent === null)
    throw new Error(`no entry was acknowledged within ${RECOVERY_TIMEOUT_MS} ms after ${fault}`);
}

/**
 * Runs each step in its own loop, concurrently, until fault injection ends. A step receives the
 * number of its iteration.
 */
export function runInLoops(
  defer: RoundContext["defer"],
  steps: readonly ((iteration: number) => Promise<unknown>)[],
): void {
  const state = { isStopped: false };
  const running = steps.map(async (step) => {
    for (let iteration = 0; !state.isStopped; iteration++) await step(iteration);
  });
  defer(() => {
    state.isStopped = true;
    return Promise.all(running);
  });
}

/**
 * Reads the whole log of every node into the history, and records the last node's log as the final
 * log.
 *
 * @returns A failure message if a node did not return its log, and otherwise an empty list.
 */
async function readFinalLogs(
  nodes: ProcessFixture,
  recorder: Recorder,
): Promise<readonly string[]> {
  const client = await nodes.client();
  for (const node of nodes.ids) {
    const payloads = await readEntireLog(client, recorder, node);
    if (payloads === null)
      return [
        `node ${node} did not return its log within ${FINAL_READ_TIMEOUT_MS / 1_000} s after the last fault`,
      ];
    if (node !== nodes.ids.at(-1)) continue;
    for (const [position, payload] of payloads.entries())
      recorder.recordFinalEntry({ kind: "final", node, index: position + 1, payload });
  }
  return [];
}

async function readEntireLog(
  client: RaftClient,
  recorder: Recorder,
  node: NodeId,
): Promise<readonly (string | null)[] | null> {
  const deadlineMs = performance.now() + FINAL_READ_TIMEOUT_MS;
  while (performance.now() < deadlineMs) {
    const request = { from: 1, node, timeoutMs: READ_ATTEMPT_TIMEOUT_MS };
    const { operation, payloads } = await recorder.read(client, "last", request);
    if (operation.outcome === "ok") return payloads;
    await sleep(20);
  }
  return null;
}

/** Stops all nodes and runs `raft verify` on their data directories. Returns the failures. */
async function verifyDataDirectories(nodes: ProcessFixture): Promise<readonly string[]> {
  await Promise.all(nodes.nodes.map((node) => node.stop()));
  const verified = await Promise.all(
    nodes.ids.map((id) => nodes.run(["verify", nodes.dataDirOf(id)], { timeoutMs: 120_000 })),
  );
  return verified.flatMap(({ code, stdout, stderr }) =>
    code === 0 ? [] : [`raft verify exited with code ${code}: ${stdout}${stderr}`],
  );
}

/**
 * Runs both history checkers and returns the violations. A violation that only the independent
 * checker finds is labeled as such.
 */
function runCheckers(text: string): readonly string[] {
  const violations = checkHistoryText(text);
  const independentViolation = findViolation(text);
  if (independentViolation === null || violations.length > 0) return violations;
  return [`only the independent checker found a violation: ${independentViolation}`];
}

/**
 * Saves the data directories, the history and the output of the nodes for debugging, and returns
 * the directory that holds them.
 */
export function saveForDebugging(nodes: ProcessFixture): string {
  const directory = mkdtempSync(join(tmpdir(), "raft-broken-"));
  cpSync(nodes.directory, directory, { recursive: true });
  writeFileSync(join(directory, "printed.txt"), nodes.formatNodeOutput());
  return directory;
}
