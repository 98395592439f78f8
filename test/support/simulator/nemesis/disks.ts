/** Disks that fail, fill up, hang, and lose what was only in the page cache. Below that also some
 *  that lose what was synced. */

import type { Random } from "../../../../src/base/random.ts";
import type { LogIndex } from "../../../../src/base/types.ts";
import { between, pick } from "../../../../src/sim/random-streams.ts";
import { clusterIdOf } from "../../../../src/storage/directory/cluster-id.ts";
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
import type { MemoryDisk } from "../../storage/fake-disk.ts";
import type { Cluster } from "../cluster.ts";
import type { Machine } from "../host.ts";
import { budgetOf } from "./budget.ts";
import { atOneMachine, later, type Nemesis } from "./nemesis.ts";
import { bringBack, command, isFounded } from "./operator.ts";

/** A read, a write or a sync that is refused once. What a failed sync was to make durable is gone:
 *  the page cache shows it, and the next sync "succeeds". */
export const diskError: Nemesis = {
  name: "disk error",
  everyElections: 15,
  strike: atOneMachine((cluster, random, machine) => {
    const operation = pick(random, ["read", "write", "sync", "sync", "syncDirectory"] as const);
    const path = operation === "syncDirectory" ? "" : pick(random, ["", ".log", "hardstate"]);
    machine.disk.faults.push({ operation, path, code: "EIO", after: between(random, 0, 20) });
    cluster.count(`disk error: ${operation}`, `a ${operation} of node ${machine.id} will fail`);
  }),
  relent(cluster) {
    for (const { disk } of cluster.machines.values()) disk.faults.length = 0;
  },
};

/** A kill, and the power goes soon after: what the next process read was in the page cache only. */
export const killThenPower: Nemesis = {
  name: "kill, then power",
  everyElections: 20,
  strike: atOneMachine((cluster, random, machine) => {
    if (!machine.running) return;
    if (random() < 0.5) {
      machine.disk.faults.push({ operation: "sync", path: "", code: "EIO", after: 0 });
    }
    machine.kill();
    machine.start();
    cluster.count("kill, then power", `node ${machine.id} is killed, and its power goes soon`);
    const keep = pick(random, [0, 0, 0.5]);
    later(cluster, cluster.electionMs * random() * 0.5, () => {
      machine.cutPower(random, keep);
      machine.start();
    });
  }),
};

/** No space for a while. */
export const fullDisk: Nemesis = {
  name: "full disk",
  everyElections: 25,
  strike: atOneMachine((cluster, random, { id, disk }) => {
    disk.capacityBytes = disk.usedBytes() + between(random, 0, 40_000);
    cluster.count("full disk", `node ${id}'s disk is nearly full`);
    later(cluster, cluster.electionMs * (1 + random() * 15), () => {
      disk.capacityBytes = Number.MAX_SAFE_INTEGER;
    });
  }),
  relent(cluster) {
    for (const { disk } of cluster.machines.values()) disk.capacityBytes = Number.MAX_SAFE_INTEGER;
  },
};

/** Every sync takes long, or hangs for many election timeouts. */
export const slowDisk: Nemesis = {
  name: "slow disk",
  everyElections: 20,
  strike: atOneMachine((cluster, random, machine) => {
    const { electionMs } = cluster;
    const hangs = random() < 0.3;
    const syncMaxMs = hangs ? electionMs * 30 : electionMs * (0.1 + random() * 1.5);
    machine.diskQuality = { ...cluster.plan.disk, syncMinMs: syncMaxMs / 3, syncMaxMs };
    const what = hangs ? "hung disk" : "slow disk";
    cluster.count(what, `node ${machine.id} has a ${what}`);
    later(cluster, electionMs * (1 + random() * 10), () => {
      machine.diskQuality = cluster.plan.disk;
    });
  }),
  relent(cluster) {
    for (const machine of cluster.machines.values()) machine.diskQuality = cluster.plan.disk;
  },
};

// ---------------------------------------------------------------------------------------------
// Bytes that change on a disk, and sectors written where they do not belong: in what was synced
// and can be told from a torn end. Each record keeps a good copy on the other machines.

/** An operator reads the whole log of a node that rotted so often, in election timeouts: it must
 *  notice and be healed. */
const READ_ELECTIONS = 10;
/** Why such a machine has a place in the budget. */
export const ROT = "rot";
const SLOT_BYTES = 60;
const SLOTS_AT = [0, 4_096] as const;

/** Bytes of the log of which a change is damage, not a torn end. */
interface LogPlace {
  readonly file: string;
  readonly offset: number;
  readonly bytes: number;
  readonly from: LogIndex;
  readonly to: LogIndex;
}

/** Every record that something valid was written behind, oldest first, as the next start of a
 *  member will find them. */
export function provenRecords(disk: MemoryDisk, limits: LogLimits): readonly LogPlace[] {
  const read = disk.spare(() => readIdentity(disk));
  if (read?.ok !== true || read.identity.bootstrapRecord === null || !read.identity.member)
    return [];
  const { bootstrapRecord: founding, logIncarnation: incarnation } = read.identity;
  const clusterId = clusterIdOf(founding);
  // A copy: looking at a directory may make it durable.
  const { segments, scan } = findLog({ disk: disk.copy(), clusterId, incarnation, limits });
  return segments.flatMap((segment) => {
    const isLast = segment === segments.at(-1);
    const end = isLast ? (scan.lastBatch?.offset ?? 0) : Infinity;
    return (isLast ? scan : segment.scan()).records
      .filter(({ offset }) => offset < end)
      .map(({ offset, header: head }) => {
        const { bytes, firstIndex: from, lastIndex: to } = head;
        return { file: segment.name, offset, bytes, from, to };
      });
  });
}

/** True when both slots hold the same: then either alone may rot. A disk that is about to fail
 *  would fail this look as well. */
function isHardStateAtRest(disk: MemoryDisk): boolean {
  if (disk.faults.length > 0 || !disk.exists(HARD_STATE_FILE)) return false;
  const file = disk.open(HARD_STATE_FILE, false);
  const [first, second] = SLOTS_AT.map((at) => file.readSync(at, SLOT_BYTES));
  return first !== undefined && second !== undefined && Buffer.compare(first, second) === 0;
}

/** A record rots: under a node that runs and writes, or on a machine that was without power for a
 *  moment. What that lost of the rest is what a power cut loses. */
export const bitRot: Nemesis = {
  name: "bit rot",
  everyElections: 25,
  strike: atOneMachine((cluster, random, machine) => {
    if (!machine.running || !isFounded(cluster)) return;
    if (!budgetOf(cluster).take(machine.id, ROT)) return;
    if (random() < 0.5) machine.cutPower(random, pick(random, [0, 0.5, 1]));
    const places = provenOrNone(machine.disk, cluster.plan.limits);
    const place = random() < 0.3 ? places.at(-1) : places[between(random, 0, places.length - 1)];
    if (place === undefined) budgetOf(cluster).release(machine.id);
    else spoil(cluster, random, machine, place);
    later(cluster, cluster.electionMs * random() * 3, () => machine.start());
  }),
};

/** One of the two slots of term and vote, and the segment headers that have an intact copy. */
export const slotRot: Nemesis = {
  name: "slot rot",
  everyElections: 25,
  strike: atOneMachine((cluster, random, machine) => {
    if (!machine.running) return;
    machine.cutPower(random, pick(random, [0, 0.5, 1]));
    if (isHardStateAtRest(machine.disk)) {
      const bit = pick(random, SLOTS_AT) * 8 + between(random, 0, SLOT_BYTES * 8 - 1);
      machine.disk.flipBit(HARD_STATE_FILE, bit);
      for (const name of machine.disk.spare(() => segmentsWithHeaderCopy(machine.disk)))
        machine.disk.flipBit(name, bit % (SLOT_BYTES * 8));
      cluster.count("slot rot", `a slot of node ${machine.id}'s hard state rots`);
    }
    // Before anything else may fail: both slots are rewritten at the start.
    machine.start();
  }),
};

function segmentsWithHeaderCopy(disk: MemoryDisk): readonly string[] {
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

/** A head of a segment, or the identity: the node cannot start, and is let in again empty. */
export const headRot: Nemesis = {
  name: "head rot",
  everyElections: 60,
  strike: atOneMachine((cluster, random, machine) => {
    const { id } = machine;
    if (id > cluster.plan.nodes || !isFounded(cluster)) return;
    if (!budgetOf(cluster).take(id, "head rot")) return;
    machine.cutPower(random, 1);
    const [segment] = machine.disk.list().filter((name) => name.endsWith(".log"));
    const file = segment === undefined || random() < 0.3 ? "identity" : segment;
    const bit = between(random, 0, 60) * 8 + between(random, 0, 7);
    // An intact copy would repair the header.
    const copy = headerCopyName(parseSegmentName(file) ?? 0);
    for (const name of [file, copy]) if (machine.disk.exists(name)) machine.disk.flipBit(name, bit);
    cluster.count("head rot", `${file} of node ${id} rots`);
    machine.start();
    // When the faults end, at the latest: what starts then is the healer's to say.
    const atMs = cluster.nowMs + cluster.electionMs * (1 + random() * 4);
    cluster.schedule.at(Math.min(atMs, cluster.plan.faultsMs), () => {
      machine.wipe();
      cluster.tell(`node ${id} is wiped by hand`);
      machine.start();
      bringBack(cluster, random, id);
    });
  }),
};

function spoil(cluster: Cluster, random: Random, machine: Machine, place: LogPlace): void {
  const { disk } = machine;
  const { file } = place;
  const misdirected = random() < 0.3;
  const bytes = misdirected ? Math.min(512, place.bytes) : 1;
  const at = between(random, 0, place.bytes - bytes);
  // A read that is to fail is the node's, not this one.
  const wrong = disk.spare(() => disk.open(file, false).readSync(place.offset + at, bytes)).slice();
  if (misdirected) for (let to = 0; to < bytes; to++) wrong[to] = between(random, 0, 255);
  else wrong[0] = (wrong[0] ?? 0) ^ (1 << between(random, 0, 7));
  disk.overwrite(file, place.offset + at, wrong);
  const what = misdirected ? "misdirected write" : "bit rot";
  const where = `${file} at ${place.offset + at} (entries ${place.from} to ${place.to})`;
  cluster.count(what, `${what} on node ${machine.id}: ${where}`);
  // Truncated, or nobody can ask for it any more.
  const isOver = (log = machine.process?.replica?.log): boolean =>
    log !== undefined && (log.lastIndex < place.from || log.firstEntry > place.to);
  // Healed, or replaced by another leader's.
  const isGone = (): boolean =>
    machine.disk !== disk ||
    isOver() ||
    provenOrNone(disk, cluster.plan.limits).some(
      ({ from, to }) => from <= place.from && place.from <= to,
    );
  let readAtMs = cluster.nowMs + cluster.electionMs * READ_ELECTIONS;
  const look = (): void => {
    const gone = isGone();
    if (gone && isWhole(machine)) return budgetOf(cluster).release(machine.id);
    if (!gone && cluster.nowMs >= readAtMs) {
      readAtMs = cluster.nowMs + cluster.electionMs * READ_ELECTIONS;
      void readWhole(cluster, random, machine);
    }
    cluster.schedule.at(cluster.nowMs + cluster.electionMs * 2, look);
  };
  cluster.schedule.at(cluster.nowMs + cluster.electionMs * 2, look);
}

function readWhole(cluster: Cluster, random: Random, { id, process }: Machine): Promise<void> {
  const from = process?.replica?.log.firstEntry ?? 1;
  return command(cluster, random, id, async (client, timeoutMs) => {
    const entries = client.log({ node: id, from, all: true, timeoutMs });
    while ((await entries.next()).done !== true);
  });
}

/** It runs as a member, has read nothing that is damaged, and may vote. */
function isWhole({ process }: Machine): boolean {
  const member = process?.replica ?? null;
  return (
    member !== null &&
    member.log.repair.corruptRanges.length === 0 &&
    member.core.status().votingDisabledReason === null
  );
}

function provenOrNone(disk: MemoryDisk, limits: LogLimits): readonly LogPlace[] {
  try {
    return provenRecords(disk, limits);
  } catch {
    // What was damaged before is enough.
    return [];
  }
}

// ---------------------------------------------------------------------------------------------
// A machine whose disk is replaced, in turns by an empty one and by one to which its files were
// copied. It can never vote under its old identity; an operator gives its place to the new one.

export const wipe: Nemesis = {
  name: "wiped disk",
  everyElections: 40,
  strike: atOneMachine((cluster, random, machine) => {
    const { id } = machine;
    if (id > cluster.plan.nodes || !isFounded(cluster)) return;
    if (!budgetOf(cluster).take(id, "wiped")) return;
    const { electionMs, schedule, nowMs, strikes } = cluster;
    const isMoved = (strikes.get("moved disk") ?? 0) < (strikes.get("wiped disk") ?? 0);
    if (isMoved) machine.copyDisk();
    else machine.wipe();
    if (isMoved) cluster.count("moved disk", `the files of node ${id} are on another disk`);
    else cluster.count("wiped disk", `node ${id} loses its disk`);
    const downMs = electionMs * random() * 6;
    later(cluster, downMs, () => machine.start());
    const toldMs = nowMs + downMs + electionMs * random() * 10;
    schedule.at(toldMs, () => bringBack(cluster, random, id));
  }),
};
