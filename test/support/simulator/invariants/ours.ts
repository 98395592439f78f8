/** What this code promises besides. */

import { MAX_PAYLOADS_BYTES } from "../../../../src/base/limits.ts";
import type { LogIndex, MonotonicMs, Term } from "../../../../src/base/types.ts";
import { MAX_PENDING_RECORDS } from "../../../../src/node/replica/append-queue.ts";
import { MAX_HELD_REQUESTS } from "../../../../src/node/replica/held-requests.ts";
import type { Replica } from "../../../../src/node/replica/replica.ts";
import { DEFAULT_LIMITS } from "../../../../src/node/types.ts";
import type { Role } from "../../../../src/raft/types.ts";
import type { Core } from "../../../../src/raft/core.ts";
import {
  MAX_CLIENT_CONNECTIONS,
  MAX_NODE_CONNECTIONS,
} from "../../../../src/transport/connection-table.ts";
import type { DurableDisk } from "../durable-state.ts";
import type { Machine } from "../host.ts";
import type { Invariant } from "../invariant-monitor.ts";

/** The terms that a core remembers are those of the records on its disk. A start takes most of them
 *  from the heads of segments, and nobody looks at the records again. */
export const knownTerms: Invariant = {
  name: "Known terms",
  watch({ disks }) {
    const seen = new WeakSet<Core>();
    const compare = (machine: Machine, { core, log }: Replica): string | null => {
      // Terms that damage hides are guessed until it is healed, and the core hears of that in the
      // turn behind.
      if (!log.isStateKnown || !core.areTermsKnown) return null;
      seen.add(core);
      const disk = disks.of(machine).log;
      for (let index = log.baseIndex + 1; index <= core.durableIndex; index++) {
        const held = disk.at(index)?.head.term;
        const known = core.termAt(index);
        if (held !== undefined && known !== held)
          return `node ${machine.id} takes entry ${index} for one of term ${known}; its disk has one of term ${held}`;
      }
      return null;
    };
    return {
      turned: (machine, member) => (seen.has(member.core) ? null : compare(machine, member)),
      sampled: compare,
    };
  },
};

/** The first entry that can be read only rises, on a disk and through all its processes; and only
 *  as far as committed trims say. */
export const firstEntry: Invariant = {
  name: "First entry",
  watch({ cluster, disks }) {
    const seen = new WeakMap<DurableDisk, LogIndex>();
    let trimmedTo = cluster.plan.limits.firstIndex ?? 1;
    return {
      committed({ fresh }) {
        for (const record of fresh) trimmedTo = Math.max(trimmedTo, record.firstEntry ?? 1);
        return null;
      },
      turned(machine, { log }) {
        const disk = disks.of(machine);
        const before = seen.get(disk) ?? 1;
        const { firstEntry: now, baseIndex } = log;
        seen.set(disk, now);
        if (now < before)
          return `node ${machine.id} lowered its first entry from ${before} to ${now}`;
        if (now <= trimmedTo && baseIndex < trimmedTo) return null;
        return `node ${machine.id} has let entries before ${Math.max(now, baseIndex + 1)} go; committed is ${trimmedTo}`;
      },
    };
  },
};

/** What a node keeps in memory stays within its limits, whatever its peers and clients do. */
export const boundedMemory: Invariant = {
  name: "Bounded memory",
  watch({ cluster: { plan } }) {
    const { maxSessions, maxCacheBytes } = plan.limits;
    // What is not durable yet stays: no more than clients have under way, and a page.
    const underWay = plan.clients * plan.outstanding + 2;
    return {
      sampled({ id }, { core, sizes }) {
        const limits: readonly (readonly [what: string, is: number, most: number])[] = [
          ["requests held", sizes.held, MAX_HELD_REQUESTS],
          ["records waiting", sizes.waiting, MAX_PENDING_RECORDS],
          ["sessions", sizes.sessions, maxSessions],
          ["bytes of records", sizes.cacheBytes, maxCacheBytes + underWay * MAX_PAYLOADS_BYTES],
          ["connections", sizes.connections, MAX_CLIENT_CONNECTIONS + MAX_NODE_CONNECTIONS],
          [
            "uncommitted entries",
            core.role === "leader" ? core.lastIndex - core.commitIndex : 0,
            DEFAULT_LIMITS.maxUncommittedEntries,
          ],
        ];
        const broken = limits.find(([, is, most]) => is > most);
        if (broken === undefined) return null;
        const [what, is, most] = broken;
        return `node ${id} holds ${is} ${what}, at most ${most} are allowed`;
      },
    };
  },
};

/** How long is looked at, election timeouts. */
const WINDOW_ELECTIONS = 4;
/** Handshakes, announcements, the end of what was under way. */
const BURST = 2_000;
/** To each connection, while entries move: four a millisecond are 4.8 MB/s in small datagrams. An
 *  entry of a mebibyte goes to every peer at such a rate, and again where its parts are lost. */
const BUSY_PER_MS = 4;
/** To each connection, while nothing is appended and a leader has nothing under way that was
 *  appended before: heartbeats, replies, and requests that clients repeat no faster than every
 *  10 ms. */
const IDLE_PER_HEARTBEAT = 8;
const IDLE_PER_MS = 0.1;

interface Window {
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
  watch({ cluster }) {
    const windows = new WeakMap<Core, Window>();
    const { heartbeatMs } = cluster.plan.timings;
    return {
      sampled({ id }, { core, sizes }) {
        const { role, term, lastIndex, commitIndex } = core;
        const { datagramsOut, connections } = sizes;
        const { nowMs } = cluster;
        const window = windows.get(core);
        const ms = window === undefined ? 0 : nowMs - window.startMs;
        if (window !== undefined && ms < WINDOW_ELECTIONS * cluster.electionMs) {
          window.connections = Math.max(window.connections, connections);
          return null;
        }
        const isSending = role === "leader" && commitIndex < lastIndex;
        const now = { role, term, lastIndex, isSending, connections };
        windows.set(core, { startMs: nowMs, datagramsOut, ...now });
        if (window === undefined) return null;
        const isSame =
          window.role === role && window.term === term && window.lastIndex === lastIndex;
        const isIdle = isSame && !window.isSending;
        const perConnection = isIdle
          ? (ms / heartbeatMs) * IDLE_PER_HEARTBEAT + ms * IDLE_PER_MS
          : ms * BUSY_PER_MS;
        const most = BURST + perConnection * Math.max(window.connections, connections, 1);
        const sent = datagramsOut - window.datagramsOut;
        if (sent <= most) return null;
        const what = isIdle ? "idle" : "busy";
        return `node ${id}, ${what}, sent ${sent} datagrams in ${Math.round(ms)} ms, at most ${Math.round(most)} are explained`;
      },
    };
  },
};

/** Whoever has no key makes nobody believe anything, and has nobody send more to an address than
 *  was said in its name: what nemesis/attacker.ts has seen come of his datagrams. */
export const noKey: Invariant = {
  name: "No key, no effect",
  watch({ cluster }) {
    const look = (): string | null => cluster.breach;
    return { sampled: look, ended: look };
  },
};
