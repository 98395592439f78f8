/** Defines the invariants of this implementation that go beyond the Raft paper. */

import { MAX_PAYLOADS_BYTES } from "../../../../src/base/limits.ts";
import { decodeCopyList } from "../../../../src/formats/cleaning.ts";
import { RECORD_KIND } from "../../../../src/formats/record.ts";
import type { DurableRecord } from "../record-tree.ts";
import type { LogIndex, MonotonicMs, Term } from "../../../../src/base/types.ts";
import { MAX_PENDING_RECORDS } from "../../../../src/node/replica/append-queue.ts";
import { MAX_HELD_REQUESTS } from "../../../../src/node/replica/held-requests.ts";
import type { Replica } from "../../../../src/node/replica/replica.ts";
import { DEFAULT_LIMITS } from "../../../../src/node/types.ts";
import type { Core } from "../../../../src/raft/core.ts";
import type { Role } from "../../../../src/raft/types.ts";
import {
  MAX_CLIENT_CONNECTIONS,
  MAX_NODE_CONNECTIONS,
} from "../../../../src/network/transport/connection-table.ts";
import type { DurableDisk } from "../durable-disks.ts";
import type { FaultyMachine } from "../faulty-machine.ts";
import type { Invariant } from "./invariant.ts";

/**
 * Checks that the term which the Raft core remembers for each entry matches the record on disk. A
 * starting node takes most terms from segment headers and never compares them with the records.
 */
export const knownTerms: Invariant = {
  name: "Known terms",
  createCheck({ disks }) {
    const seen = new WeakSet<Core>();
    const compare = (machine: FaultyMachine, { core, log }: Replica): string | null => {
      // Skip the check while corruption hides terms. The core guesses those terms until the event
      // loop iteration after the repair.
      if (!log.isStateKnown || !core.isLogStateKnown) return null;
      seen.add(core);
      const disk = disks.of(machine).log;
      for (let index = log.baseIndex + 1; index <= core.durableIndex; index++) {
        const termOnDisk = disk.at(index)?.header.term;
        const termInCore = core.termAt(index);
        if (termOnDisk !== undefined && termInCore !== termOnDisk)
          return `node ${machine.id} believes that entry ${index} has term ${termInCore}, but on its disk the entry has term ${termOnDisk}`;
      }
      return null;
    };
    return {
      onStateChange: (machine, replica) =>
        seen.has(replica.core) ? null : compare(machine, replica),
      onSample: compare,
    };
  },
};

/**
 * Checks that the first readable index on a disk never decreases, even across restarts, and that it
 * increases only as far as committed trim entries allow. The last segment header stores that index,
 * so it may decrease once if a fault has destroyed that segment.
 */
export const firstEntry: Invariant = {
  name: "First entry",
  createCheck({ cluster, disks }) {
    const seen = new WeakMap<DurableDisk, { index: LogIndex; lostSegments: number }>();
    let trimmedTo = cluster.plan.limits.firstIndex ?? 1;
    return {
      onCommit({ newRecords }) {
        for (const record of newRecords) trimmedTo = Math.max(trimmedTo, record.firstEntry ?? 1);
        return null;
      },
      onStateChange(machine, { log }) {
        const disk = disks.of(machine);
        const { lostSegments } = disk.log;
        const last = seen.get(disk);
        const previous = last !== undefined && last.lostSegments === lostSegments ? last.index : 1;
        const { firstReadableIndex: current, baseIndex } = log;
        seen.set(disk, { index: current, lostSegments });
        if (current < previous)
          return `node ${machine.id} lowered its first entry from ${previous} to ${current}`;
        if (current <= trimmedTo && baseIndex < trimmedTo) return null;
        return `node ${machine.id} trimmed the entries before ${Math.max(current, baseIndex + 1)}, but committed trims reach only ${trimmedTo}`;
      },
    };
  },
};

/**
 * Checks that a cleaning loses nothing. Its copies are committed before it, and hold exactly the
 * user records that no trim has deleted.
 */
export const cleaning: Invariant = {
  name: "Cleaning",
  createCheck({ cluster }) {
    const committed = new Map<LogIndex, DurableRecord>();
    let trimmedTo = cluster.plan.limits.firstIndex ?? 1;
    return {
      onCommit({ newRecords }) {
        for (const record of newRecords) {
          const { header, cleaning: cleaned } = record;
          committed.set(header.firstIndex, record);
          if (header.kind === RECORD_KIND.trim) trimmedTo = Math.max(trimmedTo, record.firstEntry!);
          if (cleaned === null) continue;
          const { firstEntry: from, before, copies } = cleaned;
          if (from > trimmedTo)
            return `entry ${header.firstIndex} drops the user entries from ${trimmedTo} to ${from - 1}`;
          const expected = [...committed.values()]
            .filter(({ header: { kind, lastIndex } }) => {
              return kind === RECORD_KIND.client && lastIndex >= from && lastIndex < before;
            })
            .map(({ bodyHash }) => bodyHash);
          const copied = decodeCopyList(copies).flatMap(
            ({ copyIndex }) => committed.get(copyIndex)?.copiedHashes ?? "missing",
          );
          if (copied.join() !== expected.join())
            return `entry ${header.firstIndex} has copied ${copied.length} user records, which are not the ${expected.length} before index ${before}`;
        }
        return null;
      },
    };
  },
};

/**
 * Checks that a node's queues, caches and tables stay within their limits, whatever its peers and
 * clients do.
 */
export const boundedMemory: Invariant = {
  name: "Bounded memory",
  createCheck({ cluster: { plan } }) {
    const { maxSessions, maxCacheBytes } = plan.limits;
    // The cache may exceed its limit by the records that are not durable yet. Those are at most the
    // requests that the clients have in flight, plus one page.
    const maxInFlight = plan.clients * plan.concurrency + 2;
    return {
      onSample({ id }, { core, sizes }) {
        const limits: readonly (readonly [label: string, actual: number, limit: number])[] = [
          ["requests held", sizes.held, MAX_HELD_REQUESTS],
          ["records waiting", sizes.waiting, MAX_PENDING_RECORDS],
          ["sessions", sizes.sessions, maxSessions],
          ["bytes of records", sizes.cacheBytes, maxCacheBytes + maxInFlight * MAX_PAYLOADS_BYTES],
          ["connections", sizes.connections, MAX_CLIENT_CONNECTIONS + MAX_NODE_CONNECTIONS],
          [
            "uncommitted entries",
            core.role === "leader" ? core.lastIndex - core.commitIndex : 0,
            DEFAULT_LIMITS.maxUncommittedEntries,
          ],
        ];
        const exceeded = limits.find(([, actual, limit]) => actual > limit);
        if (exceeded === undefined) return null;
        const [label, actual, limit] = exceeded;
        return `node ${id} holds ${actual} ${label}, at most ${limit} are allowed`;
      },
    };
  },
};

/** The length of the window over which a node's datagrams are counted, in election timeouts. */
const WINDOW_ELECTIONS = 4;
/** The datagrams allowed in each window for handshakes, announcements and unfinished transfers. */
const BURST_DATAGRAMS = 2_000;
/**
 * The datagram rate allowed per connection while entries are replicated. Four small datagrams per
 * millisecond are 4.8 MB/s. A 2 MiB entry goes to every peer at such a rate, and lost chunks are
 * sent again.
 */
const BUSY_DATAGRAMS_PER_MS = 4;
/**
 * The datagrams allowed per connection and heartbeat interval while no entries are replicated. They
 * cover heartbeats and their responses.
 */
const IDLE_DATAGRAMS_PER_HEARTBEAT = 8;
/**
 * The additional datagram rate allowed per idle connection, because a client may retransmit a
 * request every 10 ms.
 */
const IDLE_DATAGRAMS_PER_MS = 0.1;

interface TrafficWindow {
  readonly startMs: MonotonicMs;
  readonly datagramsOut: number;
  readonly role: Role;
  readonly term: Term;
  readonly lastIndex: LogIndex;
  /**
   * Whether the node was a leader or follower with uncommitted entries at the start of the window.
   * The leader may still be sending them, and a follower acknowledges the chunks of every copy.
   */
  readonly isReplicating: boolean;
  connections: number;
}

/**
 * Checks that there are no message storms. Within a few election timeouts, a node must send no more
 * datagrams than its connections and the replicated entries can explain.
 */
export const boundedTraffic: Invariant = {
  name: "Bounded traffic",
  createCheck({ cluster }) {
    const windows = new WeakMap<Core, TrafficWindow>();
    const { heartbeatMs } = cluster.plan.timings;
    return {
      onSample({ id }, { core, sizes }) {
        const { role, term, lastIndex, commitIndex } = core;
        const { datagramsOut, connections } = sizes;
        const { nowMs } = cluster;
        const window = windows.get(core);
        const elapsedMs = window === undefined ? 0 : nowMs - window.startMs;
        if (window !== undefined && elapsedMs < WINDOW_ELECTIONS * cluster.electionTimeoutMs) {
          window.connections = Math.max(window.connections, connections);
          return null;
        }
        const isReplicating = (role === "leader" || role === "follower") && commitIndex < lastIndex;
        const current = { role, term, lastIndex, isReplicating, connections };
        windows.set(core, { startMs: nowMs, datagramsOut, ...current });
        if (window === undefined) return null;
        const isSame =
          window.role === role && window.term === term && window.lastIndex === lastIndex;
        const isIdle = isSame && !window.isReplicating;
        const perConnection = isIdle
          ? (elapsedMs / heartbeatMs) * IDLE_DATAGRAMS_PER_HEARTBEAT +
            elapsedMs * IDLE_DATAGRAMS_PER_MS
          : elapsedMs * BUSY_DATAGRAMS_PER_MS;
        const limit =
          BURST_DATAGRAMS + perConnection * Math.max(window.connections, connections, 1);
        const sent = datagramsOut - window.datagramsOut;
        if (sent <= limit) return null;
        const label = isIdle ? "idle" : "busy";
        return `node ${id}, ${label}, sent ${sent} datagrams in ${Math.round(elapsedMs)} ms, at most ${Math.round(limit)} are allowed`;
      },
    };
  },
};

/**
 * Checks that an attacker without the cluster key cannot change a node's state, and cannot make a
 * node send more bytes to a spoofed address than the attacker sent. nemesis/attacker.ts detects
 * both.
 */
export const attackerHasNoEffect: Invariant = {
  name: "Attacker has no effect",
  createCheck({ cluster }) {
    const getBreach = (): string | null => cluster.securityBreach;
    return { onSample: getBreach, onRunEnd: getBreach };
  },
};
