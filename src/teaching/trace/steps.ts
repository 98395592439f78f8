/** Defines the steps of a replay. Each step has everything that the page needs to draw it. */

import type { LogIndex, NodeId, Term } from "../../base/types.ts";
import type { TermRun } from "../../raft/types.ts";
import type {
  DownCause,
  EntryLabel,
  NodeState,
  TracedMessage,
} from "../../formats/trace/events.ts";

/** A recording whose events are ordered by cause and grouped into steps. */
export interface Replay {
  readonly steps: readonly Step[];
  /** The parts of the timeline, in order. Together they cover all steps. */
  readonly periods: readonly Period[];
  /** Returns the label of an entry, or undefined if the recording does not have it. */
  readonly labelOf: (index: LogIndex, term: Term) => EntryLabel | undefined;
}

/** A replay that needs no recording, as plain JSON. `raft test` embeds one in its page. */
export interface FinishedReplay {
  readonly title: string;
  readonly steps: readonly Step[];
  readonly labels: readonly EntryLabel[];
}

/** One thing that happened, and the state of the cluster after it. */
export interface Step {
  /** An ID that stays the same if the replay is built again from a longer recording. */
  readonly id: string;
  /** The time on the recording's clock, in milliseconds. It never decreases from step to step. */
  readonly timeMs: number;
  /** The first moment of a simulation by which this step and all earlier ones have happened. */
  readonly moment: Moment;
  /** The number of the user's actions up to and including this step. */
  readonly actionCount: number;
  /** The node that acts in this step. Null for several nodes, a client, the network or a note. */
  readonly actor: NodeId | null;
  /** What happened and why, as one sentence that ends with the section of the paper, if any. */
  readonly sentence: string;
  /** The messages of this step in the notation of Figure 2, as `--trace` prints them. */
  readonly details: readonly string[];
  /**
   * The reason why the timeline can jump to this step, or null if it is an ordinary step. The
   * playground adds "violation", and "rescue" for the step at which a restored rule prevents one.
   * A story of `raft test` adds "guilty" for the step that has the mistake.
   */
  readonly landmark:
    | "election"
    | "fault"
    | "note"
    | "action"
    | "violation"
    | "rescue"
    | "guilty"
    | null;
  /** The scenario's explanation of the current phase. Null if there is none. */
  readonly note: { readonly title: string; readonly text: string } | null;
  /** The last entries of the candidate and its voters, if the step compares their logs (§5.4.1). */
  readonly compared: readonly ComparedEntry[];
  /** The pre-vote that the step is about, or null. `foldPreVotes` needs it. */
  readonly preVote: {
    readonly candidate: NodeId;
    readonly part: "request" | "refusal" | "other";
  } | null;
  readonly scene: Scene;
}

/**
 * A point in a simulation: the first at which both the event count and the time have been reached.
 * Time alone cannot tell simultaneous events apart, and a count alone cannot name a point between
 * two events.
 */
export interface Moment {
  /** The number of recorded events. */
  readonly events: number;
  /** The simulated time, in whole milliseconds. */
  readonly timeMs: number;
}

/** The last entry in the log of a candidate or a voter. */
export interface ComparedEntry {
  readonly node: NodeId;
  readonly index: LogIndex;
}

/** A picture of the cluster. The live view and the replay both draw one. */
export interface Scene {
  /** The nodes, by ascending ID. Steps share the objects of the nodes that have not changed. */
  readonly nodes: readonly NodeView[];
  /** The messages that are sent, received or dropped in this step. */
  readonly arrows: readonly Arrow[];
  /** The pairs of nodes that are known to be unable to communicate. */
  readonly cuts: readonly (readonly [NodeId, NodeId])[];
  /** The request or response of a client in this step, if any. */
  readonly client?: ClientArrow | null;
}

/** A message between a client and the cluster. */
export interface ClientArrow {
  /** The node that the client talks to, or null if that is not known. */
  readonly node: NodeId | null;
  /** At most 12 characters, such as the text of the entry, "read?" or "committed". */
  readonly label: string;
  readonly phase: "request" | "response" | "failure";
}

/** One node as the page draws it, in the live view or at one step of a replay. */
export interface NodeView {
  /** True for a pre-candidate in a replay whose pre-votes are folded away. */
  readonly isPreVoteFolded?: true;
  readonly id: NodeId;
  /**
   * The latest known state, also if the node is down. A node that has crashed in a simulation has
   * only the entries that it had synced. Null if no state is known.
   */
  readonly state: NodeState | null;
  /** The reason why the node is not taking part, or null if it is running. */
  readonly down: DownCause | null;
  /**
   * True if `state` may be outdated, because `raft ui` could not fetch the node's last events, or
   * because the node was too busy to record its next ones.
   */
  readonly isLastKnown: boolean;
  /** True if the node still acts as leader, although another node leads a later term. */
  readonly isOldLeader: boolean;
  /**
   * The entries that the node has most recently deleted from its log (§5.3), so that the page can
   * strike them out. The runs cover `firstIndex` to `lastIndex`.
   */
  readonly overwritten: {
    readonly firstIndex: LogIndex;
    readonly lastIndex: LogIndex;
    readonly termRuns: readonly TermRun[];
  } | null;
}

/** A message between two nodes. */
export interface Arrow {
  readonly from: NodeId;
  readonly to: NodeId;
  /** At most 12 characters, such as "vote?", "yes" or "entry 3". */
  readonly label: string;
  readonly message: TracedMessage | ForeignMessage;
  /** Whether the message is in flight, has arrived, or was dropped by the network. */
  readonly phase: "sent" | "received" | "dropped";
  /** True for a pre-vote and its reply, which bind no node and must not look like a vote. */
  readonly isPreVote?: boolean;
}

/** A message of a program that `raft test` runs, with the names and values of its fields. */
export interface ForeignMessage {
  readonly type: "foreign";
  readonly name: string;
  readonly fields: readonly (readonly [name: string, value: string])[];
}

/** A part of the timeline in which the cluster has one leader, or none. */
export interface Period {
  /** The position of the period's first step in `Replay.steps`. */
  readonly firstStep: number;
  readonly stepCount: number;
  readonly term: Term;
  readonly leader: NodeId | null;
}
