/**
 * Defines the JSON that the server of `raft ui` and its page exchange. The page and the server are
 * always from the same executable, so this is not a public API.
 *
 * The printed address ends in `#token=TOKEN`. The page sends that token with every request under
 * `/api`, as `Authorization: Bearer TOKEN`, and the server responds with status 401 without it.
 */

import type { LogIndex, NodeId, Term } from "../../base/types.ts";
import type { ScenarioName } from "../../teaching/playground/lessons.ts";
import type { Destination } from "../../teaching/playground/link.ts";
import type { Flip, FlippedRun, Outcome, Run } from "../../teaching/playground/run.ts";
import type { DownCause, EntryLabel, NodeState, TraceEvent } from "../../formats/trace/events.ts";
import type { FinishedReplay } from "../../teaching/trace/steps.ts";

/**
 * The ID of the `<script type="application/json">` element in which the playground has its
 * `PlaygroundContent`. The page of a running cluster has no such element, and polls the server.
 */
export const RUN_ELEMENT_ID = "first-run";

/** The ID of the element in which the page of `raft test` has its `FinishedReplay`. */
export const STORY_ELEMENT_ID = "story";

/** The first run of the playground, and what its server remembers. */
export interface PlaygroundContent extends Destination {
  /**
   * The scenarios that the user has finished. Present only if the page's server stores them, in
   * which case the page reports another one with `PUT api/lessons/NAME`.
   */
  readonly finishedLessons?: readonly ScenarioName[];
}

/** The content of a page that needs no server: the playground, or a story of `raft test`. */
export type StaticContent = PlaygroundContent | { readonly story: FinishedReplay };

/** The ID of the element in which the playground has the code of its worker, as a JSON string. */
export const WORKER_ELEMENT_ID = "worker-code";

/** A request to the playground's worker. */
export type WorkerRequest = Run | Flip;

/** The response of the playground's worker: "done" for a `Run`, and "flipped" for a `Flip`. */
export type WorkerReply =
  | { readonly type: "done"; readonly outcome: Outcome }
  | ({ readonly type: "flipped" } & FlippedRun)
  /** The run is impossible. The reason is a message for the user. */
  | { readonly type: "invalid"; readonly reason: string }
  /** The simulator has thrown an unexpected error. */
  | { readonly type: "failed"; readonly reason: string };

/** The last line of every page, by which `raft simulate --html` recognizes its own files. */
export const PAGE_SIGNATURE = "<!-- Written by raft. -->";

/**
 * The header in which the page names its origin. A browser sends `Origin` only with a POST, so a
 * page behind an unnamed proxy would otherwise show the cluster, and then fail at every action.
 */
export const PAGE_ORIGIN_HEADER = "raft-page-origin";

/** The kind of the label of an index that a restore, a recovery or a cleaning has left empty. */
export const NO_ENTRY_KIND = "no entry";

/** The response to `GET /api/live?cursor=N`. The first request of a page has the cursor 0. */
export interface LiveUpdate extends ClusterUpdate {
  /**
   * The number of clusters that the server has watched before this one. If it changes, the page
   * must discard its events and start again with the cursor 0.
   */
  readonly generation: number;
  /** The node whose process serves this web UI, or null. Stopping that node also stops the UI. */
  readonly servingNode: NodeId | null;
  /** The nodes that the page can restart. Empty unless `raft up --local` serves the page. */
  readonly localNodes: readonly { readonly id: NodeId; readonly isRunning: boolean }[];
  /**
   * The command that starts `raft ui`, with the user's program name and cluster options. Null if
   * `raft up --local` serves the page, because its nodes end together with the server.
   */
  readonly uiCommand: string | null;
}

/** The state of one cluster, and its events since a cursor. */
export interface ClusterUpdate {
  readonly cluster: string;
  /** The time on the clock of `events` and `samples`, in milliseconds. */
  readonly nowMs: number;
  /** The members and any other running nodes, by ascending ID. */
  readonly nodes: readonly LiveNode[];
  readonly health: Health;
  /** One sample per second for the last minute, oldest first. */
  readonly samples: readonly ChartSample[];
  /** The locks. Null if the store cannot be read. */
  readonly locks: readonly LockRow[] | null;
  /** The services of the nodes that respond. */
  readonly services: readonly ServiceSummary[];
  /** The size of the key-value store. Null unless a node has loaded it. */
  readonly store: Readonly<Record<"dataBytes" | "quotaBytes" | "keys" | "leases", number>> | null;
  /** The labels of the newest committed entries, and of the newest entries in every node's log. */
  readonly labels: readonly EntryLabel[];
  /** The first index that is not known to be trimmed. */
  readonly firstIndex: LogIndex;
  /** True if a node is currently too busy to record every replication event. */
  readonly isSampling: boolean;
  /** The events that the server has collected since `cursor`. */
  readonly events: readonly TraceEvent[];
  /** The cursor for the next request. */
  readonly cursor: number;
  /** The number of events after the requested cursor that the server no longer has. */
  readonly droppedEvents: number;
  /** True if the server has further events that did not fit in this response. */
  readonly hasMore: boolean;
}

/** The most indexes that one request for entries may name. */
export const MAX_REQUESTED_ENTRIES = 256;

/** The body of `POST /api/entries?generation=N`: a range of committed indexes, inclusive. */
export interface EntriesRequest {
  readonly from: LogIndex;
  readonly to: LogIndex;
}

/**
 * The length limit of an entry that the page appends, in characters. The server accepts any such
 * text.
 */
export const MAX_ENTRY_LENGTH = 10_000;

/** The label of an entry that the server has read from the log. */
export interface ReadLabel extends EntryLabel {
  /**
   * The whole text of a client's entry, if the request names only that entry and `text` may be cut.
   * Null if the entry is larger than any that the page can append.
   */
  readonly fullText?: string | null;
}

/**
 * The labels of the requested range, without any trimmed ones. They end early if the entries are
 * large. An `ActionResult` says why the log could not be read.
 */
export type EntriesResponse = { readonly labels: readonly ReadLabel[] } | ActionResult;

/** One node in the live view. */
export interface LiveNode {
  readonly id: NodeId;
  /** The host name that the node reports, or null if unknown. It may contain any character. */
  readonly host: string | null;
  /** The latest known state. Null if the node has never reported one. */
  readonly state: NodeState | null;
  /** The reason why the node is not taking part, or null if it is running. */
  readonly down: DownCause | null;
  /**
   * Sentences that explain why a running node contributes no events, such as a firewall. Its
   * `state` then has no timer, and only the term of the last entry. Null for all other nodes.
   */
  readonly noEventsReason: string | null;
  /** Why the node would refuse to stop or transfer leadership. Null unless it has said so. */
  readonly noAdminReason: string | null;
}

/** The verdict of `raft status`. */
export interface Health {
  /** "unavailable" means that nodes respond but have no leader, and "unreachable" that none do. */
  readonly level: "healthy" | "degraded" | "unavailable" | "unreachable";
  /** The verdict as one line of text. */
  readonly summary: string;
  /** The lines that follow the verdict, such as the time since the leader was elected. */
  readonly details: readonly string[];
  /** The problems with their remedies. */
  readonly problems: readonly MessageLines[];
}

/** The lines of one message. A line that is a command to paste has `isCommand` set. */
export type MessageLines = readonly { readonly text: string; readonly isCommand: boolean }[];

/** The activity of the cluster in one second. A null value was not measured. */
export interface ChartSample {
  readonly timeMs: number;
  /** The number of entries that were committed, per second. */
  readonly commitRate: number | null;
  /** The leader's mean time from receiving an append to committing it, in milliseconds. */
  readonly latencyMs: number | null;
}

/** A lock that is held. */
export interface LockRow {
  readonly name: string;
  /** The user and host name of the holder. */
  readonly holder: string;
  /** The fencing token of the holder. */
  readonly token: number;
  /** The number of clients that wait for the lock. */
  readonly waiting: number;
}

/** One service of one node, as in the second table of `raft status`. */
export interface ServiceSummary {
  readonly node: NodeId;
  readonly kind: string;
  readonly state: string;
}

/**
 * The body of `POST /api/action?generation=N`. The server refuses the action if it is no longer at
 * that {@link LiveUpdate.generation}. Without the parameter, it uses the current cluster.
 */
export type Action =
  /** Appends an entry, unless an earlier action with the same `requestId` has done so. */
  | { readonly type: "append"; readonly text: string; readonly requestId?: string | undefined }
  /** Starts one of {@link LiveUpdate.localNodes} again. */
  | { readonly type: "restart"; readonly id: NodeId }
  /** Transfers leadership to node `to`. */
  | { readonly type: "transfer"; readonly to: NodeId }
  /**
   * Stops node `id`, provided that it is still what the user has confirmed: the leader of `term`,
   * or not the leader if `term` is null. With `kill`, the node exits without a graceful shutdown.
   */
  | {
      readonly type: "stop";
      readonly id: NodeId;
      readonly term: Term | null;
      readonly kill: boolean;
    };

/** The response to `POST /api/action`. */
export interface ActionResult {
  /** "unknown" means that the action may or may not have taken effect. */
  readonly outcome: "done" | "failed" | "unknown";
  /** The result or the error, for the user. It may have several lines. */
  readonly message: string;
}
