/**
 * The `identity` campaign: checks on real processes that no operator mistake lets the wrong process
 * act as a member.
 *
 * The scenarios cover wiped disks, duplicate node IDs, a second cluster with the same name, and
 * initial members that start simultaneously or are wiped during bootstrap. Their timing is random.
 * The campaign does not need root.
 */
import { join } from "node:path";
import { type Random, seededRandom } from "../../../src/base/random.ts";
import type { NodeId } from "../../../src/index.ts";
import { between, pick } from "../../../src/sim/random-streams.ts";
import type { RunningProcess } from "../../support/e2e/running-process.ts";
import { sleep, until } from "../../support/e2e/wait.ts";
import { checkRefused, checkSaid, Stage } from "../identity-fixture.ts";
import { type Measure, SafetyViolation, trySeeds } from "../campaign.ts";

const SAY_MS = 40_000;
const LOOK_AGAIN_MS = 3_000;
/**
 * The time limit for forming a cluster. It is long because the nodes wait one minute for an initial
 * member that was wiped before it accepted the bootstrap record.
 */
const SETTLE_MS = 150_000;
const FENCED = /cannot rejoin cluster/;
const TWO_FOUNDINGS = /two conflicting attempts to bootstrap cluster/;
const LET_IN = /this node is now a voter/;
const TAKES_PART = /\bready:|this node is now a voter/;
const ANOTHER = /two clusters are named "\S+"/;
const OLDER = /\) belongs to an older cluster/;

/**
 * The scenarios by name. Each throws if a check fails. `addFixture` creates a second cluster with
 * the same name.
 */
export const MISHAPS: Readonly<
  Record<string, (stage: Stage, random: Random, beside: () => Stage) => Promise<void>>
> = {
  "wiped disk": wipedDisk,
  "duplicate ID": doubledId,
  "duplicate cluster name": foreignCluster,
  "simultaneous start": allAtOnce,
  "wiped during bootstrap": founderWiped,
};
const KINDS = Object.keys(MISHAPS);

/** The campaign that runs the operator mistakes in `SCENARIOS`. */
export const measure: Measure = {
  name: "identity",
  title: "Operator mistakes and node identity",
  description:
    "Runs five scenarios with random timing: a member restarts with a wiped disk, two processes use the same node ID, a second cluster with the same name appears on the network, all nodes start at the same moment, and an initial member is wiped during bootstrap. The campaign then runs the commands that the nodes suggest.",
  unit: "scenarios",
  targets: { ci: 4 * KINDS.length, hour: 200 * KINDS.length },
  demand:
    "The cluster never splits, no acknowledged entry is lost, and every rejected node explains what to do.",
  minutes: 3,
  isEndToEnd: true,
  async run(budget) {
    const counts = new Map(KINDS.map((kind) => [kind, 0]));
    const tried = await trySeeds(budget, measure, 4, async (seed) => {
      const kind = KINDS[seed % KINDS.length] ?? "";
      counts.set(kind, (counts.get(kind) ?? 0) + 1);
      await suffer(kind, seed);
      return null;
    });
    const each = [...counts].map(([kind, count]) => `${kind}: ${count}`).join(", ");
    return { ...tried, text: `${tried.bad} of ${tried.done} scenarios failed (${each}).` };
  },
};

/**
 * Runs one of the `SCENARIOS` on a new cluster.
 *
 * @throws {Error} If a check fails. The message includes the output of all nodes.
 */
export async function suffer(kind: string, seed: number): Promise<void> {
  const stages = [new Stage()];
  const beside = (): Stage => {
    const other = new Stage({ cluster: stages[0]!.cluster });
    stages.push(other);
    return other;
  };
  try {
    await MISHAPS[kind]?.(stages[0]!, seededRandom(seed), beside);
  } catch (error) {
    const said = stages.map((stage) => stage.formatNodeOutput()).join("\n  ==\n");
    const Failure = error instanceof SafetyViolation ? SafetyViolation : Error;
    throw new Failure(`${kind}: ${String(error)}\n${said}`, { cause: error });
  } finally {
    for (const stage of stages) await stage.end();
  }
}

/**
 * Wipes a member's disk while entries are being appended. The restarted node must report the
 * problem and must not vote until an operator runs `raft members replace`.
 */
async function wipedDisk(stage: Stage, random: Random): Promise<void> {
  await stage.bootstrap(3);
  for (let sends = between(random, 1, 3); sends > 0; sends--) await stage.send();
  const id = between(random, 1, 3);
  const meanwhile = stage.send();
  await sleep(random() * 150);
  const fresh = await stage.wipe(id);
  await fresh.waitForLine(FENCED, SAY_MS);
  await meanwhile;
  await stage.send();
  checkSaid(fresh, new RegExp(`members replace ${id}\\b`));
  const voted = fresh.lines.find((line) => /\bready:/.test(line));
  if (voted !== undefined) throw new Error(`a wiped node became a voter: ${voted}`);
  // The command can fail during a leader change, so repeat it as an operator would.
  const letIn = async (): Promise<boolean> =>
    says(fresh, LET_IN) || (await stage.run(["members", "replace", String(id)])).code === 0;
  await until("the wiped node has replaced the old member", letIn, SAY_MS);
  await fresh.waitForLine(LET_IN, SAY_MS);
  await stage.send();
  await stage.check();
}

/** Starts a second process with a node ID that is already in use, before or after bootstrap. */
async function doubledId(stage: Stage, random: Random): Promise<void> {
  const id = between(random, 1, 3);
  const elsewhere = ["--data-dir", join(stage.directory, "elsewhere")];
  const said = [
    new RegExp(`node ${id} of cluster \\S+ is already running`),
    /each node needs its own ID/,
    /--cluster NAME/,
  ];
  const rightful = new Map<NodeId, RunningProcess>();
  if (random() < 0.5) {
    await stage.bootstrap(3);
    await stage.send();
    const meanwhile = stage.send();
    await sleep(random() * 200);
    rightful.set(id, stage.node(id));
    await checkRefused(stage.up(id, ...elsewhere), ...said);
    await meanwhile;
  } else {
    const others = [1, 2, 3].filter((each) => each !== id);
    const one = stage.up(id);
    await sleep(random() * 600);
    const early = others.slice(0, between(random, 0, 2));
    for (const other of early) stage.up(other);
    await sleep(random() * 600);
    const two = stage.up(id, ...elsewhere);
    const loser = await Promise.race([one.exited.then(() => one), two.exited.then(() => two)]);
    await checkRefused(loser, ...said);
    rightful.set(id, loser === one ? two : one);
    for (const other of others) if (!early.includes(other)) stage.up(other);
    // Some nodes may have accepted a bootstrap record with the process that exited, and others a
    // record with the survivor. They report the conflict, so follow their advice.
    await settle(stage, rightful);
  }
  await stage.send();
  if (!stage.ids.every((each) => (rightful.get(each) ?? stage.node(each)).isRunning))
    throw new Error("a node with a valid ID exited");
  await stage.check();
}

/**
 * Moves a second cluster with the same name onto the network. No node may switch clusters, and
 * clients must refuse to choose between the two.
 */
async function foreignCluster(here: Stage, random: Random, beside: () => Stage): Promise<void> {
  const there = beside();
  const theirs = [4, 5, 6];
  const up = (ids: readonly NodeId[]) => ids.map((id) => there.up(id, "--voters", "4,5,6"));
  up(theirs);
  await Promise.all([here.bootstrap(3), there.ready()]);
  for (let sends = between(random, 1, 3); sends > 0; sends--) await here.send();
  await there.send();
  await Promise.all(there.nodes.map((node) => node.stop()));
  await sleep(random() * 300);
  const own = there.env["RAFT_MULTICAST_PORT"] ?? "";
  there.env["RAFT_MULTICAST_PORT"] = String(here.multicastPort);
  up(theirs.slice(between(random, 0, 2)));
  const refuses = async (): Promise<boolean> => {
    const { code, stderr } = await here.run(["status", "--timeout", "3s"]);
    return code === 8 && /two clusters are named/.test(stderr);
  };
  await until("a client refuses to choose", refuses, SAY_MS, 200);
  await Promise.any(here.nodes.map((node) => node.waitForLine(ANOTHER, SAY_MS)));
  await Promise.all(there.nodes.map((node) => node.stop()));
  await here.send();
  await here.check();
  // No node may advise the operator to wipe a member.
  const wipe = /.*safe to wipe.*/.exec(here.formatNodeOutput() + there.formatNodeOutput());
  if (wipe !== null) throw new Error(`advice to wipe a member: ${wipe[0]}`);
  await Promise.all(here.nodes.map((node) => node.stop()));
  there.env["RAFT_MULTICAST_PORT"] = own;
  up(theirs);
  await there.ready();
  await there.send();
  await there.check();
  if (there.clusterIds.join() === here.clusterIds.join())
    throw new Error("the two clusters have the same ID");
}

/** Starts all nodes at almost the same time, in random order, and crashes some during startup. */
async function allAtOnce(stage: Stage, random: Random): Promise<void> {
  const size = pick(random, [3, 5]);
  const jitterMs = pick(random, [5, 80]);
  await Promise.all(
    Array.from({ length: size }, async (_, at) => {
      await sleep(random() * jitterMs);
      const node = stage.up(at + 1, "--size", String(size));
      if (random() < 0.6) return;
      await sleep(random() * 1_500);
      await node.kill();
      stage.restart(at + 1);
    }),
  );
  await stage.ready();
  await stage.send();
  await stage.check();
}

/**
 * Wipes an initial member at a random point during bootstrap, once or twice. Following the advice
 * that the nodes log must result in a single cluster.
 */
async function founderWiped(stage: Stage, random: Random): Promise<void> {
  for (const id of [1, 2, 3]) stage.up(id);
  let id = 0;
  for (let wipes = between(random, 1, 2); wipes > 0; wipes--) {
    await sleep(random() * 900);
    // After bootstrap, wipe only the same node again, because a three-node cluster cannot survive
    // the loss of two disks.
    const isFounded = stage.starts.some(({ running }) => says(running, /bootstrapped cluster/));
    if (id === 0 || !isFounded) id = between(random, 1, 3);
    await stage.wipe(id);
  }
  await settle(stage);
  await stage.send();
  await stage.check();
}

/**
 * Waits until all nodes have joined the cluster or a node suggests a fix. Then runs the suggested
 * commands until all nodes have joined.
 *
 * @param survivors - The process to use for a node ID, if it is not the one that was started last
 *   with that ID. An ID is removed from the map when its node is restarted.
 */
async function settle(stage: Stage, rightful = new Map<NodeId, RunningProcess>()): Promise<void> {
  const nodeOf = (id: NodeId) => rightful.get(id) ?? stage.node(id);
  const renew = async (id: NodeId): Promise<void> => {
    await nodeOf(id).stop();
    await stage.mustRun(["wipe", String(id), "--yes"]);
    rightful.delete(id);
    stage.up(id);
    // Nodes report a problem only after it has lasted for two seconds. Without this delay, the
    // scenario would act on incomplete advice.
    await sleep(LOOK_AGAIN_MS);
  };
  const isSettled = () => {
    const words = stage.ids.map((id) => lastWord(nodeOf(id)));
    return words.every((word) => word === TAKES_PART) || words.some((word) => isAdvice(word));
  };
  await until("the bootstrap completes, or a node suggests a fix", isSettled, SETTLE_MS, 200);
  stage.checkOneCluster();
  const followed = new Set<RunningProcess>();
  const renewed = new Set<NodeId>();
  const follow = async (): Promise<boolean> => {
    for (const id of stage.ids) {
      const node = nodeOf(id);
      if (followed.has(node)) continue;
      const word = lastWord(node);
      if (word === FENCED) {
        const done = await stage.run(["members", "replace", String(id)]);
        if (done.code === 0) followed.add(node);
      } else if (isAdvice(word)) {
        followed.add(node);
        const older = Number(/\braft wipe (\d+)/.exec(node.lines.join("\n"))?.[1]);
        const whom = word === OLDER ? older : id;
        // Several nodes may suggest wiping the same node.
        if (stage.ids.includes(whom) && !renewed.has(whom)) await renew(whom);
        if (word === OLDER) renewed.add(whom);
      }
    }
    return stage.ids.every((id) => lastWord(nodeOf(id)) === TAKES_PART);
  };
  await until("the suggested commands lead to a cluster of all nodes", follow, SETTLE_MS, 300);
}

function isAdvice(word: RegExp | undefined): boolean {
  return word !== undefined && word !== TAKES_PART;
}

/**
 * Returns the pattern of the node's latest advice, or `JOINED` if the node has joined the cluster
 * since then. Returns undefined if the node has logged neither.
 */
function lastWord({ lines }: RunningProcess): RegExp | undefined {
  const words = [TWO_FOUNDINGS, FENCED, OLDER, TAKES_PART];
  const last = lines.findLast((line) => words.some((word) => word.test(line)));
  return words.find((word) => last !== undefined && word.test(last));
}

function says(running: RunningProcess, pattern: RegExp): boolean {
  return running.lines.some((line) => pattern.test(line));
}
