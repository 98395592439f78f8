/**
 * Ranks and formats the problems of a cluster. `raft status`, failed commands and the errors of the
 * library all get their diagnoses here, so they name the same cause. Performs no I/O.
 */

import { DEFAULT_CLUSTER } from "../../base/access.ts";
import type { NodeId } from "../../base/types.ts";
import { type Diagnostic, formatDiagnostic } from "../../diagnostics/diagnostics.ts";
import { advice, lines } from "../../diagnostics/format.ts";
import type { MessageContext } from "../../diagnostics/message-context.ts";
import {
  type Diagnosis,
  isRankedType,
  mayFailRequests,
  rankDiagnostics,
} from "../../diagnostics/ranking.ts";
import { majorityOf } from "../../raft/membership.ts";
import { diagnoseCluster } from "./diagnostics.ts";
import { isDependable } from "./quorum.ts";
import { DEFAULT_CALL_TIMEOUT_MS, MIN_DISCOVERY_MS } from "../timeouts.ts";
import type { ClusterStatus, UnreachableDetails } from "../types.ts";

/** The maximum number of other clusters that a message names. A classroom can have dozens. */
const MAX_LISTED_CLUSTERS = 3;

/**
 * The outages that precede an unreachable member. A stopped store is not among them, because its
 * remedy can lose entries, and that member may still be able to serve it.
 */
const SERVICE_OUTAGES: ReadonlySet<Diagnosis["type"]> = new Set([
  "service down",
  "store unavailable",
  "store full",
]);

/** The facts that a command adds, because no node can report them. */
export interface LocalKnowledge {
  /** The problems that the command has found by itself. */
  readonly diagnoses: readonly Diagnosis[];
  /** The nodes that are suspended on this machine, each with the instruction that resumes it. */
  readonly suspended?: ReadonlyMap<NodeId, string>;
  /** The node that the command has just removed, if any. */
  readonly removed?: NodeId | null;
}

/** Returns every problem that a status shows, starting with the one to repair first. */
export function diagnoseStatus(
  status: ClusterStatus,
  context: MessageContext,
  { diagnoses, suspended, removed = null }: LocalKnowledge = { diagnoses: [] },
): readonly Diagnosis[] {
  const diagnostics = diagnoseCluster(status, suspended).flatMap((diagnostic) =>
    markRemoved(diagnostic, removed),
  );
  const describe = (each: Diagnostic): Diagnosis => toDiagnosis(each, context);
  // A diverged log comes first, because the remedy of another problem may be a restart.
  const ranked = [
    ...diagnostics.filter(isDivergedLog).map(describe),
    ...rankDiagnostics([
      ...diagnostics.filter((each) => !isDivergedLog(each)).map(describe),
      ...diagnoses,
    ]),
  ];
  // While the other voters commit entries, a missing member is only a risk, and it does not explain
  // why the store fails its clients.
  const next = ranked.find(({ type }) => type !== "unreachable");
  const canCommit =
    status.leader !== null &&
    status.nodes.filter((row) => row.member === "voter" && isDependable(row)).length >=
      majorityOf(status.voters);
  if (!canCommit || next === undefined || !SERVICE_OUTAGES.has(next.type)) return ranked;
  return [next, ...ranked.filter((other) => other !== next)];
}

function isDivergedLog(diagnostic: Diagnostic): boolean {
  return diagnostic.type === "voting disabled" && diagnostic.diverged === true;
}

/** Separates a node that may not know of its removal yet from the nodes that wait to be added. */
function markRemoved(diagnostic: Diagnostic, removed: NodeId | null): readonly Diagnostic[] {
  if (diagnostic.type !== "non-member" || removed === null || !diagnostic.ids.includes(removed))
    return [diagnostic];
  const ids = diagnostic.ids.filter((id) => id !== removed);
  const others = ids.length === 0 ? [] : [{ ...diagnostic, ids }];
  return [{ ...diagnostic, ids: [removed], wasRemoved: true }, ...others];
}

/** Returns the first of the ranked problems, or null if it cannot make a request fail. */
export function causeOfFailure([first]: readonly Diagnosis[]): Diagnosis | null {
  return first !== undefined && mayFailRequests(first.type) ? first : null;
}

/**
 * Returns the most likely reason why no node has responded.
 *
 * @param local - The problems that a command has found on this machine, or null for a program.
 */
export function diagnoseUnreachable(
  details: UnreachableDetails,
  context: MessageContext,
  local: readonly Diagnosis[] | null = null,
): Diagnosis {
  const { cluster, unrelatedClusterId, seconds, diagnostics } = details;
  const isProgram = local === null;
  const option = (flag: string, name: string): string =>
    isProgram ? `connect with the option ${name}` : `add ${flag}`;
  const diagnoses = [
    ...diagnostics.map((each) => toDiagnosis(each, { ...context, isProgram })),
    ...(local ?? []),
  ];
  // The nodes may well be running if the timeout was shorter than one round of discovery.
  if (seconds * 1_000 < MIN_DISCOVERY_MS) {
    const longer = option(
      `--timeout ${DEFAULT_CALL_TIMEOUT_MS / 1_000}s`,
      `timeoutMs: ${DEFAULT_CALL_TIMEOUT_MS}`,
    );
    const message = `the timeout may have been too short\nTo wait longer, ${longer}.`;
    diagnoses.push({ type: "timeout too short", message });
  }
  if (unrelatedClusterId !== undefined) {
    const message = lines(
      `another cluster named "${cluster}" is running, but it was ignored`,
      advice(
        "Your data on this machine belongs to a different cluster, whose nodes you can start again. If you mean the running cluster, set this environment variable:",
        `RAFT_CLUSTER_ID=${cluster}:${unrelatedClusterId}`,
      ),
    );
    diagnoses.push({ type: "unrelated cluster", message });
  }
  const { suggestions } = context;
  // A name or a key is chosen for a particular cluster, which may span several machines. `--local`
  // would take that name, and tie this machine's node to loopback.
  const mayMeanDemo =
    cluster === "local" ||
    (cluster === DEFAULT_CLUSTER && !suggestions.isClusterNamed && details.auth !== "key");
  // A command finds the user's own demo by itself, so this one probably belongs to another user.
  const isDemoNameTaken = details.discovered.some((each) => each.cluster === "local");
  const message = lines(
    "the cluster is not running, or this machine cannot discover it",
    // A program for the demo would write its sample data to a real cluster.
    !(isProgram && cluster === "local") &&
      formatOtherClusters(details, option("--cluster NAME", "cluster")),
    `If it runs on other machines, ${option("--peers HOST", "peers")} to name one of them.`,
    mayMeanDemo
      ? advice(
          isDemoNameTaken
            ? "If you have no cluster yet, choose a name for one, and start it in another terminal:"
            : "If you have no cluster yet, start one in another terminal:",
          `${suggestions.executable} up --local 3 --cluster ${isDemoNameTaken ? "NAME" : "local"}`,
        )
      : `If you have no cluster yet, see '${suggestions.executable} help getting-started'.`,
  );
  return rankDiagnostics<Diagnosis>([...diagnoses, { type: "cluster not found", message }])[0]!;
}

/**
 * Names the discovered clusters that the user may have meant. Returns false if there are none.
 *
 * @param selection - The clause that says how to select a cluster by its name.
 */
export function formatOtherClusters(
  { cluster, discovered }: UnreachableDetails,
  selection: string,
): string | false {
  const names = new Set(discovered.map((other) => other.cluster));
  names.delete(cluster);
  if (names.size === 0) return false;
  const listed = [...names].slice(0, MAX_LISTED_CLUSTERS).map((name) => `"${name}"`);
  if (names.size > listed.length) listed.push(`and ${names.size - listed.length} more`);
  return `Other clusters were found: ${listed.join(", ")}. To use one, ${selection}.`;
}

function toDiagnosis(diagnostic: Diagnostic, context: MessageContext): Diagnosis {
  const reported = diagnostic.type === "node warning" ? diagnostic.reportedType : undefined;
  // A node of a later release may report a type that this release cannot rank.
  const type = isRankedType(reported) ? reported : diagnostic.type;
  return { type, message: formatDiagnostic(diagnostic, context) };
}
