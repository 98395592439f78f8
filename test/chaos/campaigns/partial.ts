/**
 * The `partial` campaign: checks that the leader is stable if only a majority of the nodes is fully
 * connected.
 *
 * Each node runs in its own network namespace, where nftables drops the datagrams from selected
 * nodes. Links can therefore be cut in one direction at run time, and multicast keeps working.
 * After each topology has had time to settle, no node in the majority may see a new leader or term
 * for ten election timeouts, and appends on any of those nodes must succeed.
 */
import { type Random, seededRandom } from "../../../src/base/random.ts";
import { pick, shuffled } from "../../../src/teaching/simulator/random-streams.ts";
import {
  buildLan,
  bootstrapLan,
  type LanFixture,
  type LanHost,
  noLanReason,
} from "../../support/e2e/lan-fixture.ts";
import { endAll } from "../../support/e2e/crashes.ts";
import { sleep } from "../../support/e2e/wait.ts";
import { noteIfSlow } from "../../support/speed.ts";
import { type Campaign, runTrials } from "../campaign.ts";
import { maxElectionTimeoutMs } from "../round.ts";

/**
 * The election timeout. It is more than twice the default, because several clusters share this
 * machine, and elections caused by CPU load must not be blamed on the topology.
 */
const ELECTION_TIMEOUT_MS = 600;
const STABLE_MS = 10 * maxElectionTimeoutMs(ELECTION_TIMEOUT_MS);
const SETTLE_MS = 6_000;
/**
 * The time for which flapping links stay down at first, so that no leader depends on such a link.
 */
const INITIAL_LINK_DOWN_MS = 2_500;
const MIN_FLAP_INTERVAL_MS = 200;
const MAX_FLAP_INTERVAL_MS = 1_500;
const APPENDS_PER_TOPOLOGY = 3;
const TARGET_APPEND_MS = 3_000;
/** Matches the lines that a node logs when the leader or the term changes. */
const LEADER_CHANGED = /is the leader in term|no longer the leader/;

const SHAPES = [
  "bridge",
  "send only",
  "receive only",
  "ring",
  "random",
  "cut",
  "flapping",
] as const;
type Shape = (typeof SHAPES)[number];

/** The campaign that checks leader stability under partial network partitions. */
export const partialCampaign: Campaign = {
  name: "partial",
  title: "Partial network partitions",
  description:
    "Keeps a majority of the nodes fully connected. The other nodes are isolated, or connected only through one node, in one direction, in a ring, at random, or by links that go up and down. The leader and the term are then observed for ten election timeouts.",
  unit: "topologies",
  targets: { ci: 6, hour: 200 },
  requirement: "The leader stays the same, and appends through the majority succeed.",
  minutes: 1,
  isEndToEnd: true,
  skipReason: () => noLanReason,
  async run(budget) {
    // Store the data in memory, because a disk that stalls for seconds would also delay appends,
    // and this campaign tests only the network.
    process.env.TMPDIR = "/dev/shm";
    const lans = new Map<number, LanFixture>();
    try {
      // The clusters are mostly idle, so eight can run concurrently. Replace a cluster after it
      // fails, and after it has lengthened a timeout, which `SETTLE_MS` does not allow for.
      const trials = await runTrials(budget, partialCampaign, 8, async (seed, worker) => {
        const lan = lans.get(worker) ?? (await startLanCluster([3, 5][worker % 2]!));
        lans.set(worker, lan);
        const failure = await testTopology(lan.machines, seed);
        const hasAdapted = lan.machines.some((machine) =>
          machine.node(machine.id).lines.some((line) => line.includes("lengthened the election")),
        );
        if (failure === null && !hasAdapted) return null;
        lans.delete(worker);
        await lan.end();
        return failure;
      });
      return {
        ...trials,
        summary: `${trials.failed} of ${trials.completed} topologies had an unstable leader or a failed append.`,
      };
    } finally {
      await endAll(lans.values());
    }
  },
};

/** Starts a cluster in network namespaces, which can be reused for several topologies. */
async function startLanCluster(size: number): Promise<LanFixture> {
  const lan = buildLan(size);
  try {
    await bootstrapLan(lan.machines, "--election-timeout", `${ELECTION_TIMEOUT_MS}ms`);
    return lan;
  } catch (error) {
    await lan.end();
    throw error;
  }
}

/**
 * Applies a random topology, checks that the leader is stable, and restores all links.
 *
 * @returns A description of the failure and the topology, or null if the check passed.
 */
async function testTopology(machines: readonly LanHost[], seed: number): Promise<string | null> {
  const random = seededRandom(seed);
  const shuffledHosts = shuffled(random, machines);
  const majority = shuffledHosts.slice(0, Math.floor(machines.length / 2) + 1);
  const shape = pick(random, SHAPES);
  const linkText = connect(random, machines, majority, shape === "flapping" ? "cut" : shape);
  const state = { isStopped: false };
  /** Keeps the links outside the majority down at first, and then switches them at random. */
  const flap = async (): Promise<void> => {
    await sleep(INITIAL_LINK_DOWN_MS);
    while (!state.isStopped) {
      connect(random, machines, majority, "random");
      await sleep(MIN_FLAP_INTERVAL_MS + random() * (MAX_FLAP_INTERVAL_MS - MIN_FLAP_INTERVAL_MS));
    }
  };
  const flapping = shape === "flapping" ? flap() : null;
  const failure = await checkStableLeader(majority, random).catch(String);
  state.isStopped = true;
  await flapping;
  for (const machine of machines) machine.dropIncomingFrom([]);
  if (failure === null) await machines[0]?.waitUntilHealthy();
  return failure === null
    ? null
    : `${failure}; topology "${shape}" with the majority ${formatIds(majority)} (${linkText})`;
}

async function checkStableLeader(
  majority: readonly LanHost[],
  random: Random,
): Promise<string | null> {
  await sleep(SETTLE_MS);
  const leader = () => pick(random, majority).mustRun(["leader", "--wait", "--timeout", "20s"]);
  const before = await leader();
  const linesBefore = majority.map((machine) => machine.node(machine.id).lines.length);
  const startedMs = performance.now();
  for (let write = 0; write < APPENDS_PER_TOPOLOGY; write++) {
    const host = pick(random, majority);
    const text = `${startedMs} ${write}`;
    const { code, stderr, elapsedMs } = await host.run(["send", "-q", text, "--timeout", "20s"]);
    if (code !== 0)
      return `an append on node ${host.id} failed with exit code ${code}: ${stderr.trim()}`;
    noteIfSlow("a write in a partly connected network (ms)", elapsedMs, TARGET_APPEND_MS);
    await sleep(STABLE_MS / (APPENDS_PER_TOPOLOGY + 1));
  }
  await sleep(Math.max(0, startedMs + STABLE_MS - performance.now()));
  for (const [position, machine] of majority.entries()) {
    const lines = machine.node(machine.id).lines.slice(linesBefore[position]);
    const changed = lines.find((line) => LEADER_CHANGED.test(line));
    if (changed !== undefined) return `node ${machine.id} saw a leader change: ${changed.trim()}`;
  }
  const after = await leader();
  return before === after ? null : `the leader changed from ${before} to ${after}`;
}

/**
 * Connects the majority fully, and the other nodes according to `shape`.
 *
 * @returns A description of which nodes receive from which.
 */
function connect(
  random: Random,
  machines: readonly LanHost[],
  majority: readonly LanHost[],
  shape: Exclude<Shape, "flapping">,
): string {
  const sendersByReceiver = new Map(machines.map((machine) => [machine, new Set([machine])]));
  const link = (from: LanHost, to: LanHost): void => void sendersByReceiver.get(to)?.add(from);
  for (const a of majority) for (const b of majority) link(a, b);
  for (const node of machines.filter((each) => !majority.includes(each))) {
    const bridge = pick(random, majority);
    for (const other of machines.filter((each) => each !== node)) {
      const distance = Math.abs(node.id - other.id);
      const isNeighbor = distance === 1 || distance === machines.length - 1;
      const isBidirectional =
        (shape === "bridge" && other === bridge) || (shape === "ring" && isNeighbor);
      const isRandom = shape === "random";
      if (isBidirectional || shape === "send only" || (isRandom && random() < 0.5))
        link(node, other);
      if (isBidirectional || shape === "receive only" || (isRandom && random() < 0.5))
        link(other, node);
    }
  }
  for (const machine of machines)
    machine.dropIncomingFrom(
      machines
        .filter((other) => !sendersByReceiver.get(machine)?.has(other))
        .map(({ address }) => address),
    );
  return [...sendersByReceiver]
    .map(([{ id }, senders]) => `${id} receives from ${formatIds([...senders])}`)
    .join(", ");
}

function formatIds(machines: readonly LanHost[]): string {
  const ids = machines.map(({ id }) => id);
  return ids.toSorted((a, b) => a - b).join(" ");
}
