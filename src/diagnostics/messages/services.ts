/** Diagnostics for the services of a node, and for the size of the key-value store. */

import { formatNodes } from "../../base/lists.ts";
import type { LogIndex, NodeId } from "../../base/types.ts";
import type { ServiceReport } from "../../formats/status-report.ts";
import { asParagraph, formatSize, lines, type PeerName } from "../format.ts";
import type { MessageTable } from "../message-context.ts";
import { guide, onHosts, wordsFor } from "../remedies.ts";
import { formatRoomAdvice, formatStoreSize, type StoreSize } from "../store-size.ts";

/** Any of the service diagnostics that this file describes. */
export type ServiceDiagnostic =
  | ServiceDownDiagnostic
  | ServiceWarningDiagnostic
  | StoreLoadingDiagnostic
  | StoreUnavailableDiagnostic
  | StoreStoppedDiagnostic
  | StoreMemoryDiagnostic
  | StoreSizeDiagnostic<"store filling">
  | StoreSizeDiagnostic<"store full">;

/** Reports a service that fails its clients' requests. */
export interface ServiceDownDiagnostic extends Pick<ServiceReport, "kind" | "problem"> {
  readonly type: "service down";
  readonly peers: readonly PeerName[];
}

/** Reports a problem that a service has found, and in spite of which it serves its clients. */
export interface ServiceWarningDiagnostic extends Pick<ServiceReport, "kind"> {
  readonly type: "service warning";
  readonly peers: readonly PeerName[];
  /** One line that says what is wrong, and further lines with the remedy. */
  readonly text: string;
}

/** Reports a store service that does not serve requests yet. */
export interface StoreLoadingDiagnostic {
  readonly type: "store loading";
  readonly peers: readonly PeerName[];
}

/** Reports that the key-value store is in use, but that no reachable member has loaded it. */
export interface StoreUnavailableDiagnostic {
  readonly type: "store unavailable";
  readonly cause: "loading" | "down";
}

/** Reports store services that cannot get past a command or a snapshot in the log. */
export interface StoreStoppedDiagnostic {
  readonly type: "store stopped";
  /** The nodes whose services have stopped, in ascending order. */
  readonly ids: readonly NodeId[];
  /** One line that names the entry, its index and the defect. */
  readonly problem: string;
  /** The highest value of `raft restore --to` that leaves the entry out. */
  readonly restoreIndex: LogIndex;
  /** True if another service still serves the store. Its next snapshot lets the others start. */
  readonly isStillServed: boolean;
}

/** Reports a key-value store that is close to its quota, or so close that it refuses writes. */
export interface StoreSizeDiagnostic<Type> extends StoreSize {
  readonly type: Type;
  /** The size of the largest store that the smallest disk can hold, if that is below the quota. */
  readonly diskLimitBytes?: number;
}

/** Reports nodes that may run out of memory before the key-value store reaches its quota. */
export interface StoreMemoryDiagnostic {
  readonly type: "store memory low";
  readonly ids: readonly NodeId[];
  /** The lowest memory limit among the nodes in `ids`, in bytes. */
  readonly memoryBytes: number;
  readonly neededBytes: number;
  readonly quotaBytes: number;
  /** A quota of whole megabytes that suits both the memory and the data, or null if none does. */
  readonly suggestedQuotaBytes: number | null;
}

const UNAVAILABLE_CAUSES = {
  loading: "The store services are still loading it. If they keep restarting, see the nodes' logs.",
  down: "The store service of every reachable node is down. The data remains in the log.",
};

/** The function that formats the message of each service diagnostic. */
export const SERVICE_MESSAGES: MessageTable<ServiceDiagnostic> = {
  "service down": ({ peers, kind, problem }, { self }) =>
    lines(
      `the ${kind} service of ${wordsFor(peers).nodes} is down`,
      problem !== null && problem.replace(/^.*/, asParagraph),
      self === 0 && `For details, see the node's log${onHosts(peers)}.`,
    ),

  "service warning": ({ peers, kind, text }) =>
    lines(
      `the ${kind} service of ${wordsFor(peers).nodes} needs attention`,
      text.replace(/^.*/, asParagraph),
    ),

  "store loading": ({ peers }) => {
    const { nodes, is } = wordsFor(peers);
    return lines(
      `${nodes} ${is} still loading the key-value store`,
      "A store service serves no requests until it has finished.",
    );
  },

  "store unavailable": ({ cause }) =>
    lines("no node can serve the key-value store", UNAVAILABLE_CAUSES[cause]),

  "store stopped": ({ ids, problem, restoreIndex, isStillServed }, { suggestions }) =>
    lines(
      `the store service has stopped on ${formatNodes(ids)}`,
      asParagraph(problem),
      isStillServed
        ? suggestions.adminAdvice(
            "Another node still serves the store. Do not restart it. Let it write a new snapshot, from which the stopped services then start:",
            "kv defrag",
          )
        : `Restore the cluster with --to ${restoreIndex}, which loses all later entries. Follow ${guide(suggestions, "undo-a-bad-write", "operations")}.`,
    ),

  "store memory low": (
    { ids, memoryBytes, neededBytes, quotaBytes, suggestedQuotaBytes },
    { suggestions },
  ) =>
    lines(
      `${formatNodes(ids)} may run out of memory before the key-value store is full`,
      `The quota of ${formatSize(quotaBytes)} needs about ${formatSize(neededBytes)} on each machine, but the machine or container has only ${formatSize(memoryBytes)}.`,
      suggestedQuotaBytes === null
        ? "Add memory, or raise the container's limit."
        : suggestions.adminAdvice(
            "Add memory, or lower the quota:",
            `kv quota ${suggestedQuotaBytes / 1e6}MB`,
          ),
    ),

  "store filling": (usage, { suggestions }) =>
    usage.diskLimitBytes !== undefined
      ? lines(
          `the key-value store is outgrowing a disk: it holds ${formatSize(usage.dataBytes)}, and the disk has room for a store of about ${formatSize(usage.diskLimitBytes)}`,
          `The log needs at least three times the size of the store, so the disk will be full before the store reaches its quota of ${formatSize(usage.quotaBytes)}.`,
          "Free some disk space, or use larger disks.",
        )
      : lines(
          `the key-value store is nearly full: it holds ${formatStoreSize(usage)}`,
          "Once it is full, it refuses writes that add data.",
          formatRoomAdvice(usage, suggestions),
        ),

  "store full": (usage, { suggestions }) =>
    lines(
      `the key-value store is full: it holds ${formatStoreSize(usage)}`,
      `It refuses writes that add more than ${formatSize(Math.max(0, usage.quotaBytes - usage.dataBytes))}. Reads, deletions and lease renewals still work.`,
      formatRoomAdvice(usage, suggestions),
    ),
};
