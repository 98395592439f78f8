/**
 * A nemesis that replaces a whole block of a log segment with garbage or zeros. Unlike the faults
 * in corruption.ts, it can destroy the end of the log together with the proof that it was synced.
 */

import { CorruptionError } from "../../../../src/base/os/disk.ts";
import type { Random } from "../../../../src/base/random.ts";
import type { LogIndex } from "../../../../src/base/types.ts";
import { clusterIdOf } from "../../../../src/formats/cluster-id.ts";
import { votersOf } from "../../../../src/raft/membership.ts";
import { readIdentity } from "../../../../src/storage/directory/identity.ts";
import { findLog } from "../../../../src/storage/log/find-segments.ts";
import { restoreUnreadableHeaders } from "../../../../src/storage/log/header-copies.ts";
import type { LogLimits } from "../../../../src/storage/types.ts";
import { between, pick } from "../../../../src/teaching/simulator/random-streams.ts";
import type { FakeDisk } from "../../storage/fake-disk.ts";
import type { LogEnd } from "../durable-log.ts";
import { type FaultyCluster, isEstablishedLeader } from "../faulty-cluster.ts";
import type { FaultyMachine } from "../faulty-machine.ts";
import type { Observations } from "../invariants/invariant.ts";
import type { DurableRecord } from "../record-tree.ts";
import {
  BIT_ROT_REASON,
  FULL_READ_INTERVAL_ELECTIONS,
  isIntact,
  readEntireLog,
} from "./corruption.ts";
import { faultBudgetOf } from "./fault-budget.ts";
import { type Nemesis, scheduleInFaultPhase } from "./nemesis.ts";
import { isBootstrapped, restoreVoter } from "./operator.ts";

const BLOCK_SIZES = [512, 4_096] as const;
/** The probability that the fault hits the block with the last entry, or the block after it. */
const END_PROBABILITY = 0.7;

/** What happens to the node before its block goes bad. */
const MOMENTS = ["running", "kill", "idle kill", "idle kill", "power cut", "clean stop"] as const;
type Moment = (typeof MOMENTS)[number];
/** The time for which a node is cut off before an "idle kill", so that it has no recent writes. */
const IDLE_MS = 1_500;

/** Destroys one block of a node's log, usually the last one. */
export const badBlock: Nemesis = {
  name: "bad block",
  meanIntervalElections: 6,
  inject(cluster, random, observations) {
    const machine = pick(random, [...cluster.machines.values()]);
    const moment = pick(random, MOMENTS);
    if (!machine.running || !isBootstrapped(cluster)) return;
    if (faultBudgetOf(cluster).impaired.has(machine.id)) return;
    const destroy = (): void => maybeDestroyBlock(observations, random, machine, moment);
    if (moment === "idle kill") {
      const others = cluster.others(machine);
      cluster.partition([machine], others);
      cluster.log(`node ${machine.id} is cut off`);
      return scheduleInFaultPhase(cluster, IDLE_MS + cluster.plan.timings.heartbeatMs * 2, () => {
        cluster.partition([machine], others, "heal");
        destroy();
      });
    }
    if (moment !== "clean stop") return destroy();
    machine.stop();
    // A node that has stopped restarts after one election timeout.
    const poll = (attempts: number): void =>
      scheduleInFaultPhase(cluster, cluster.electionTimeoutMs / 2, () => {
        if (!machine.running) destroy();
        else if (attempts > 1) poll(attempts - 1);
      });
    poll(10);
  },
};

/** A block of a segment file, with the bytes that replace it. */
interface Block {
  readonly file: string;
  readonly offset: number;
  readonly bytes: Uint8Array;
  readonly isInHeader: boolean;
  readonly description: string;
}

/** The parts of a log that a starting node finds. */
interface FoundLog {
  readonly segments: readonly {
    readonly name: string;
    readonly headerBytes: number;
    /** The offset at which the last record of the segment ends. */
    readonly recordsEnd: number;
  }[];
  readonly end: LogEnd;
  /** The last corrupt index, or 0 if the log is intact. */
  readonly lastCorruptIndex: LogIndex;
}

/** Destroys a random block, unless that could lose entries in a way that the guarantees allow. */
function maybeDestroyBlock(
  observations: Observations,
  random: Random,
  machine: FaultyMachine,
  moment: Moment,
): void {
  const { cluster, disks } = observations;
  const { id, disk } = machine;
  if (!faultBudgetOf(cluster).tryAcquire(id, BIT_ROT_REASON)) return;
  const core = machine.node?.replica?.core;
  const termLed = core?.role === "leader" ? core.term : null;
  if (moment !== "running") {
    if (moment === "power cut") machine.cutPower(random, pick(random, [0, 0.5, 1]));
    // A block goes bad long after the last write, so the page cache no longer hides it.
    machine.reboot();
    cluster.log(`node ${id} is down (${moment})`);
    disks.handleSync(machine, ".");
    scheduleInFaultPhase(cluster, cluster.electionTimeoutMs * random() * 3, () => machine.start());
  }
  // A node that cannot read how far its log has reached misses the loss, so keep the faults apart.
  for (const fault of disk.faults.splice(0))
    if (fault.operation !== "read" || fault.path !== "") disk.faults.push(fault);
  // Try the fault on the synced data alone, because a later power cut can take the rest.
  const trial = disk.fork();
  trial.powerCut(() => 0, 0);
  const before = findLogOrNull(trial, cluster.plan.limits);
  if (before === null) return faultBudgetOf(cluster).release(id);
  const block = drawBlock(random, before);
  trial.overwrite(block.file, block.offset, block.bytes);
  const after = findLogOrNull(trial, cluster.plan.limits);
  const hasNewEnd = after !== null && JSON.stringify(after.end) !== JSON.stringify(before.end);
  const { log } = disks.of(machine);
  const lost = hasNewEnd ? log.recordsLostAt(after.end) : [];
  // What the block of a running node hides at its next start depends on the writes until then.
  const isAllowed =
    moment === "running"
      ? after !== null && !hasNewEnd && !block.isInHeader && disk.exists(block.file)
      : lost?.every((record) => mustSurvive(observations, machine, record, termLed)) === true;
  if (!isAllowed) return faultBudgetOf(cluster).release(id);
  disk.overwrite(block.file, block.offset, block.bytes);
  if (hasNewEnd) log.rewindTo(after.end);
  const losesEntries = lost !== null && lost.length > 0;
  cluster.recordFault(
    losesEntries ? "bad block: end of the log" : "bad block",
    `node ${id} has ${block.description}${losesEntries ? `, and its log now ends at ${log.lastIndex}` : ""}`,
  );
  if (losesEntries && random() < 0.5) restartLeader(cluster, random);
  superviseRepair(observations, random, machine, after === null || block.isInHeader);
}

/**
 * Returns whether the cluster must survive that `record` silently vanishes from a node's log. It
 * need not if the record is one of the node's last writes and another voter lacks it too.
 *
 * @param termLed - The term in which the node was the leader when it stopped, if any.
 */
function mustSurvive(
  { cluster, disks, committed, protectedEntries }: Observations,
  machine: FaultyMachine,
  record: DurableRecord,
  termLed: number | null,
): boolean {
  const { lastIndex, term } = record.header;
  if (lastIndex <= (protectedEntries.lastOf(machine)?.header.lastIndex ?? 0)) return true;
  // Only the leader of a record's term could have counted this copy.
  if (term === termLed && lastIndex > committed.lastIndex) return true;
  const configurations = [committed.tip, record].flatMap((tip) => tip?.configuration ?? []);
  return configurations.flatMap(votersOf).every(({ id }) => {
    const voter = cluster.machines.get(id);
    return voter !== undefined && disks.of(voter).log.at(lastIndex) === record;
  });
}

function drawBlock(random: Random, { segments, end }: FoundLog): Block {
  const size = pick(random, BLOCK_SIZES);
  const isAtEnd = random() < END_PROBABILITY;
  const {
    name: file,
    headerBytes,
    recordsEnd,
  } = isAtEnd ? segments.at(-1)! : pick(random, segments);
  const byte = isAtEnd
    ? pick(random, [recordsEnd, end.offset]) - 1
    : between(random, 0, recordsEnd);
  const offset = byte - (byte % size);
  const isZeros = random() < 0.5;
  const bytes = Uint8Array.from({ length: size }, () => (isZeros ? 0 : between(random, 0, 255)));
  const description = `${size} bytes of ${isZeros ? "zeros" : "garbage"} at byte ${offset} of ${file}`;
  return { file, offset, bytes, isInHeader: offset < headerBytes, description };
}

/** Finds the log as a starting node does. Returns null if the node has none or cannot start. */
function findLogOrNull(original: FakeDisk, limits: LogLimits): FoundLog | null {
  const read = original.withoutFaults(() => readIdentity(original));
  if (read?.ok !== true || read.identity.bootstrapRecord === null || !read.identity.member)
    return null;
  const { bootstrapRecord, logIncarnation: incarnation } = read.identity;
  const disk = original.copy();
  disk.capacityBytes = Infinity;
  const options = { disk, logId: clusterIdOf(bootstrapRecord), incarnation, limits };
  try {
    restoreUnreadableHeaders(options);
    const { segments, scan } = findLog(options);
    const last = segments.at(-1)!;
    const scans = segments.map((segment) => (segment === last ? scan : segment.scan()));
    return {
      segments: segments.map(({ name, header: { headerBytes } }, i) => {
        return { name, headerBytes, recordsEnd: scans[i]!.records.at(-1)?.batchEnd ?? headerBytes };
      }),
      end: {
        segmentNumber: last.header.segmentNumber,
        offset: scan.endOffset,
        batchNumber: scan.nextBatch,
        index: scan.lastIndex + 1,
      },
      lastCorruptIndex: scans.flatMap(({ corruptRanges }) => corruptRanges).at(-1)?.to ?? 0,
    };
  } catch (thrown) {
    if (thrown instanceof CorruptionError) return null;
    throw thrown;
  }
}

/** Forces an election, in which the vote of the damaged node matters. */
function restartLeader(cluster: FaultyCluster, random: Random): void {
  const leader = cluster.leaders().at(-1);
  if (leader === undefined) return;
  leader.kill();
  scheduleInFaultPhase(cluster, cluster.electionTimeoutMs * random() * 6, () => leader.start());
}

/**
 * Does what the status advises an operator to do until the node is intact again, and then releases
 * the node from the fault budget.
 *
 * @param mayRefuseToStart - Whether the fault has destroyed something that no peer can repair.
 */
function superviseRepair(
  { cluster, committed }: Observations,
  random: Random,
  machine: FaultyMachine,
  mayRefuseToStart: boolean,
): void {
  const { id, disk } = machine;
  const committedIndex = committed.lastIndex;
  const readIntervalMs = cluster.electionTimeoutMs * FULL_READ_INTERVAL_ELECTIONS;
  let readAtMs = cluster.nowMs + readIntervalMs;
  const pollLater = (): void =>
    void cluster.scheduler.at(cluster.nowMs + cluster.electionTimeoutMs * 2, poll);
  const poll = (): void => {
    const replica = machine.node?.replica ?? null;
    const { lastExit, running } = machine;
    const isRefused = lastExit !== null && "text" in lastExit && /corrupt/.test(lastExit.text);
    if ((mayRefuseToStart && isRefused) || replica?.core.status().hasLostData === true) {
      machine.wipe();
      cluster.log(`node ${id} is wiped by an operator`);
      // A node that has exited is restarted automatically.
      if (running) machine.start();
      return restoreVoter(cluster, random, id);
    }
    const leader = cluster.leaders().findLast(isEstablishedLeader)?.node?.replica?.core;
    if (replica === null || leader === undefined) return pollLater();
    const { core, log } = replica;
    // The leader may yet find that the node has lost entries that it acknowledged.
    if (core.durableIndex < (leader.matchIndexOf(id) ?? 0)) return pollLater();
    const lastCorruptIndex = findLogOrNull(disk, cluster.plan.limits)?.lastCorruptIndex ?? Infinity;
    const isRepaired = lastCorruptIndex < log.firstReadableIndex;
    const hasCaughtUp = Math.min(core.commitIndex, core.durableIndex) >= committedIndex;
    if (isRepaired && hasCaughtUp && isIntact(machine)) return faultBudgetOf(cluster).release(id);
    if (!isRepaired && cluster.nowMs >= readAtMs) {
      readAtMs = cluster.nowMs + readIntervalMs;
      void readEntireLog(cluster, random, machine);
    }
    pollLater();
  };
  pollLater();
}
