/**
 * Turns an error of the client library into the error that ends a command, and adds what is known
 * about the nodes on this machine.
 */

import type { NodeId } from "../../base/types.ts";
import { RaftError, isClusterReplaced } from "../../client/errors.ts";
import { failureJson } from "../../client/json.ts";
import { statusFacts } from "../../client/status.ts";
import type { Hints } from "../../diagnostics/command-suggestions.ts";
import type { Fact } from "../../diagnostics/diagnostics.ts";
import { asParagraph, dayAndTime, entriesText, shellQuote } from "../../diagnostics/format.ts";
import { DEFAULT_CLUSTER, LOCAL_CLUSTER } from "../args/options.ts";
import type { CommandContext } from "../command.ts";
import { CommandError, exitCodeOf } from "../exit-codes.ts";
import {
  tryInspect,
  readInitialVoters,
  type NodeHere,
  findLocalNodes,
  describeSuspendedNodes,
} from "../host/local-nodes.ts";
import { formatClientError, formatErrorSummary } from "../output/client-errors.ts";
import { factLines, togetherHints } from "../output/status-table.ts";
import { inheritedClusterId } from "./inherited-cluster.ts";
import type { ClusterTarget } from "./target.ts";
import { type LocalNode, nobodyAnswersText } from "./unreachable-message.ts";

/** What may be amiss besides is told by `raft status`. */
const WHY_LEADERLESS: ReadonlySet<Fact["type"]> = new Set([
  "not founded",
  "other founders",
  "silent",
  "successor missing",
]);

export function explained(
  error: unknown,
  context: CommandContext,
  { cluster, hints }: ClusterTarget,
  wanted: NodeId | null,
  isAdvised: boolean,
): unknown {
  if (!(error instanceof RaftError)) return error;
  const told = (text: string): CommandError =>
    new CommandError(text, exitCodeOf(error), failureJson(error));

  const near = findLocalNodes(context.machine);
  const text = isAdvised ? formatClientError(error, hints) : formatErrorSummary(error, hints);
  if (error.code === "UNREACHABLE") {
    const nobody = error.details;
    const here = localNodes(nodesMeant(near, nobody.cluster), hints);
    return told(`${text}\n${nobodyAnswersText(nobody, here, context.argv, hints)}`);
  }
  const lines = [text];
  if (isClusterReplaced(error) && inheritedClusterId(cluster, context.machine.environment))
    lines.push(
      "This command inherited the old cluster ID from an enclosing 'raft lock', 'raft once' or 'raft consume', through RAFT_CLUSTER_ID. Restart that outer command.",
    );
  if (error.isRetryable) {
    const isLeaderless = error.code === "NO_LEADER" || error.code === "NOT_BOOTSTRAPPED";
    const status = isLeaderless ? error.details.status : null;
    const suspended = describeSuspendedNodes(near, cluster);
    const own = wanted === null ? undefined : suspended.get(wanted);
    if (own !== undefined) lines.push(asParagraph(`node ${wanted} is ${own}`));
    else if (status !== null) {
      const facts = statusFacts(status, suspended);
      const reasons = facts.filter(({ type }) => WHY_LEADERLESS.has(type));
      lines.push(...factLines(reasons, status, hints));
    }
  }
  return told(lines.join("\n"));
}

/** Those of the cluster that was asked for. The nodes of `--local` are found without their name
 *  while they run, so whoever typed none may mean them. */
function nodesMeant(near: readonly NodeHere[], asked: string): readonly NodeHere[] {
  const nodes = near.filter(({ cluster }) => cluster === asked);
  if (nodes.length > 0 || asked !== DEFAULT_CLUSTER) return nodes;
  return near.filter(({ cluster }) => cluster === LOCAL_CLUSTER);
}

/** What they hold and how they are started; all are of one cluster. One that was never founded with
 *  others holds nothing, and nobody misses it. */
export function localNodes(nodes: readonly NodeHere[], hints: Hints): readonly LocalNode[] {
  const founders = nodes
    .map(({ directory }) => readInitialVoters(directory))
    .find((ids) => ids !== null);
  const [{ cluster } = { cluster: "" }] = nodes;
  const together = togetherHints(cluster, founders ?? [], nodes, hints);
  const suspended = describeSuspendedNodes(nodes, cluster);
  return nodes.flatMap((node): LocalNode | [] => {
    const { id, lock: held, directory, dataDir } = node;
    const name = `node ${id} of cluster "${cluster}" is`;
    if (held !== null) {
      const state = suspended.get(id) ?? "running on this machine, but does not respond";
      return { text: `${name} ${state}`, start: null, isSuspended: suspended.has(id) };
    }
    const data = tryInspect(directory);
    if (data === null || (data.identity?.foundedMs ?? null) === null) return [];
    const { entries, lastUsedMs } = data;
    const where = dataDir === null ? "" : ` ${shellQuote(dataDir)}`;
    const used = lastUsedMs === null ? "" : ` and was last used ${dayAndTime(lastUsedMs)}`;
    const holds =
      entries === null ? "" : `\nIts data directory${where} has ${entriesText(entries)}${used}.`;
    const start = (together ?? hints).up(node);
    return {
      text: `${name} on this machine, but is not running${holds}`,
      start,
      isSuspended: false,
    };
  });
}
