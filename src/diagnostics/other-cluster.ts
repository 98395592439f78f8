/** Formats the advice about an expected node that was discovered under another cluster name. */

import type { NodeId } from "../base/types.ts";
import { type CommandSuggestions, formatKeyLocation } from "./command-suggestions.ts";
import { advice, formatRemoteName } from "./format.ts";

/** A node that was discovered under another cluster name. */
export interface OtherCluster {
  /** The ID of the discovered node. */
  readonly id: NodeId;
  /**
   * The node that runs without a cluster key although the other node has one. Null if both nodes or
   * neither have a key.
   */
  readonly missingKey: "local" | "remote" | null;
  /** The IP address of the discovered node. */
  readonly host: string;
  /** The cluster name that the discovered node uses. */
  readonly cluster: string;
  /** The user and machine that run the discovered node, such as "ana@lab-08". */
  readonly userHost: string;
}

/** The node that prints the advice. The fields have the same meaning as in `MessageContext`. */
interface Reporter {
  readonly self: NodeId;
  readonly suggestions: CommandSuggestions;
  readonly machine: string;
}

/** Explains how to connect to the discovered node. The key file also sets the cluster name, so a
 *  node that lacks the file usually has the wrong name as well. */
export function formatOtherCluster(
  other: OtherCluster,
  { self, suggestions, machine }: Reporter,
): string {
  const { id, cluster, host, userHost, missingKey } = other;
  const description = `at ${host} (${formatRemoteName(userHost)}) uses "${cluster}"`;
  switch (missingKey) {
    case "local":
      return `The node ${description} and requires a cluster key. If "${cluster}" is your cluster, the likely cause is that node ${self} was started without the key file, which also sets the cluster name. Copy raft.key from ${host} to ${machine}, then restart node ${self}. ${formatKeyLocation(cluster)}`;
    case "remote":
      return `Node ${id} ${description} and has no cluster key. If that is your node ${id}, the likely cause is that it was started without the key file, which also sets the cluster name. Copy ${suggestions.keyFile} from ${machine} to ${host}, then restart node ${id}. ${formatKeyLocation(cluster)}`;
    case null:
      return advice(
        `The node ${description}. If "${cluster}" is the correct name, restart node ${self} with:`,
        suggestions.upInCluster(self, cluster),
      );
  }
}
