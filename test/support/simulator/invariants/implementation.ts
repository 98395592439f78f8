/** What this code promises besides. */

import { MAX_PAYLOADS_BYTES } from "../../../../src/base/limits.ts";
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
} from "../../../../src/transport/connection-table.ts";
import type { DurableDisk } from "../durable-disks.ts";
import type { FaultyMachine } from "../faulty-machine.ts";
import type { Invariant } from "./invariant.ts";

/** The terms that a core remembers are those of the records on its disk. A start takes most of them
 *  from the heads of segments, and nobody looks at the records again. */
export const knownTerms: Invariant = {
  name: "Known terms",
  createCheck({ disks }) {
    const seen = new WeakSet<Core>();
    const compare = (machine: FaultyMachine, { core, log }: Replica): string | null => {
      // Terms that damage hides are guessed until it is healed, and the core hears of that in the
      // turn behind.
      if (!log.isStateKnown || !core.areTermsKnown) return null;
      seen.add(core);
      const disk = disks.of(machine).log;
      for (let index = log.baseIndex + 1; index <= core.durableIndex; index++) {
        const termOnDisk = disk.at(index)?.header.term;
        const termInCore = core.termAt(index);
        if (termOnDisk !== undefined && termInCore !== termOnDisk)
          return `node ${machine.id} takes entry ${index} for one of term ${termInCore}; its disk has one of term ${termOnDisk}`;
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

/** The first entry that can be read only rises, on a disk and through all its processes; and only
 *  as far as committed trims say. */
export const firstEntry: Invariant = {
  name: "First entry",
  createCheck({ cluster, disks }) {
    const seen = new WeakMap<DurableDisk, LogIndex>();
    let trimmedTo = cluster.plan.limits.firstIndex ?? 1;
    return {
      onCommit({ newRecords }) {
        for (const record of newRecords) trimmedTo = Math.max(trimmedTo, record.firstEntry ?? 1);
        return null;
      },
      onStateChange(machine, { log }) {
        const disk = disks.of(machine);
        const previous = seen.get(disk) ?? 1;
        const { firstEntry: current, baseIndex } = log;
        seen.set(disk, current);
        if (current < previous)
          return `node ${machine.id} lowered its first entry from ${previous} to ${current}`;
        if (current <= trimmedTo && baseIndex < trimmedTo) return null;
        return `node ${machine.id} has let entries before ${Math.max(current, baseIndex + 1)} go; committed is ${trimmedTo}`;
      },
    };
  },
};

/** What a node keeps in memory stays within its limits, whatever its peers and clients do. */
export const boundedMemory: Invariant = {
  name: "Bounded memory",
  createCheck({ cluster: { plan } }) {
    const { maxSessions, maxCacheBytes } = plan.limits;
    // What is not durable yet stays: no more than clients have under way, and a page.
    const maxInFlight = plan.clients * plan.concurrency + 2;
    return {
      onSample({ id }, { core, sizes }) {
        const limits: readonly (readonly [what: string, is: number, most: number])[] = [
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
        const [label, is, most] = exceeded;
        return `node ${id} holds ${is} ${label}, at most ${most} are allowed`;
      },
    };
  },
};

/** How long is looked at, election timeouts. */
const WINDOW_ELECTIONS = 4;
/** Handshakes, announcements, the end of what was under way. */
const BURST_DATAGRAMS = 2_000;
/** To each connection, while entries move: four a millisecond are 4.8 MB/s in small datagrams. An
 *  entry of a mebibyte goes to every peer at such a rate, and again where its parts are lost. */
const BUSY_DATAGRAMS_PER_MS = 4;
/** To each connection, while nothing is appended and a leader has nothing under way that was
 *  appended before: heartbeats, replies, and requests that clients repeat no faster than every
 *  10 ms. */
const IDLE_DATAGRAMS_PER_HEARTBEAT = 8;
const IDLE_DATAGRAMS_PER_MS = 0.1;

interface TrafficWindow {
  readonly startMs: MonotonicMs;
  readonly datagramsOut: number;
  readonly role: Role;
  readonly term: Term;
  readonly lastIndex: LogIndex;
  /** It leads, and what it appended before is not committed: that goes to every peer now. */
  readonly isSending: boolean;
  connections: number;
}

/** No storms: over a few election timeouts a node sends no more datagrams than its connections and
 *  the entries that moved explain. */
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
        const isSending = role === "leader" && commitIndex < lastIndex;
        const current = { role, term, lastIndex, isSending, connections };
        windows.set(core, { startMs: nowMs, datagramsOut, ...current });
        if (window === undefined) return null;
        const isSame =
          window.role === role && window.term === term && window.lastIndex === lastIndex;
        const isIdle = isSame && !window.isSending;
        const perConnection = isIdle
          ? (elapsedMs / heartbeatMs) * IDLE_DATAGRAMS_PER_HEARTBEAT +
            elapsedMs * IDLE_DATAGRAMS_PER_MS
          : elapsedMs * BUSY_DATAGRAMS_PER_MS;
        const limit =
          BURST_DATAGRAMS + perConnection * Math.max(window.connections, connections, 1);
        const sent = datagramsOut - window.datagramsOut;
        if (sent <= limit) return null;
        const label = isIdle ? "idle" : "busy";
        return `node ${id}, ${label}, sent ${sent} datagrams in ${Math.round(elapsedMs)} ms, at most ${Math.round(limit)} are explained`;
      },
    };
  },
};

/** Whoever has no key makes nobody believe anything, and has nobody send more to an address than
 *  was said in its name: what nemesis/attacker.ts has seen come of his datagrams. */
export const attackerHasNoEffect: Invariant = {
  name: "No key, no effect",
  createCheck({ cluster }) {
    const getBreach = (): string | null => cluster.securityBreach;
    return { onSample: getBreach, onRunEnd: getBreach };
  },
};
