/** `raft status`: one row per configured member, always; then strangers; then the verdict; then
 *  what is amiss, and what to do. At most 100 columns. Pure. */

import { addressText, isLoopback } from "../base/hosts.ts";
import { nodesText } from "../base/lists.ts";
import type { NodeId } from "../base/types.ts";
import { awaitedSuccessor, canStore, statusFacts } from "../client/status.ts";
import type { ClusterStatus, StatusRow } from "../client/types.ts";
import { commandVoice, type Fact, sentenceOf } from "../explain/facts.ts";
import type { Hints } from "../explain/hints.ts";
import { roughSpanText, spanText, tookText } from "../explain/wording.ts";
import { majorityOf } from "../raft/membership.ts";
import { LOCAL_CLUSTER } from "./target.ts";
import type { ExitCode } from "./exit-codes.ts";
import { type Column, left, renderTable, right } from "./table.ts";
import { styleText } from "node:util";

/** Of a cluster without a majority. */
export const NOTHING_LOST = "nothing acknowledged is lost, nothing can be added";

/** The five things that can be said of a cluster; the fifth is that nobody answers
 *  (with-client.ts). */
export type Verdict = "healthy" | "degraded" | "no leader" | "not founded";

/** What to say of a cluster in one word. */
export function verdictOf(status: ClusterStatus): Verdict {
  if (!status.founded) return "not founded";
  if (status.leader === null || !hasQuorum(status)) return "no leader";
  return status.healthy ? "healthy" : "degraded";
}

/** A leader that is left alone needs a moment to find out; whoever asks can tell at once. */
function hasQuorum(status: ClusterStatus): boolean {
  return votersThere(status).length >= majorityOf(status.voters);
}

/** The voters that answer, or that another node heard just now. */
export function votersThere({ rows }: ClusterStatus): readonly StatusRow[] {
  return rows.filter(({ member, there }) => member === "voter" && there);
}

/** What `status --check` exits with. */
export function checkExitCode(status: ClusterStatus): ExitCode {
  const codes = { healthy: 0, degraded: 6, "no leader": 4, "not founded": 4 } as const;
  return codes[verdictOf(status)];
}

/** The whole screen, without a final newline. `suspended`: nodes that are suspended on this
 *  machine, each with how it is woken. */
export function renderStatus(
  status: ClusterStatus,
  hints: Hints,
  terminalColumns?: number,
  suspended: ReadonlyMap<NodeId, string> = new Map(),
): string {
  return [
    renderTable(COLUMNS, status.rows, terminalColumns),
    "",
    verdictLine(status),
    ...factLines(statusFacts(status, suspended), status, hints),
  ].join("\n");
}

/** Each of these facts of the cluster, and what to do, below a heading. */
export function factLines(
  facts: readonly Fact[],
  status: ClusterStatus,
  hints: Hints,
): readonly string[] {
  const voice = commandVoice(status.cluster, localHints(status, hints));
  return facts.map((fact) => `  ${sentenceOf(fact, voice).replaceAll("\n", "\n    ")}`);
}

const COLUMNS: readonly Column<StatusRow>[] = [
  right("ID", (row) => String(row.id)),
  left("ROLE", roleText, { colour: roleColour }),
  right("TERM", (row) => dash(row.term), { givesWay: 3 }),
  right("LAST", (row) => dash(row.lastIndex)),
  right("COMMIT", (row) => dash(row.commitIndex), { givesWay: 4 }),
  right("LAG", (row) => dash(row.lag)),
  right("CONTACT", (row) => dash(row.lastContactMs, spanText), { givesWay: 5 }),
  right("RTT", (row) => dash(row.rttMs, tookText), { givesWay: 2 }),
  right("FSYNC", (row) => dash(row.fsyncMs, tookText), { givesWay: 1 }),
  left("ADDRESS", ({ address }) => (address ? addressText(address) : "-"), { givesWay: 6 }),
  left("HOST", (row) => row.host ?? "-"),
];

function roleText(row: StatusRow): string {
  if (row.stopped) return "stopped";
  const isLearning = row.member === "learner" || row.member === "joining";
  const isQuiet = row.role === "follower" || row.role === "outside";
  return isLearning && isQuiet ? row.member : row.role;
}

function roleColour(row: StatusRow): "green" | "red" | "yellow" | null {
  if (row.role === "leader") return "green";
  if (row.role === "unreachable") return "red";
  return row.role === "follower" ? null : "yellow";
}

function dash(value: number | null, text: (value: number) => string = String): string {
  return value === null ? "-" : text(value);
}

/** For a cluster whose nodes may be those of one `up --local`. */
function localHints({ cluster, rows, reports }: ClusterStatus, hints: Hints): Hints {
  const addresses = rows.flatMap(({ address }) => address?.host ?? []);
  if (addresses.length > 0 && addresses.every(isLoopback)) {
    const together = togetherHints(cluster, reports[0]?.founders ?? [], rows, hints);
    if (together !== null) return together;
  }
  return hints.with({
    areElsewhere: rows.some(({ dataDir }) => dataDir !== null),
    // Where a copy answers beside the original, the id alone does not say whose data is meant.
    directoryOf: (id) => {
      const [one, another] = reports.filter((report) => report.id === id);
      return another === undefined ? (one?.dataDir ?? null) : null;
    },
  });
}

/** The nodes of `up --local` were started together and are started together again. They are known
 *  by the name that such a cluster has unless another was typed; then each is started by itself,
 *  which works too. Null for all others. */
export function togetherHints(
  cluster: string,
  founders: readonly NodeId[],
  nodes: readonly Pick<StatusRow, "dataDir">[],
  hints: Hints,
): Hints | null {
  const together = founders.length > 0 && founders.every((id, at) => id === at + 1);
  if (cluster !== LOCAL_CLUSTER || !together) return null;
  // Their directories lie side by side.
  const [known = null] = nodes.flatMap(({ dataDir }) => dataDir ?? []);
  const directoryOf = (id: NodeId): string | null => known?.replace(/\d+$/, String(id)) ?? null;
  return hints.forLocal(founders.length).with({ directoryOf });
}

function verdictLine(status: ClusterStatus): string {
  const verdict = verdictOf(status);
  const cluster = `cluster ${status.cluster} (${status.auth})`;
  if (verdict === "not founded") return `${styleText("yellow", "not founded:")} ${cluster}`;
  const joining = status.rows.filter(({ member }) => member === "joining").length;
  const wanted = status.voters + (verdict === "degraded" ? joining : 0);
  const voters = `${status.reachableVoters} of ${wanted} voters`;
  if (verdict === "no leader") {
    const majority = majorityOf(status.voters);
    const election =
      awaitedSuccessor(status) === null
        ? "an election is under way"
        : "replaced by another cluster";
    const why = status.reachableVoters < majority ? `${majority} are needed` : election;
    const rest =
      status.lost.length > 0
        ? `the old data of ${nodesText(status.lost)} is missing`
        : status.rows.some(({ corrupt }) => corrupt)
          ? "nothing can be added"
          : NOTHING_LOST;
    const head = status.leader === null ? "no leader:" : "no quorum:";
    return `${styleText("red", head)} ${cluster}, ${voters}, ${why}; ${rest}`;
  }
  const colour = verdict === "healthy" ? "green" : "yellow";
  const since = status.leaderSinceMs === null ? "" : ` for ${roughSpanText(status.leaderSinceMs)}`;
  const isWritable = votersThere(status).filter(canStore).length >= majorityOf(status.voters);
  const lose = isWritable ? `can lose ${status.canLose || "none"}` : "takes no entries";
  return `${styleText(colour, `${verdict}:`)} ${cluster}, ${voters}, leader ${status.leader}${since}, ${lose}`;
}
