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
import { DEFAULT_TIMINGS, type NodeId, type RaftClient } from "../../src/index.ts";
import { ProcessFixture } from "../support/e2e/process-fixture.ts";
import { sleep } from "../support/e2e/wait.ts";
import { checkHistoryText } from "../support/simulator/linearizability.ts";
import { independentVerdict } from "./check-history.ts";
import { SafetyViolation } from "./campaign.ts";
import { Recorder } from "./recorder.ts";
import { type Load, Workload } from "./workload.ts";

/**
 * Returns a node's data directory, and the wrapper command (possibly empty) that starts the node.
 */
export type Home = (id: NodeId) => {
  readonly directory: string;
  readonly within: readonly string[];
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
  readonly home?: Home;
  /** Matches the descriptions of node exits that the injected faults are expected to cause. */
  readonly excused?: RegExp;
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
export interface Troubled {
  readonly nodes: ProcessFixture;
  readonly recorder: Recorder;
  readonly random: Random;
  /**
   * Registers a function that runs when fault injection ends, even after an error. The functions
   * run in reverse order of registration.
   */
  readonly defer: (end: () => unknown) => void;
}

/** A short election timeout, which lets a campaign inject more faults in the same time. */
const QUICK_ELECTION_MS = 150;
/** The options for `raft up` in campaigns that count faults and do not measure time. */
export const QUICK_FLAGS = [
  "--heartbeat-interval",
  "25ms",
  "--election-timeout",
  `${QUICK_ELECTION_MS}ms`,
] as const;
/** The longest randomized election timeout of a node started with `FAST_ELECTION_FLAGS`. */
export const QUICK_ELECTION_MAX_MS = electionMaxMs(QUICK_ELECTION_MS);

/**
 * Matches the exit of a node whose disk has failed. ENOSYS is included because a system call
 * returns that error if strace detaches while it is injecting a fault into the call.
 */
export const DISK_FAILED =
  /^ended with 7: [^]*disk error in data directory .*(EIO|ENOSPC|ENOSYS)[^]*did not acknowledge any entry/;

/** The time within which an entry must be acknowledged once a majority is running again. */
export const GOES_ON_MS_MAX = 60_000;
/** The time within which each node must return its whole log at the end of a round. */
const FINAL_READ_MS = 60_000;
const READ_ATTEMPT_MS = 5_000;

/**
 * Bootstraps a cluster, puts it under load, calls `injectFaults` and checks the result. All
 * processes are stopped before this function returns or throws.
 */
export async function runRound(
  plan: RoundPlan,
  trouble: (troubled: Troubled) => Promise<void>,
): Promise<RoundReport> {
  const { title, seed, flags, load, home, excused = /$^/ } = plan;
  const nodes = new ProcessFixture();
  try {
    for (const id of [1, 2, 3]) {
      const { directory, within = [] } = home?.(id) ?? {};
      const place = directory === undefined ? [] : ["--data-dir", directory];
      nodes.start(["up", "--id", String(id), ...flags, ...place], { wrapper: within });
    }
    await nodes.ready();
    const recorder = new Recorder(join(nodes.directory, "history.jsonl"));
    const workload = await Workload.start(nodes, recorder, load, seed);
    const violations: string[] = [];
    const ends: (() => unknown)[] = [];
    const defer = (end: () => unknown) => void ends.unshift(end);
    let isUnsafe = false;
    const note = (error: unknown): void => {
      violations.push(String(error));
      isUnsafe ||= error instanceof SafetyViolation;
    };
    await trouble({ nodes, recorder, random: seededRandom(seed), defer }).catch(note);
    for (const end of ends) await (async () => end())().catch(note);
    for (const id of nodes.ids) {
      nodes.node(id).resume();
      if (!nodes.node(id).isRunning) nodes.restart(id);
    }
    await workload.stop();
    violations.push(...(await readAll(nodes, recorder)));
    const unsafe = [...(await verify(nodes)), ...judge(recorder.text())];
    isUnsafe ||= unsafe.length > 0;
    const accidents = nodes.starts.flatMap(({ id, running: { unexpectedExit: accident } }) =>
      accident === null || excused.test(accident) ? [] : [`node ${id} ${accident}`],
    );
    violations.push(...recorder.surprises, ...accidents, ...unsafe);
    const kept = violations.length === 0 ? "" : ` (data and logs saved in ${keep(nodes)})`;
    return { recorder, isUnsafe, violations: violations.map((each) => `${title}: ${each}${kept}`) };
  } finally {
    await nodes.end();
  }
}

/** Returns the longest randomized election timeout for a given value of `--election-timeout`. */
export function electionMaxMs(electionMs: number): number {
  return (electionMs * DEFAULT_TIMINGS.electionMaxMs) / DEFAULT_TIMINGS.electionMinMs;
}

/**
 * Waits until the cluster acknowledges an append that was called after `sinceNs`.
 *
 * @param fault - A description of the preceding fault, for the error message.
 * @throws {Error} If no such append is acknowledged within `RECOVERY_TIMEOUT_MS`.
 */
export async function mustGoOn(
  { recorder }: Pick<Troubled, "recorder">,
  sinceNs: number,
  what: string,
): Promise<void> {
  const sent = await recorder.nextSend(({ callNs }) => callNs > sinceNs, GOES_ON_MS_MAX);
  if (sent === null)
    throw new Error(`no entry was acknowledged within ${GOES_ON_MS_MAX} ms after ${what}`);
}

/**
 * Runs each step in its own loop, concurrently, until fault injection ends. A step receives the
 * number of its iteration.
 */
export function repeat(
  defer: Troubled["defer"],
  steps: readonly ((number: number) => Promise<unknown>)[],
): void {
  const state = { isOver: false };
  const running = steps.map(async (step) => {
    for (let number = 0; !state.isOver; number++) await step(number);
  });
  defer(() => {
    state.isOver = true;
    return Promise.all(running);
  });
}

/**
 * Reads the whole log of every node into the history, and records the last node's log as the final
 * log.
 *
 * @returns A failure message if a node did not return its log, and otherwise an empty list.
 */
async function readAll(nodes: ProcessFixture, recorder: Recorder): Promise<readonly string[]> {
  const client = await nodes.client();
  for (const node of nodes.ids) {
    const saw = await readWhole(client, recorder, node);
    if (saw === null)
      return [
        `node ${node} did not return its log within ${FINAL_READ_MS / 1_000} s after the last fault`,
      ];
    if (node !== nodes.ids.at(-1)) continue;
    for (const [position, payload] of saw.entries())
      recorder.final({ kind: "final", node, index: position + 1, payload });
  }
  return [];
}

async function readWhole(
  client: RaftClient,
  recorder: Recorder,
  node: NodeId,
): Promise<readonly (string | null)[] | null> {
  const deadlineMs = performance.now() + FINAL_READ_MS;
  while (performance.now() < deadlineMs) {
    const request = { from: 1, node, timeoutMs: READ_ATTEMPT_MS };
    const { operation, saw } = await recorder.read(client, "last", request);
    if (operation.outcome === "ok") return saw;
    await sleep(20);
  }
  return null;
}

/** Stops all nodes and runs `raft verify` on their data directories. Returns the failures. */
async function verify(nodes: ProcessFixture): Promise<readonly string[]> {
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
function judge(text: string): readonly string[] {
  const ours = checkHistoryText(text);
  const theirs = independentVerdict(text);
  if (theirs === null || ours.length > 0) return ours;
  return [`only the independent checker found a violation: ${theirs}`];
}

/**
 * Saves the data directories, the history and the output of the nodes for debugging, and returns
 * the directory that holds them.
 */
function keep(nodes: ProcessFixture): string {
  const directory = mkdtempSync(join(tmpdir(), "raft-broken-"));
  cpSync(nodes.directory, directory, { recursive: true });
  writeFileSync(join(directory, "printed.txt"), nodes.formatNodeOutput());
  return directory;
}
