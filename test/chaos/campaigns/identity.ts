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
import { between, pick } from "../../../src/teaching/simulator/random-streams.ts";
import type { RunningProcess } from "../../support/e2e/running-process.ts";
import { sleep, until } from "../../support/e2e/wait.ts";
import { checkRejected, checkOutput, IdentityFixture } from "../identity-fixture.ts";
import { endAll } from "../../support/e2e/crashes.ts";
import { type Campaign, SafetyViolation, runTrials } from "../campaign.ts";

const OUTPUT_TIMEOUT_MS = 40_000;
const DIAGNOSTIC_DELAY_MS = 3_000;
/**
 * The time limit for forming a cluster. It is long because the nodes wait one minute for an initial
 * member that was wiped before it accepted the bootstrap record.
 */
const BOOTSTRAP_TIMEOUT_MS = 150_000;
const CANNOT_REJOIN = /cannot rejoin cluster/;
const BOOTSTRAP_CONFLICT = /two conflicting attempts to bootstrap cluster/;
const BECAME_VOTER = /this node is now a voter/;
const JOINED = /\bready:|this node is now a voter/;
const DUPLICATE_CLUSTER_NAME = /two clusters are named "\S+"/;
const OLDER_CLUSTER = /ha(s|ve) data from an earlier run/;

/**
 * The scenarios by name. Each throws if a check fails. `addFixture` creates a second cluster with
 * the same name.
 */
export const SCENARIOS: Readonly<
  Record<
    string,
    (fixture: IdentityFixture, random: Random, addFixture: () => IdentityFixture) => Promise<void>
  >
> = {
  "wiped disk": wipedDisk,
  "duplicate ID": duplicateId,
  "duplicate cluster name": duplicateClusterName,
  "simultaneous start": simultaneousStart,
  "wiped during bootstrap": wipedDuringBootstrap,
};
const SCENARIO_NAMES = Object.keys(SCENARIOS);

/** The campaign that runs the operator mistakes in `SCENARIOS`. */
export const identityCampaign: Campaign = {
  name: "identity",
  title: "Operator mistakes and node identity",
  description:
    "Runs five scenarios with random timing: a member restarts with a wiped disk, two processes use the same node ID, a second cluster with the same name appears on the network, all nodes start at the same moment, and an initial member is wiped during bootstrap. The campaign then runs the commands that the nodes suggest.",
  unit: "scenarios",
  targets: { ci: 2 * SCENARIO_NAMES.length, hour: 200 * SCENARIO_NAMES.length },
  requirement:
    "The cluster never splits, no acknowledged entry is lost, and every rejected node explains what to do.",
  minutes: 1,
  isEndToEnd: true,
  async run(budget) {
    const counts = new Map(SCENARIO_NAMES.map((scenario) => [scenario, 0]));
    const trials = await runTrials(budget, identityCampaign, 4, async (seed) => {
      const scenario = SCENARIO_NAMES[seed % SCENARIO_NAMES.length] ?? "";
      counts.set(scenario, (counts.get(scenario) ?? 0) + 1);
      await runScenario(scenario, seed);
      return null;
    });
    const countsText = [...counts].map(([scenario, count]) => `${scenario}: ${count}`).join(", ");
    return {
      ...trials,
      summary: `${trials.failed} of ${trials.completed} scenarios failed (${countsText}).`,
    };
  },
};

/**
 * Runs one of the `SCENARIOS` on a new cluster.
 *
 * @throws {Error} If a check fails. The message includes the output of all nodes.
 */
async function runScenario(scenario: string, seed: number): Promise<void> {
  const fixtures = [new IdentityFixture()];
  const addFixture = (): IdentityFixture => {
    const other = new IdentityFixture({ cluster: fixtures[0]!.cluster });
    fixtures.push(other);
    return other;
  };
  try {
    await SCENARIOS[scenario]?.(fixtures[0]!, seededRandom(seed), addFixture);
  } catch (error) {
    const output = fixtures.map((fixture) => fixture.formatNodeOutput()).join("\n  ==\n");
    const Failure = error instanceof SafetyViolation ? SafetyViolation : Error;
    throw new Failure(`${scenario}: ${String(error)}\n${output}`, { cause: error });
  } finally {
    await endAll(fixtures);
  }
}

/**
 * Wipes a member's disk while entries are being appended. The restarted node must report the
 * problem and must not vote until an operator runs `raft members replace`.
 */
async function wipedDisk(fixture: IdentityFixture, random: Random): Promise<void> {
  await fixture.bootstrap(3);
  for (let sends = between(random, 1, 3); sends > 0; sends--) await fixture.send();
  const id = between(random, 1, 3);
  const pendingSend = fixture.send();
  await sleep(random() * 150);
  const wiped = await fixture.wipe(id);
  await wiped.waitForLine(CANNOT_REJOIN, OUTPUT_TIMEOUT_MS);
  await pendingSend;
  await fixture.send();
  checkOutput(wiped, new RegExp(`members replace ${id}\\b`));
  const voted = wiped.lines.find((line) => /\bready:/.test(line));
  if (voted !== undefined) throw new Error(`a wiped node became a voter: ${voted}`);
  // The command can fail during a leader change, so repeat it as an operator would.
  const tryReplace = async (): Promise<boolean> =>
    hasLogged(wiped, BECAME_VOTER) ||
    (await fixture.run(["members", "replace", String(id)])).code === 0;
  await until("the wiped node has replaced the old member", tryReplace, OUTPUT_TIMEOUT_MS);
  await wiped.waitForLine(BECAME_VOTER, OUTPUT_TIMEOUT_MS);
  await fixture.send();
  await fixture.check();
}

/** Starts a second process with a node ID that is already in use, before or after bootstrap. */
async function duplicateId(fixture: IdentityFixture, random: Random): Promise<void> {
  const id = between(random, 1, 3);
  const otherDataDir = ["--data-dir", join(fixture.directory, "elsewhere")];
  const rejectionPatterns = [
    new RegExp(`node ${id} of cluster \\S+ is already running`),
    /each node needs its own ID/,
    /--cluster NAME/,
  ];
  const survivors = new Map<NodeId, RunningProcess>();
  if (random() < 0.5) {
    await fixture.bootstrap(3);
    await fixture.send();
    const pendingSend = fixture.send();
    await sleep(random() * 200);
    survivors.set(id, fixture.node(id));
    await checkRejected(fixture.up(id, ...otherDataDir), ...rejectionPatterns);
    await pendingSend;
  } else {
    const others = [1, 2, 3].filter((each) => each !== id);
    const first = fixture.up(id);
    await sleep(random() * 600);
    const early = others.slice(0, between(random, 0, 2));
    for (const other of early) fixture.up(other);
    await sleep(random() * 600);
    const second = fixture.up(id, ...otherDataDir);
    const loser = await Promise.race([
      first.exited.then(() => first),
      second.exited.then(() => second),
    ]);
    await checkRejected(loser, ...rejectionPatterns);
    survivors.set(id, loser === first ? second : first);
    for (const other of others) if (!early.includes(other)) fixture.up(other);
    // Some nodes may have accepted a bootstrap record with the process that exited, and others a
    // record with the survivor. They report the conflict, so follow their advice.
    await followAdvice(fixture, survivors);
  }
  await fixture.send();
  if (!fixture.ids.every((each) => (survivors.get(each) ?? fixture.node(each)).isRunning))
    throw new Error("a node with a valid ID exited");
  await fixture.check();
}

/**
 * Moves a second cluster with the same name onto the network. No node may switch clusters. A
 * client must use the cluster of its user's own nodes, and refuse to choose if there are none.
 */
async function duplicateClusterName(
  local: IdentityFixture,
  random: Random,
  addFixture: () => IdentityFixture,
): Promise<void> {
  const foreign = addFixture();
  const foreignIds = [4, 5, 6];
  const up = (ids: readonly NodeId[]) => ids.map((id) => foreign.up(id, "--voters", "4,5,6"));
  up(foreignIds);
  await Promise.all([local.bootstrap(3), foreign.ready()]);
  for (let sends = between(random, 1, 3); sends > 0; sends--) await local.send();
  await foreign.send();
  await Promise.all(foreign.nodes.map((node) => node.stop()));
  await sleep(random() * 300);
  const originalPort = foreign.env["RAFT_MULTICAST_PORT"] ?? "";
  foreign.env["RAFT_MULTICAST_PORT"] = String(local.multicastPort);
  up(foreignIds.slice(between(random, 0, 2)));
  const isRejected = async (): Promise<boolean> => {
    const env = { XDG_STATE_HOME: `${local.directory}/no-nodes` };
    const { code, stderr } = await local.run(["status", "--timeout", "3s"], { env });
    return code === 8 && /two clusters are named/.test(stderr);
  };
  await until("a client reports the duplicate cluster name", isRejected, OUTPUT_TIMEOUT_MS, 200);
  await Promise.any(
    local.nodes.map((node) => node.waitForLine(DUPLICATE_CLUSTER_NAME, OUTPUT_TIMEOUT_MS)),
  );
  await local.send();
  await Promise.all(foreign.nodes.map((node) => node.stop()));
  await local.send();
  await local.check();
  // No node may advise the operator to wipe a member.
  const wipe = /.*no entries to lose.*/.exec(local.formatNodeOutput() + foreign.formatNodeOutput());
  if (wipe !== null) throw new Error(`advice to wipe a member: ${wipe[0]}`);
  await Promise.all(local.nodes.map((node) => node.stop()));
  foreign.env["RAFT_MULTICAST_PORT"] = originalPort;
  up(foreignIds);
  await foreign.ready();
  await foreign.send();
  await foreign.check();
  if (foreign.clusterIds.join() === local.clusterIds.join())
    throw new Error("the two clusters have the same ID");
}

/** Starts all nodes at almost the same time, in random order, and crashes some during startup. */
async function simultaneousStart(fixture: IdentityFixture, random: Random): Promise<void> {
  const size = pick(random, [3, 5]);
  const jitterMs = pick(random, [5, 80]);
  await Promise.all(
    Array.from({ length: size }, async (_, position) => {
      await sleep(random() * jitterMs);
      const node = fixture.up(position + 1, "--size", String(size));
      if (random() < 0.6) return;
      await sleep(random() * 1_500);
      await node.kill();
      fixture.restart(position + 1);
    }),
  );
  await fixture.ready();
  await fixture.send();
  await fixture.check();
}

/**
 * Wipes an initial member at a random point during bootstrap, once or twice. Following the advice
 * that the nodes log must result in a single cluster.
 */
async function wipedDuringBootstrap(fixture: IdentityFixture, random: Random): Promise<void> {
  for (const id of [1, 2, 3]) fixture.up(id);
  let id = 0;
  for (let wipes = between(random, 1, 2); wipes > 0; wipes--) {
    await sleep(random() * 900);
    // After bootstrap, wipe only the same node again, because a three-node cluster cannot survive
    // the loss of two disks.
    const isBootstrapped = fixture.starts.some(({ running }) =>
      hasLogged(running, /bootstrapped cluster/),
    );
    if (id === 0 || !isBootstrapped) id = between(random, 1, 3);
    await fixture.wipe(id);
  }
  await followAdvice(fixture);
  await fixture.send();
  await fixture.check();
}

/**
 * Waits until all nodes have joined the cluster or a node suggests a fix. Then runs the suggested
 * commands until all nodes have joined.
 *
 * @param survivors - The process to use for a node ID, if it is not the one that was started last
 *   with that ID. An ID is removed from the map when its node is restarted.
 */
async function followAdvice(
  fixture: IdentityFixture,
  survivors = new Map<NodeId, RunningProcess>(),
): Promise<void> {
  const nodeOf = (id: NodeId) => survivors.get(id) ?? fixture.node(id);
  const wipeAndRestart = async (id: NodeId): Promise<void> => {
    await nodeOf(id).stop();
    await fixture.mustRun(["wipe", String(id), "--yes"]);
    survivors.delete(id);
    fixture.up(id);
    // Nodes report a problem only after it has lasted for two seconds. Without this delay, the
    // scenario would act on incomplete advice.
    await sleep(DIAGNOSTIC_DELAY_MS);
  };
  const isSettled = () => {
    const statuses = fixture.ids.map((id) => latestStatus(nodeOf(id)));
    return (
      statuses.every((status) => status === JOINED) || statuses.some((status) => isAdvice(status))
    );
  };
  await until(
    "the bootstrap completes, or a node suggests a fix",
    isSettled,
    BOOTSTRAP_TIMEOUT_MS,
    200,
  );
  fixture.checkOneCluster();
  const followed = new Set<RunningProcess>();
  const wipedIds = new Set<NodeId>();
  const follow = async (): Promise<boolean> => {
    for (const id of fixture.ids) {
      const node = nodeOf(id);
      if (followed.has(node)) continue;
      const status = latestStatus(node);
      if (status === CANNOT_REJOIN) {
        const replacement = await fixture.run(["members", "replace", String(id)]);
        if (replacement.code === 0) followed.add(node);
      } else if (isAdvice(status)) {
        followed.add(node);
        const older = Number(
          /stop nodes? (\d+).*permanently delete/.exec(node.lines.join("\n"))?.[1],
        );
        const targetId = status === OLDER_CLUSTER ? older : id;
        // Several nodes may suggest wiping the same node.
        if (fixture.ids.includes(targetId) && !wipedIds.has(targetId))
          await wipeAndRestart(targetId);
        if (status === OLDER_CLUSTER) wipedIds.add(targetId);
      }
    }
    return fixture.ids.every((id) => latestStatus(nodeOf(id)) === JOINED);
  };
  await until(
    "the suggested commands lead to a cluster of all nodes",
    follow,
    BOOTSTRAP_TIMEOUT_MS,
    300,
  );
}

function isAdvice(status: RegExp | undefined): boolean {
  return status !== undefined && status !== JOINED;
}

/**
 * Returns the pattern of the node's latest advice, or `JOINED` if the node has joined the cluster
 * since then. Returns undefined if the node has logged neither.
 */
function latestStatus({ lines }: RunningProcess): RegExp | undefined {
  const statuses = [BOOTSTRAP_CONFLICT, CANNOT_REJOIN, OLDER_CLUSTER, JOINED];
  const last = lines.findLast((line) => statuses.some((status) => status.test(line)));
  return statuses.find((status) => last !== undefined && status.test(last));
}

function hasLogged(running: RunningProcess, pattern: RegExp): boolean {
  return running.lines.some((line) => pattern.test(line));
}
