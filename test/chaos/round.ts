/** One round of a campaign on real processes: a fresh cluster under load and trouble, then
 *  everything runs again, every node's log is read, and two checkers judge the history. Rounds are
 *  short, so that a campaign's memory, disk and checks stay small however long it goes on. */
import { cpSync, mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Random, seededRandom } from "../../src/base/random.ts";
import { DEFAULT_TIMINGS, type NodeId, type RaftClient } from "../../src/index.ts";
import { ProcessFixture } from "../support/e2e/process-fixture.ts";
import { sleep } from "../support/e2e/wait.ts";
import { checkHistoryText } from "../support/simulator/linearizability.ts";
import { independentVerdict } from "./check-history.ts";
import { SafetyViolation } from "./measure.ts";
import { Recorder } from "./recorder.ts";
import { type Load, Workload } from "./workload.ts";

/** Where a node has its data, and what it is started by there. */
export type Home = (id: NodeId) => {
  readonly directory: string;
  readonly within: readonly string[];
};

export interface RoundPlan {
  /** Names the round where it is told of: "kill, seed 12". */
  readonly title: string;
  readonly seed: number;
  /** More flags of `raft up`; none: the default settings. */
  readonly flags: readonly string[];
  readonly load: Load;
  readonly home?: Home;
  /** How nodes may end that nobody told to. */
  readonly excused?: RegExp;
}

/** The result of a round. */
interface RoundReport {
  readonly recorder: Recorder;
  /** Every failed check, including missed deadlines and unexpected exits. */
  readonly violations: readonly string[];
  /** True if any of them is a safety violation. */
  readonly isUnsafe: boolean;
}

/** What trouble has to work with. */
export interface Troubled {
  readonly nodes: ProcessFixture;
  readonly recorder: Recorder;
  readonly random: Random;
  /** What is to be done when the trouble is over, however it went; the last one first. */
  readonly defer: (end: () => unknown) => void;
}

/** Short elections: campaigns that count faults, not milliseconds, get through more of them. */
const QUICK_ELECTION_MS = 150;
export const QUICK_FLAGS = [
  "--heartbeat-interval",
  "25ms",
  "--election-timeout",
  `${QUICK_ELECTION_MS}ms`,
] as const;
/** The longest election timeout under QUICK_FLAGS, ms. */
export const QUICK_ELECTION_MAX_MS = electionMaxMs(QUICK_ELECTION_MS);

/** How a node ends whose disk has failed. A call that strace lets go of in the midst of its fault
 *  comes back with ENOSYS. */
export const DISK_FAILED =
  /^ended with 7: [^]*disk error in data directory .*(EIO|ENOSPC|ENOSYS)[^]*did not acknowledge any entry/;

/** With a majority running again, something must be acknowledged within this time, ms. */
export const GOES_ON_MS_MAX = 60_000;
/** How long a node may take to answer a read of its whole log once everything runs again, ms. */
const FINAL_READ_MS = 60_000;
const READ_ATTEMPT_MS = 5_000;

/** Founds a cluster, loads it, lets `trouble` have its way, and judges: what clients were told, and
 *  which promises broke. Never leaves a process. */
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

/** The longest election timeout of a node that was told `--election-timeout` so many ms. */
export function electionMaxMs(electionMs: number): number {
  return (electionMs * DEFAULT_TIMINGS.electionMaxMs) / DEFAULT_TIMINGS.electionMinMs;
}

/** Throws unless something that was called after `sinceNs` is acknowledged in time: what happens to
 *  a minority stops nobody. */
export async function mustGoOn(
  { recorder }: Pick<Troubled, "recorder">,
  sinceNs: number,
  what: string,
): Promise<void> {
  const sent = await recorder.nextSend(({ callNs }) => callNs > sinceNs, GOES_ON_MS_MAX);
  if (sent === null)
    throw new Error(`no entry was acknowledged within ${GOES_ON_MS_MAX} ms after ${what}`);
}

/** Does each step again and again, beside the others, until the trouble is over. */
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

/** Every node's whole log becomes a read of the history, the last one the final log. */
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

/** Stops all nodes and has every byte that they hold checked. What is unsound, in sentences. */
async function verify(nodes: ProcessFixture): Promise<readonly string[]> {
  await Promise.all(nodes.nodes.map((node) => node.stop()));
  const verified = await Promise.all(
    nodes.ids.map((id) => nodes.run(["verify", nodes.dataDirOf(id)], { timeoutMs: 120_000 })),
  );
  return verified.flatMap(({ code, stdout, stderr }) =>
    code === 0 ? [] : [`raft verify exited with code ${code}: ${stdout}${stderr}`],
  );
}

/** Both checkers' words; that they disagree would be worth as much. */
function judge(text: string): readonly string[] {
  const ours = checkHistoryText(text);
  const theirs = independentVerdict(text);
  if (theirs === null || ours.length > 0) return ours;
  return [`only the independent checker found a violation: ${theirs}`];
}

/** Everything that is needed to look into it: directories, history, what the nodes printed. */
function keep(nodes: ProcessFixture): string {
  const directory = mkdtempSync(join(tmpdir(), "raft-broken-"));
  cpSync(nodes.directory, directory, { recursive: true });
  writeFileSync(join(directory, "printed.txt"), nodes.formatNodeOutput());
  return directory;
}
