/** `raft status`: the cluster in a table, with a verdict and what to do. */

import { isLoopback } from "../../base/hosts.ts";
import type { NodeId } from "../../base/types.ts";
import { statusJson } from "../../client/json.ts";
import { type ClusterStatus, RaftError, type StatusRow } from "../../client/types.ts";
import { brokenAtWords, labeled } from "../../diagnostics/format.ts";
import { connectedInterfaces, userAtHost } from "../../os/host.ts";
import { clusterIdOf } from "../../storage/directory/identity.ts";
import { flagFor, FLAGS } from "../args/options.ts";
import type { CommandContext, RaftCommand } from "../command.ts";
import { CommandError, type ExitCode } from "../exit-codes.ts";
import { identityOf, type NodeHere, nodesNear, suspendedHere } from "../local-nodes.ts";
import { formatNameConflict, summarizeClusters } from "../output/name-conflict.ts";
import { checkExitCode, renderStatus } from "../output/status-table.ts";
import { pause, terminalColumns } from "../output/terminal.ts";
import { CLIENT_FLAGS, withClient, type ClientSession } from "../with-client.ts";

const WATCH_EVERY_MS = 1_000;
/** Cursor home, and erase what is below: the old picture goes without a flicker. */
const HOME = "\u001b[H";
const ERASE_BELOW = "\u001b[J";
const ERASE_LINE_END = "\u001b[K";

export const statusCommand: RaftCommand = {
  name: "status",
  summary: "Show the state of each node and the health of the cluster",
  notes: [
    `The summary below the table starts with "healthy", "degraded", "no leader", "no quorum" or "not bootstrapped". Each problem is then explained, with the commands that fix it. With --check, the exit code is 0 if the cluster is healthy, 6 if it is degraded, and 4 in the other three states.`,
    "The cluster is degraded if it has a leader but a voter is unreachable, is cut off from another voter, is not allowed to vote, or has a full disk or a corrupt log. A voter that lags behind makes the cluster degraded only if it has stored no new entry for 3 seconds.",
    "The cluster is also degraded while a new member is still copying the log. After `raft restore` or `raft recover`, it is degraded until you have added enough voters to tolerate a failure.",
    "In the table, LAST is the node's last log index, COMMIT is its commit index, and LAG is the number of committed entries by which it trails the leader. CONTACT is the time since the last message from the node, RTT is the network round-trip time, and FSYNC is the time that its recent disk syncs took. VERSION is the version of its raft executable. A dash means that the value is unknown or does not apply.",
    "If the terminal is too narrow, columns are omitted in this order: FSYNC, RTT, CONTACT, VERSION, TERM, COMMIT, ADDRESS.",
  ],
  words: { hint: "", min: 0, max: 0 },
  args: {
    watch: FLAGS.watch,
    check: FLAGS.check,
    json: flagFor(
      "json",
      "Print the status, or the error, as one JSON object; with --watch, one object per refresh",
    ),
    ...CLIENT_FLAGS,
  },
  json: {
    shape:
      "{cluster, auth, leader, term, healthy, voters, reachableVoters, failureTolerance, bootstrapped, nodes: [{id, member, role, stopped, term, lastIndex, commitIndex, lag, lastContactMs, rttMs, fsyncMs, longestPauseMs, address, host, uptimeS, version, firstIndex, diskFull, stalledMs, corrupt, scrubbedMs}]}",
    fields: [
      ["failureTolerance", "Number of voters that can fail without loss of quorum"],
      ["stopped", "True if the node is unreachable because it was shut down gracefully"],
      ["longestPauseMs", "Longest stall of the node's process since it started"],
      [
        "stalledMs",
        "Time for which the node has had entries to store but has stored none; null if it is making progress",
      ],
      ["corrupt", "True while the node's log has corruption that is not yet repaired"],
      [
        "scrubbedMs",
        "Time at which the node last finished checking its log for corruption, as Unix time in milliseconds",
      ],
      ["any field", "Null if its value is unknown"],
    ],
  },
  examples: [
    ["status", "Show the nodes and the health of the cluster"],
    ["status -w", "Refresh the status every second"],
    ["status --check", "Report the health in the exit code, for monitoring"],
  ],
  exits: [3, 4, 6, 8, 130],
  async run(args, context) {
    const showJson = args.on("json");
    const isWatch = args.on("watch");
    const show = async (session: ClientSession): Promise<ExitCode> => {
      if (isWatch) return watch(session, context, showJson);
      const status = await fetchStatus(session);
      await context.terminal.out(`${statusText(status, session, context, showJson)}\n`);
      return args.on("check") ? checkExitCode(status) : 0;
    };
    return withClient(args, context, show, { saysWait: !isWatch });
  },
};

/** Fetches the status. If two clusters have the name, throws a CommandError that compares them. */
async function fetchStatus({ client, cluster, hints }: ClientSession): Promise<ClusterStatus> {
  try {
    return await client.status();
  } catch (error) {
    if (!(error instanceof RaftError) || error.fact?.type !== "two clusters") throw error;
    const clusters = summarizeClusters(await client.survey((survey) => survey.nodes()));
    if (clusters.length < 2) throw error;
    throw new CommandError(formatNameConflict(cluster, clusters, hints), 8);
  }
}

/** The table, the verdict, and what to do. */
export function statusText(
  status: ClusterStatus,
  { hints }: ClientSession,
  { machine }: CommandContext,
  asJson = false,
  removed: NodeId | null = null,
): string {
  if (asJson) return JSON.stringify(statusJson(status));
  const near = status.healthy ? [] : nodesNear(machine);
  const suspended = suspendedHere(near, status.cluster);
  const columns = terminalColumns();
  const shown = withLocalSuccessors(status, near);
  const lines = [renderStatus(shown, hints, columns, suspended, removed)];
  const isRemote = ({ role, address }: StatusRow): boolean =>
    role === "unreachable" && address !== null && !isLoopback(address.host);
  if (status.rows.some(isRemote) && connectedInterfaces().length === 0) lines.push(NO_NETWORK);
  return brokenAtWords(lines.join("\n\n"), columns);
}

const NO_NETWORK = labeled(
  "warning",
  "this machine has no network connection\nThe nodes on other machines may be running normally. Check this machine's cable or Wi-Fi first.",
);

/** Marks the members whose data on this machine was recovered into another cluster. The other
 *  members know that only if they have seen the recovered node running. */
function withLocalSuccessors(status: ClusterStatus, near: readonly NodeHere[]): ClusterStatus {
  const leader = status.reports.find(({ id }) => id === status.leader);
  const logId = leader?.parent?.clusterId ?? leader?.clusterId;
  const rows = status.rows.map((row) => {
    const node = near.find(({ cluster, id }) => cluster === status.cluster && id === row.id);
    const founding = node === undefined ? null : (identityOf(node.directory)?.founding ?? null);
    const parent = founding?.parent ?? null;
    if (node === undefined || founding === null || parent === null) return row;
    if (parent.clusterId !== logId || parent.index <= (leader?.parent?.index ?? 0)) return row;
    const { dataDir } = node;
    return {
      ...row,
      successor: { clusterId: clusterIdOf(founding), userHost: userAtHost(), dataDir },
    };
  });
  return { ...status, rows };
}

async function watch(
  session: ClientSession,
  context: CommandContext,
  showJson: boolean,
): Promise<ExitCode> {
  const { terminal, signal } = context;
  const redraw = terminal.outIsTerminal && !showJson;
  if (redraw) await terminal.out(HOME + ERASE_BELOW);
  while (!signal.aborted) {
    const text = await oneLook(session, context, showJson);
    if (signal.aborted) break;
    // Tables in a file or a pipe have an empty line between them.
    const picture = redraw
      ? HOME + text.replaceAll("\n", ERASE_LINE_END + "\n") + ERASE_LINE_END + "\n" + ERASE_BELOW
      : `${text}\n${showJson ? "" : "\n"}`;
    await terminal.out(picture);
    await pause(WATCH_EVERY_MS, signal);
  }
  return 0;
}

/** While nobody answers, that is the picture; the watch goes on. */
async function oneLook(
  session: ClientSession,
  context: CommandContext,
  showJson: boolean,
): Promise<string> {
  try {
    return statusText(await fetchStatus(session), session, context, showJson);
  } catch (error) {
    const failure = session.explain(error);
    if (!(failure instanceof CommandError)) throw failure;
    return showJson
      ? JSON.stringify({ error: failure.message, ...failure.details })
      : labeled("error", failure.message);
  }
}
