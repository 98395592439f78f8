/**
 * Nemeses that corrupt data after it has been synced. They corrupt only data that a node can
 * distinguish from a torn write, and every record keeps an intact copy on other machines.
 */

import type { Random } from "../../../../src/base/random.ts";
import type { LogIndex } from "../../../../src/base/types.ts";
import { between, pick } from "../../../../src/teaching/simulator/random-streams.ts";
import { clusterIdOf } from "../../../../src/formats/cluster-id.ts";
import { HARD_STATE_FILE } from "../../../../src/storage/directory/hard-state.ts";
import { readIdentity } from "../../../../src/storage/directory/identity.ts";
import {
  listSegmentNames,
  parseSegmentName,
  headerCopyName,
} from "../../../../src/storage/log/file-names.ts";
import { findLog } from "../../../../src/storage/log/find-segments.ts";
import { segmentHeaderBytes } from "../../../../src/storage/log/segment-header.ts";
import type { LogLimits } from "../../../../src/storage/types.ts";
import type { FakeDisk } from "../../storage/fake-disk.ts";
import type { FaultyCluster } from "../faulty-cluster.ts";
import type { FaultyMachine } from "../faulty-machine.ts";
import { faultBudgetOf } from "./fault-budget.ts";
import { onRandomMachine, scheduleInFaultPhase, type Nemesis } from "./nemesis.ts";
import { restoreVoter, runAdminCommand, isBootstrapped } from "./operator.ts";

/**
 * The interval at which an operator reads the whole log of a node with a corrupt record, in
 * election timeouts. The read makes the node notice the corruption and repair it.
 */
export const FULL_READ_INTERVAL_ELECTIONS = 10;

/** The reason under which the fault budget lists a machine that has a corrupt log record. */
export const BIT_ROT_REASON = "bit rot";

/** The size of one slot in the hard state file, which stores the term and the vote twice. */
const SLOT_BYTES = 60;

const SLOT_OFFSETS = [0, 4_096] as const;

/**
 * Corrupts one log record with a bit flip or a misdirected write. In half of the cases, the machine
 * loses power first, and otherwise the node keeps running.
 */
export const bitRot: Nemesis = {
  name: "bit rot",
  meanIntervalElections: 25,
  inject: onRandomMachine((cluster, random, machine) => {
    if (!machine.running || !isBootstrapped(cluster)) return;
    if (!faultBudgetOf(cluster).tryAcquire(machine.id, BIT_ROT_REASON)) return;
    if (random() < 0.5) machine.cutPower(random, pick(random, [0, 0.5, 1]));
    const locations = corruptibleRecordsOrNone(machine.disk, cluster.plan.limits);
    const location =
      random() < 0.3 ? locations.at(-1) : locations[between(random, 0, locations.length - 1)];
    if (location === undefined) faultBudgetOf(cluster).release(machine.id);
    else corruptRecord(cluster, random, machine, location);
    scheduleInFaultPhase(cluster, cluster.electionTimeoutMs * random() * 3, () => machine.start());
  }),
};

/**
 * Flips a bit in one of the two hard state slots, and in every segment header that has an intact
 * copy. The node must recover from the copies when it restarts.
 */
export const slotCorruption: Nemesis = {
  name: "slot rot",
  meanIntervalElections: 25,
  inject: onRandomMachine((cluster, random, machine) => {
    if (!machine.running) return;
    machine.cutPower(random, pick(random, [0, 0.5, 1]));
    if (areSlotsEqual(machine.disk)) {
      const bit = pick(random, SLOT_OFFSETS) * 8 + between(random, 0, SLOT_BYTES * 8 - 1);
      machine.disk.flipBit(HARD_STATE_FILE, bit);
      for (const name of machine.disk.withoutFaults(() => segmentsWithHeaderCopy(machine.disk)))
        machine.disk.flipBit(name, bit % (SLOT_BYTES * 8));
      cluster.recordFault(
        "slot corruption",
        `a slot of node ${machine.id}'s hard state is corrupted`,
      );
    }
    // Restart immediately, so that the node rewrites both slots before another fault can occur.
    machine.start();
  }),
};

/**
 * Corrupts a segment header or the identity file, so that the node cannot start. An operator later
 * wipes the node and adds it to the cluster again.
 */
export const headerCorruption: Nemesis = {
  name: "head rot",
  meanIntervalElections: 60,
  inject: onRandomMachine((cluster, random, machine) => {
    const { id } = machine;
    if (id > cluster.plan.nodes || !isBootstrapped(cluster)) return;
    if (!faultBudgetOf(cluster).tryAcquire(id, "header corruption")) return;
    machine.cutPower(random, 1);
    const [segment] = machine.disk.list().filter((name) => name.endsWith(".log"));
    const file = segment === undefined || random() < 0.3 ? "identity" : segment;
    const bit = between(random, 0, 60) * 8 + between(random, 0, 7);
    // An intact copy would repair the header.
    const copy = headerCopyName(parseSegmentName(file) ?? 0);
    for (const name of [file, copy]) if (machine.disk.exists(name)) machine.disk.flipBit(name, bit);
    cluster.recordFault("header corruption", `${file} of node ${id} is corrupted`);
    machine.start();
    // Wipe the node no later than the end of the fault phase, because after that only the liveness
    // checker may start machines.
    const atMs = cluster.nowMs + cluster.electionTimeoutMs * (1 + random() * 4);
    cluster.scheduler.at(Math.min(atMs, cluster.plan.faultPhaseMs), () => {
      machine.wipe();
      cluster.log(`node ${id} is wiped by an operator`);
      machine.start();
      restoreVoter(cluster, random, id);
    });
  }),
};

/** The position of a log record in its segment file, and the range of entries in the record. */
interface RecordLocation {
  readonly file: string;
  readonly offset: number;
  readonly bytes: number;
  readonly from: LogIndex;
  readonly to: LogIndex;
}

/**
 * Returns the records on `disk` that are followed by a valid batch, oldest first. A node treats a
 * change in such a record as corruption and not as a torn write.
 */
export function corruptibleRecords(disk: FakeDisk, limits: LogLimits): readonly RecordLocation[] {
  const read = disk.withoutFaults(() => readIdentity(disk));
  if (read?.ok !== true || read.identity.bootstrapRecord === null || !read.identity.member)
    return [];
  const { bootstrapRecord, logIncarnation: incarnation } = read.identity;
  const clusterId = clusterIdOf(bootstrapRecord);
  // Scan a copy of the disk, because opening a log may sync the directory.
  const { segments, scan } = findLog({ disk: disk.copy(), logId: clusterId, incarnation, limits });
  return segments.flatMap((segment) => {
    const isLast = segment === segments.at(-1);
    const end = isLast ? (scan.lastBatch?.offset ?? 0) : Infinity;
    return (isLast ? scan : segment.scan()).records
      .filter(({ offset }) => offset < end)
      .map(({ offset, header }) => {
        const { bytes, firstIndex: from, lastIndex: to } = header;
        return { file: segment.name, offset, bytes, from, to };
      });
  });
}

function corruptibleRecordsOrNone(disk: FakeDisk, limits: LogLimits): readonly RecordLocation[] {
  try {
    return corruptibleRecords(disk, limits);
  } catch {
    // The log cannot be scanned because of earlier corruption, so add no more.
    return [];
  }
}

/**
 * Returns whether both hard state slots are equal, so that either can be corrupted without losing
 * data. Returns false if a disk fault is pending, because this check would trigger it.
 */
function areSlotsEqual(disk: FakeDisk): boolean {
  if (disk.faults.length > 0 || !disk.exists(HARD_STATE_FILE)) return false;
  const file = disk.open(HARD_STATE_FILE, false);
  const [first, second] = SLOT_OFFSETS.map((at) => file.readSync(at, SLOT_BYTES));
  return first !== undefined && second !== undefined && Buffer.compare(first, second) === 0;
}

function segmentsWithHeaderCopy(disk: FakeDisk): readonly string[] {
  return listSegmentNames(disk).filter((name) => {
    const copy = disk.durableBytes(headerCopyName(parseSegmentName(name) ?? 0));
    const segment = disk.durableBytes(name);
    if (copy === null || segment === null) return false;
    const size = segmentHeaderBytes(segment);
    const isSame = Buffer.compare(copy.subarray(0, size), segment.subarray(0, size)) === 0;
    const checksum = copy.subarray(size);
    return size > 0 && isSame && checksum.length === 4 && checksum.every((byte) => byte !== 0);
  });
}

/**
 * Corrupts the record at `location`, and releases the machine from the fault budget once the record
 * is repaired or no longer in the log.
 */
function corruptRecord(
  cluster: FaultyCluster,
  random: Random,
  machine: FaultyMachine,
  location: RecordLocation,
): void {
  const { disk } = machine;
  const { file } = location;
  const misdirected = random() < 0.3;
  const bytes = misdirected ? Math.min(512, location.bytes) : 1;
  const at = between(random, 0, location.bytes - bytes);
  // Suspend disk faults for this read, because a pending read error is meant for the node.
  const corrupted = disk
    .withoutFaults(() => disk.open(file, false).readSync(location.offset + at, bytes))
    .slice();
  if (misdirected) for (let to = 0; to < bytes; to++) corrupted[to] = between(random, 0, 255);
  else corrupted[0] = (corrupted[0] ?? 0) ^ (1 << between(random, 0, 7));
  disk.overwrite(file, location.offset + at, corrupted);
  const kind = misdirected ? "misdirected write" : "bit rot";
  const where = `${file} at ${location.offset + at} (entries ${location.from} to ${location.to})`;
  cluster.recordFault(kind, `${kind} on node ${machine.id}: ${where}`);
  // The corrupt record no longer matters if it has been truncated or trimmed.
  const isOutsideLog = (log = machine.node?.replica?.log): boolean =>
    log !== undefined && (log.lastIndex < location.from || log.firstReadableIndex > location.to);
  // The corruption is also resolved if the record was repaired or replaced by another leader's.
  const isResolved = (): boolean =>
    machine.disk !== disk ||
    isOutsideLog() ||
    corruptibleRecordsOrNone(disk, cluster.plan.limits).some(
      ({ from, to }) => from <= location.from && location.from <= to,
    );
  let readAtMs = cluster.nowMs + cluster.electionTimeoutMs * FULL_READ_INTERVAL_ELECTIONS;
  const poll = (): void => {
    const resolved = isResolved();
    if (resolved && isIntact(machine)) return faultBudgetOf(cluster).release(machine.id);
    if (!resolved && cluster.nowMs >= readAtMs) {
      readAtMs = cluster.nowMs + cluster.electionTimeoutMs * FULL_READ_INTERVAL_ELECTIONS;
      void readEntireLog(cluster, random, machine);
    }
    cluster.scheduler.at(cluster.nowMs + cluster.electionTimeoutMs * 2, poll);
  };
  cluster.scheduler.at(cluster.nowMs + cluster.electionTimeoutMs * 2, poll);
}

/** Reads the whole log of a node, so that the node notices any corrupt record. */
export function readEntireLog(
  cluster: FaultyCluster,
  random: Random,
  { id, node }: FaultyMachine,
): Promise<void> {
  const from = node?.replica?.log.firstReadableIndex ?? 1;
  return runAdminCommand(cluster, random, id, async (client, timeoutMs) => {
    const entries = client.log({ node: id, from, all: true, timeoutMs });
    while ((await entries.next()).done !== true);
  });
}

/** Returns whether the node runs as a member, knows of no corruption in its log, and may vote. */
export function isIntact({ node }: FaultyMachine): boolean {
  const replica = node?.replica ?? null;
  return (
    replica !== null &&
    replica.log.repair.corruptRanges.length === 0 &&
    replica.core.status().votingDisabledReason === null
  );
}
