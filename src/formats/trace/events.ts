/**
 * Defines the one event format that the live view, the replay, `raft simulate --trace` and
 * `raft up --verbose` share. All values are plain JSON.
 *
 * Two choices keep the readers of these events simple:
 *
 * - Every node event includes the node's state after the event. A reader never has to reconstruct
 *   that state, so it can step backward, and a missing event does not falsify the later ones.
 * - A state describes the log by its terms only. An index and a term identify an entry in every log
 *   (§5.3, Log Matching), so the text of an entry is reported separately, as an `EntryLabel`.
 */

import type { LogIndex, NodeId, Term } from "../../base/types.ts";
import type { RaftMessage } from "../../raft/messages.ts";
import type { CoreEvent } from "../../raft/ready.ts";
import type { Role, TermRun } from "../../raft/types.ts";

/** The maximum number of log entries that one trace event or `TraceReport.tail` describes. */
export const MAX_LABELS = 32;

/** The number of bytes at the beginning of a log entry from which a trace builds its preview. */
export const MAX_LABEL_BYTES = 64;

/** The most bytes of one character in UTF-8. A label never ends within a character. */
export const MAX_CHARACTER_BYTES = 4;

/** Reports whether a label may lack the end of a client's entry. A node does not mark the cut. */
export function mayBeCut({ kind, text }: EntryLabel): boolean {
  const freeBytes = MAX_LABEL_BYTES - new TextEncoder().encode(text).length;
  return kind === "entry" && freeBytes < MAX_CHARACTER_BYTES;
}

/**
 * The maximum number of term runs (consecutive entries with the same term) that a trace lists to
 * describe a node's log.
 */
export const MAX_TERM_RUNS = 32;

/** The maximum number of core events in one event. If there are more, the last ones are listed. */
export const MAX_CHANGES = 64;

/** The events of a cluster, from a simulation or from running nodes. */
export interface Recording {
  /** The name of the cluster or scenario. */
  readonly title: string;
  /** One or two sentences that introduce a simulation. Null for a real cluster. */
  readonly description: string | null;
  /** The command that repeats a simulation. Null for a real cluster. */
  readonly command: string | null;
  /**
   * The events. Those of one node are in the order in which they happened. The order of events from
   * different nodes is the true one in a simulation, and otherwise has no meaning.
   */
  readonly events: readonly TraceEvent[];
  /** The labels of entries whose append is not among `events`. */
  readonly labels: readonly EntryLabel[];
}

/** An event that a node recorded, or that the simulator or `raft ui` observed from outside. */
export type TraceEvent = NodeTraceEvent | ObserverEvent;

/** One input or output of a node's Raft core, together with its effect on the node. */
export type NodeTraceEvent = NodeAction & {
  readonly node: NodeId;
  /**
   * The time in milliseconds. A node reports its own monotonic clock. In a `Recording`, the times
   * of all nodes are converted to one clock, but only approximately, so they do not decide the
   * order of related events.
   */
  readonly timeMs: number;
  /** The state of the node after the event. */
  readonly state: NodeState;
  /** The decisions and state changes that the event caused in the core, in order. */
  readonly changes: readonly CoreEvent[];
  /** The labels of the last few entries that the event added to the log. */
  readonly entries: readonly EntryLabel[];
  /**
   * The number of Raft messages that the node sent or received since its previous trace event, but
   * did not record because they repeated an earlier message. This keeps an idle cluster from
   * filling the trace with heartbeats.
   *
   * Of a series of equal heartbeats or heartbeat replies, only the first is recorded. For other
   * messages, such as the PreVotes of a node without a quorum, the first four are recorded.
   */
  readonly folded: number;
  /**
   * The number of replication events since the node's previous event that were left out because the
   * node was busy. Events that belong to an election or change a role are never left out.
   */
  readonly skipped: number;
};

/** The part of a node event that says what happened. */
export type NodeAction =
  /** The process has started its Raft core, with the state that it read from disk. */
  | { readonly type: "start" }
  /**
   * The node has sent a Raft message. The matching "receive" event is the one with the same sender,
   * receiver, message type, term and round.
   */
  | { readonly type: "send"; readonly to: NodeId; readonly message: TracedMessage }
  /**
   * The node has received and handled a message. A follower handles an AppendEntries message that
   * arrived out of order a second time, when the entries before it have arrived.
   */
  | { readonly type: "receive"; readonly from: NodeId; readonly message: TracedMessage }
  /** A timer has expired and caused at least one change, such as the start of a pre-vote. */
  | { readonly type: "timer" }
  /**
   * The leader has appended entries to its log in memory. For the no-op that starts a term, the
   * state of the preceding event already counts the entry, and this event supplies its label.
   */
  | { readonly type: "append"; readonly firstIndex: LogIndex; readonly lastIndex: LogIndex }
  /** A write of log entries, or of the term and vote, is now synced to disk. */
  | { readonly type: "sync"; readonly what: "log" | "vote" }
  /**
   * The core has changed for another reason, such as a request to transfer leadership, or events
   * that a busy node has skipped.
   */
  | { readonly type: "change" };

/**
 * A Raft message. An AppendEntries message has the index of its last entry in place of its records.
 * That index equals `prevLogIndex` if the message has no entries.
 */
export type TracedMessage =
  | Exclude<RaftMessage, { type: "append" }>
  | (Omit<Extract<RaftMessage, { type: "append" }>, "records"> & { readonly lastIndex: LogIndex });

/** The state of a node's Raft core at one moment (Figure 2). */
export interface NodeState {
  readonly role: Role;
  readonly term: Term;
  readonly votedFor: NodeId | null;
  /** The leader of `term` as far as this node knows, or null. */
  readonly leader: NodeId | null;
  /** The voters in the node's latest configuration. */
  readonly voters: readonly NodeId[];
  /** The members that copy the log but do not vote. */
  readonly learners: readonly NodeId[];
  /**
   * The terms of the newest entries, oldest first. Each run ends where the next one begins, and the
   * last one at `lastIndex`. Entries before the first run are trimmed or too old to be listed.
   */
  readonly termRuns: readonly TermRun[];
  readonly lastIndex: LogIndex;
  /** The last index that is synced to disk. */
  readonly durableIndex: LogIndex;
  readonly commitIndex: LogIndex;
  /** The nodes that have granted a candidate's vote or a pre-candidate's pre-vote so far. */
  readonly votes: readonly NodeId[];
  /** The last index that each follower has acknowledged. Empty unless the node is the leader. */
  readonly matchIndexes: readonly {
    readonly id: NodeId;
    readonly matchIndex: LogIndex;
    /** The next entry that the leader will send. Only the playground's recordings have it. */
    readonly nextIndex?: LogIndex;
  }[];
  /** The election timer (§5.2). Null on a leader and on a node that may not campaign. */
  readonly timer: {
    /** The random timeout that the node chose when it last reset the timer. */
    readonly timeoutMs: number;
    readonly remainingMs: number;
  } | null;
}

/** A short description of the entry with the given index and term. */
export interface EntryLabel {
  readonly index: LogIndex;
  readonly term: Term;
  /**
   * "entry" for a client entry, and "internal" for a command that only maintains the store, such as
   * a lease checkpoint. Otherwise the kind that `raft log` shows, such as "noop".
   */
  readonly kind: string;
  /**
   * The beginning of a client entry, decoded as UTF-8, or a command such as "put color = blue".
   * Empty for the other kinds. The text comes from a client, so it may contain markup and control
   * characters.
   */
  readonly text: string;
}

/**
 * The reason why a node is down. Only the simulator reports "crashed" and "paused". `raft ui`
 * reports "stopped" or "killed" only if it has evidence for that.
 */
export type DownCause = "crashed" | "paused" | "stopped" | "killed" | "unreachable";

/** The beginning or end of a node's partition. */
export interface PartitionChange {
  readonly node: NodeId;
  /** The other end of the only link that changes. If it is missing, all links of `node` change. */
  readonly peer?: NodeId;
  readonly isIsolated: boolean;
}

/** An event that no node can record itself. The simulator or `raft ui` adds it. */
export type ObserverEvent = Observation & { readonly timeMs: number };

/** The part of an observer event that says what happened. */
type Observation =
  /** The node is no longer running or no longer responds. */
  | {
      readonly type: "down";
      readonly node: NodeId;
      readonly cause: DownCause;
    }
  /** A node that was unreachable or paused responds again, and its process is still the same. */
  | { readonly type: "up"; readonly node: NodeId; readonly cause?: "paused" }
  /** The node's buffer has overflowed, so `count` of its events are missing at this point. */
  | { readonly type: "overflow"; readonly node: NodeId; readonly count: number }
  /**
   * The simulated network has changed. `cuts` lists every pair of nodes that cannot communicate
   * from now on, and is empty if the partition has ended.
   */
  | {
      readonly type: "partition";
      readonly cuts: readonly (readonly [NodeId, NodeId])[];
      readonly change?: PartitionChange;
    }
  /** The simulated network has dropped, duplicated or delayed a message. */
  | {
      readonly type: "fault";
      readonly fault: "lost" | "partitioned" | "duplicated" | "delayed";
      readonly from: NodeId;
      readonly to: NodeId;
      readonly message: TracedMessage;
    }
  /** A client has requested an append. `via` is the node that it talks to, if that is known. */
  | { readonly type: "request"; readonly text: string; readonly via?: NodeId }
  /** A client has learned the outcome of an append, or has stopped waiting. */
  | {
      readonly type: "response";
      readonly text: string;
      readonly via?: NodeId;
      /** The index of the entry. Null if the append has failed or its outcome is unknown. */
      readonly index: LogIndex | null;
      /** True if the client knows that the entry will never be committed. */
      readonly hasFailed?: boolean;
      /** The rest of the acknowledgment, if the append succeeded. */
      readonly result?: {
        readonly term: Term;
        /** The nodes that had synced the entry. Empty if an earlier leader committed it. */
        readonly persistedOn: readonly NodeId[];
        readonly tookMs: number;
      };
      /** The first line of the client's error, if `index` is null. */
      readonly error?: string;
    }
  /** A simulated client has asked node `via` for the newest client entry. */
  | { readonly type: "read request"; readonly via: NodeId }
  /** A read has ended. `text` is null if it has failed, or if the log has no client entry. */
  | {
      readonly type: "read response";
      readonly via: NodeId;
      readonly text: string | null;
      readonly hasFailed: boolean;
    }
  /** The user of the playground acts, such as "crash node 1". The next event is the effect. */
  | { readonly type: "action"; readonly text: string }
  /** The user has tried to time out a node whose election timer is not running. */
  | { readonly type: "ignored timeout"; readonly target: NodeId; readonly isAbstaining: boolean }
  /** The simulation waits for the user. `isStable` is false if the nodes were still changing. */
  | { readonly type: "idle"; readonly isStable: boolean }
  /** A scenario's explanation of the present state, and of the phase that begins here. */
  | {
      readonly type: "note";
      /** The name of the phase, such as "The vote splits". */
      readonly title: string;
      /** The main statement, as one sentence. It is the sentence of the note's own step. */
      readonly headline: string;
      /** The explanation, which stays visible until the next note. */
      readonly text: string;
      /** What happens next. Only the note's own step shows it, because later it is in the past. */
      readonly next?: string;
    };

/** A node's response to a request for its recent events. */
export interface TraceReport {
  readonly node: NodeId;
  /** The random ID of the node's process. Sequence numbers start at 0 in each process. */
  readonly bootId: string;
  /** The node's monotonic clock at the time of the response. */
  readonly nowMs: number;
  /** The current state. Null until the node has bootstrapped or joined a cluster. */
  readonly state: NodeState | null;
  /**
   * The labels of the newest entries in the node's log, including uncommitted ones. The node does
   * not read its disk for this, so entries from before the start of its process have no label.
   */
  readonly tail: readonly EntryLabel[];
  /**
   * The sequence number of the first event in `events`. If it is above the requested number, the
   * buffer has overflowed and the events in between are lost.
   */
  readonly firstSequence: number;
  readonly events: readonly NodeTraceEvent[];
  /** True if the node has further events that did not fit in this response. */
  readonly hasMore: boolean;
  /** Whether the node accepts administrative requests from this client. */
  readonly isAdmin: boolean;
}
