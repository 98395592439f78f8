/** What people are told of a node, as values: moments, facts that hold, and with -v each message.
 *  The executable turns them into sentences (src/cli/narrate.ts), programs read them. */

import type { Address } from "../base/hosts.ts";
import type { ClusterId, LogIndex, MonotonicMs, NodeId, Term, WallMs } from "../base/types.ts";
import type { Fact } from "../explain/facts.ts";
import type { PeerName } from "../explain/wording.ts";
import type { CoreEvent, Member, RaftMessage } from "../raft/types.ts";
import { readHead } from "../storage/record.ts";
import type { Past } from "./data-directory.ts";

export type NodeEvent =
  | {
      readonly type: "opened";
      readonly version: string;
      readonly id: NodeId;
      readonly cluster: string;
      readonly address: Address;
      readonly auth: "open" | "key";
      readonly dataDir: string;
      /** null: new. */
      readonly past: Past | null;
      readonly portTaken: number | null;
      readonly networkDisk: boolean;
    }
  /** Something recovery or the disk has to say, already a sentence. */
  | { readonly type: "note"; readonly text: string }
  /** What holds, told again from time to time. */
  | ToldFact
  | { readonly type: "met"; readonly peer: PeerName }
  | {
      readonly type: "founded";
      readonly cluster: string;
      readonly clusterId: ClusterId;
      readonly founders: readonly PeerName[];
      readonly canLose: number;
      /** The founders run under more than one user name. */
      readonly mixed: boolean;
    }
  | {
      readonly type: "leads";
      readonly leader: NodeId;
      readonly term: Term;
      readonly votes: readonly NodeId[];
    }
  | { readonly type: "leader silent"; readonly leader: NodeId; readonly seconds: number }
  | { readonly type: "ready" }
  /** One that was missed is heard again, and has caught up. */
  | {
      readonly type: "peer back";
      readonly peer: PeerName;
      readonly votersHere: number;
      readonly voters: number;
    }
  | { readonly type: "leadership lost"; readonly reason: string }
  | {
      readonly type: "stopping";
      readonly leader: NodeId | null;
      readonly handedOverMs: number | null;
    }
  | {
      readonly type: "stopped by";
      readonly by: string;
      readonly kill: boolean;
      /** As the leader, not by its id. */
      readonly asLeader: boolean;
    }
  | { readonly type: "admitted"; readonly role: Member["role"] }
  /** verbose: a message that was taken in, or what the core did. */
  | { readonly type: "trace"; readonly of: "message" | "core"; readonly text: string };

export type NodeEventListener = (event: NodeEvent, wallMs: WallMs) => void;

/** How a node ended. */
export type NodeEnd =
  | { readonly type: "stopped" }
  | { readonly type: "killed" }
  | { readonly type: "id in use"; readonly text: string }
  | { readonly type: "disk"; readonly text: string }
  | { readonly type: "bug"; readonly text: string };

// ---------------------------------------------------------------------------------------------
// When a node tells a fact: once it has held for 2 s without a break, as what arrives bit by bit
// shows for a moment what is not so; again after 10 s, after 1 min, then every 10 min; and its
// end.

const AFTER_MS = [2_000, 10_000, 60_000] as const;
const EVERY_MS = 600_000;

/** Told from the second time on: others are not here yet, and may be about to be started. */
const TOLD_LATER: ReadonlySet<Fact["type"]> = new Set([
  "own multicast unheard",
  "problem",
  "not between them",
  "other clusters",
  "unheard",
]);

/** What does not make a fact another one: where somebody is, and how much he holds. */
const DETAILS: ReadonlySet<string> = new Set([
  ...["host", "heard", "tryHost", "ownHost", "address", "userHost", "dataDir"],
  ...["entries", "foundedMs", "sinceMs", "silentMs"],
  ...["leftBytes", "logBytes", "diskBytes", "keepBytes"],
]);

type ToldFact =
  /** `seconds`: for how long it has held. */
  | { readonly type: "fact"; readonly fact: Fact; readonly seconds: number }
  /** It was told, and holds no more. */
  | { readonly type: "over"; readonly fact: Fact };

interface Standing {
  readonly fact: Fact;
  readonly sinceMs: MonotonicMs;
  isTold: boolean;
  /** When it is told next. */
  at: number;
}

export class FactWatch {
  readonly #standing = new Map<string, Standing>();

  /** What was told and holds still. */
  get told(): readonly Fact[] {
    return [...this.#standing.values()].flatMap(({ fact, isTold }) => (isTold ? [fact] : []));
  }

  /** Takes all facts that hold now, and returns what to tell. */
  look(facts: readonly Fact[], nowMs: MonotonicMs): readonly ToldFact[] {
    const found = new Map(facts.map((fact) => [keyOf(fact), fact]));
    const told: ToldFact[] = [];
    for (const [key, { fact, isTold }] of this.#standing) {
      if (found.has(key)) continue;
      this.#standing.delete(key);
      if (isTold) told.push({ type: "over", fact });
    }
    for (const [key, fact] of found) {
      const at = TOLD_LATER.has(fact.type) ? 1 : 0;
      const standing = this.#standing.get(key) ?? { fact, sinceMs: nowMs, isTold: false, at };
      this.#standing.set(key, standing);
      const lastedMs = nowMs - standing.sinceMs;
      const dueMs = AFTER_MS[standing.at] ?? (standing.at - AFTER_MS.length + 1) * EVERY_MS;
      // What is over, and only good to know, is told once.
      const isToldOnce = fact.type === "rot" || fact.type === "headers repaired";
      if (lastedMs < dueMs || (standing.isTold && isToldOnce)) continue;
      standing.isTold = true;
      standing.at += 1;
      told.push({ type: "fact", fact, seconds: Math.round(lastedMs / 1_000) });
    }
    return told;
  }
}

function keyOf(fact: Fact): string {
  return JSON.stringify(fact, (name, value: unknown) => (DETAILS.has(name) ? undefined : value));
}

// ---------------------------------------------------------------------------------------------
// Raft messages and what the core did, a line each: what `up --verbose` and `simulate --trace`
// show.

/** The lines of one node. A heartbeat that says what the one before it said is not told again: the
 *  story would scroll away. */
export class MessageTrace {
  readonly #heartbeats = new Map<string, string>();

  /** "1 -> 2  append  term 3  40..44  commit 39": a message as it was taken in; null: nothing new.
   *  `records`: the bytes that came with it. */
  line(to: NodeId, from: NodeId, message: RaftMessage, records?: Uint8Array): string | null {
    const { type, term } = message;
    const words = [`${from} -> ${to}`, type, `term ${term}`, ...detailsOf(message, records)];
    const line = words.join("  ");
    if (type !== "heartbeat" && type !== "heartbeatReply") return line;
    const key = `${from} ${type}`;
    if (this.#heartbeats.get(key) === line) return null;
    this.#heartbeats.set(key, line);
    return line;
  }
}

function detailsOf(message: RaftMessage, records: Uint8Array | undefined): readonly string[] {
  switch (message.type) {
    case "preVote":
    case "vote":
      return [`last ${message.lastIndex} of term ${message.lastTerm}`];
    case "preVoteReply":
    case "voteReply":
      return [message.answer];
    case "append":
      return [rangeOf(message.prevIndex, records), `commit ${message.commitIndex}`];
    case "appendReply":
      return message.result === "matched"
        ? [`has ${message.matchIndex}`]
        : [`${message.result} at ${message.prevIndex}`, `try ${message.hintIndex}`];
    case "heartbeat":
      return [`commit ${message.commitIndex}`];
    case "heartbeatReply":
      return [`has ${message.durableIndex}`, `commit ${message.commitIndex}`];
    case "lostData":
      return [`had ${message.matchIndex}`];
    case "installSnapshot":
      return [`up to ${message.lastIndex}`];
    case "timeoutNow":
      return [];
  }
}

/** "40..44", "40", or where an empty one asks whether the logs agree. */
function rangeOf(prevIndex: LogIndex, records: Uint8Array = new Uint8Array(0)): string {
  let lastIndex = prevIndex;
  let offset = 0;
  while (offset < records.length) {
    const head = readHead(records, offset);
    if (typeof head === "string") return "damaged";
    lastIndex = head.lastIndex;
    offset += head.bytes;
  }
  if (lastIndex === prevIndex) return `is ${prevIndex} there?`;
  return lastIndex === prevIndex + 1 ? `${lastIndex}` : `${prevIndex + 1}..${lastIndex}`;
}

/** "is a candidate in term 3: nothing heard from leader 1 for 340 ms", without the node's name. */
export function coreEventLine(event: CoreEvent): string {
  switch (event.type) {
    case "role": {
      const { role, term, reason } = event;
      // A pre-candidate stays in its term and asks about the next one (thesis §9.6).
      return `${ROLES[role]} in term ${role === "pre-candidate" ? term + 1 : term}: ${reason}`;
    }
    case "leader":
      return event.leader === null
        ? `has no leader in term ${event.term}`
        : `follows leader ${event.leader} of term ${event.term}`;
    case "configuration": {
      const { configuration, reason } = event;
      const members = configuration.members.map(
        ({ id, role }) => `${id}${role === "voter" ? "" : ` (${role})`}`,
      );
      return `configuration ${configuration.index} ${reason}: ${members.join(", ")}`;
    }
    case "transfer":
      return `hands over to node ${event.to}: ${event.outcome}`;
    case "lostData":
      return `hears that node ${event.peer} lost entries after ${event.durableIndex}`;
    case "diverged":
      return `differs from node ${event.peer} at ${event.index}`;
  }
}

const ROLES = {
  follower: "is a follower",
  "pre-candidate": "asks whether it would be elected",
  candidate: "is a candidate",
  leader: "leads",
} as const;
