/** Diagnostics for the services of a node, and for the size of the key-value store. */

import type { ServiceReport, StoreUsage } from "../../protocol/status-report.ts";
import type { CommandSuggestions } from "../command-suggestions.ts";
import { advice, asParagraph, formatSize, lines, onHost, type PeerName } from "../format.ts";
import type { MessageTable } from "../message-context.ts";

/** Any of the service diagnostics that this file describes. */
export type ServiceDiagnostic =
  | ServiceDownDiagnostic
  | StoreLoadingDiagnostic
  | StoreUnavailableDiagnostic
  | StoreSizeDiagnostic<"store filling">
  | StoreSizeDiagnostic<"store full">;

/** Reports a service that fails its clients' requests. */
export interface ServiceDownDiagnostic extends Pick<ServiceReport, "kind" | "problem"> {
  readonly type: "service down";
  readonly peer: PeerName;
}

/** Reports a store service that does not serve requests yet. */
export interface StoreLoadingDiagnostic {
  readonly type: "store loading";
  readonly peer: PeerName;
}

/** Reports that the key-value store exists, but that no reachable member has loaded it. */
export interface StoreUnavailableDiagnostic {
  readonly type: "store unavailable";
  /** "embedded" means that all reachable members run inside programs, and so have no services. */
  readonly cause: "loading" | "down" | "embedded";
}

/** Reports a key-value store that is close to its quota, or so close that it refuses writes. */
export interface StoreSizeDiagnostic<Type> extends Pick<StoreUsage, "dataBytes" | "quotaBytes"> {
  readonly type: Type;
}

const UNAVAILABLE_CAUSES = {
  loading: "The store services are still loading it. If they keep restarting, see the nodes' logs.",
  down: "The store service of every reachable node is down. The data remains in the log.",
  embedded:
    "Nodes that a program has started with startNode() run no store service. Start at least one member with 'raft up'.",
};

/** The function that formats the message of each service diagnostic. */
export const SERVICE_MESSAGES: MessageTable<ServiceDiagnostic> = {
  "service down": ({ peer, kind, problem }, { self }) =>
    lines(
      `the ${kind} service of node ${peer.id} is down`,
      problem !== null && problem.replace(/^.*/, asParagraph),
      self !== peer.id && `For details, see the node's log ${onHost(peer, false)}.`,
    ),

  "store loading": ({ peer }) =>
    lines(
      `node ${peer.id} is still loading the key-value store`,
      "Its store service serves no requests until it has finished.",
    ),

  "store unavailable": ({ cause }) =>
    lines("no node can serve the key-value store", UNAVAILABLE_CAUSES[cause]),

  "store filling": (usage, { suggestions }) =>
    lines(
      `the key-value store is nearly full: it holds ${formatStoreSize(usage)}`,
      "Once it is full, it refuses writes that add data.",
      deleteKeysAdvice(suggestions),
    ),

  "store full": (usage, { suggestions }) =>
    lines(
      `the key-value store is full: it holds ${formatStoreSize(usage)}`,
      `It refuses writes that add more than ${formatSize(Math.max(0, usage.quotaBytes - usage.dataBytes))}. Reads, deletions and lease renewals still work.`,
      deleteKeysAdvice(suggestions),
    ),
};

/** Formats the size of the store, such as "39 MB of 48 MB (81%)". */
export function formatStoreSize(usage: Pick<StoreUsage, "dataBytes" | "quotaBytes">): string {
  const percent = Math.floor((100 * usage.dataBytes) / usage.quotaBytes);
  return `${formatSize(usage.dataBytes)} of ${formatSize(usage.quotaBytes)} (${percent}%)`;
}

function deleteKeysAdvice(suggestions: CommandSuggestions): string {
  return advice(
    "To make room, permanently delete the keys that you no longer need, such as all that start with PREFIX:",
    suggestions.command("kv delete --prefix PREFIX"),
  );
}
