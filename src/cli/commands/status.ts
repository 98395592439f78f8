/** `raft status` shows a table of the nodes, the health of the cluster, and how to fix problems. */

import { labeled } from "../../diagnostics/format.ts";
import { sleep, systemClock } from "../../base/os/clock.ts";
import { customFlag, booleanFlag } from "../args/options.ts";
import { fetchStatus } from "../cluster/fetch-status.ts";
import { CLIENT_FLAGS, withClient, type CommandClient } from "../cluster/with-client.ts";
import { type CommandContext, defineRaftCommand } from "../command.ts";
import { CommandError, type ExitCode } from "../exit-codes.ts";
import { formatStatusReport, type StatusFormat } from "../output/status-report.ts";
import { checkExitCode } from "../output/status-table.ts";
import { VERBATIM } from "../output/terminal.ts";
import { printableLines } from "../../base/text.ts";

const WATCH_INTERVAL_MS = 1_000;
/**
 * ANSI escape codes with which `--watch` redraws the screen. Overwriting the old text from the top
 * avoids the flicker of clearing the screen first.
 */
const CURSOR_HOME = "\u001b[H";
const ERASE_BELOW = "\u001b[J";
const ERASE_LINE_END = "\u001b[K";

/** The declaration of `raft status`. */
export const statusCommand = defineRaftCommand({
  name: "status",
  overview: [
    `The summary below the table starts with "healthy", "degraded", "no leader", "no quorum" or "not bootstrapped". The problem to repair first follows, with its remedy. The others are often its symptoms, so only --verbose shows them.`,
    "LAST is the node's last log index, COMMIT is its commit index, and LAG is the number of committed entries by which it trails the leader. CONTACT is the time since its last message, RTT is the network round-trip time, and FSYNC is the duration of its recent disk syncs. A narrow terminal omits some columns.",
  ],
  notes: [
    "The cluster is degraded if a voter is unreachable, is cut off from another voter, may not vote, has a full disk or a corrupt log, or is 3 seconds behind the leader. It is also degraded while another cluster has the same name, a new member copies the log, a restored or recovered cluster has too few voters, a service is down or still loading, a clock or a certificate makes a port reject its clients, a node accepts a cluster key that another has dropped, or the store is full or unavailable.",
  ],
  positionals: { usage: "", min: 0, max: 0 },
  args: {
    watch: booleanFlag("Refresh the status every second until you press Ctrl-C", "w"),
    check: booleanFlag("Exit with code 6 if the cluster is degraded, or 4 if it has no leader"),
    json: customFlag(
      "json",
      "Print the status, or the error, as one JSON object; with --watch, one object per refresh",
    ),
    ...CLIENT_FLAGS,
    verbose: customFlag("verbose", "Show all problems, the services and the size of the store"),
  },
  json: {
    shape:
      "{cluster, auth, leader, term, healthy, voters, reachableVoters, failureTolerance, bootstrapped, nodes: [{id, member, role, stopped, term, lastIndex, commitIndex, lag, lastContactMs, rttMs, fsyncMs, longestPauseMs, electionTimeoutMs, electionTimeoutReason, clockOffsetMs, address, host, uptimeS, version, firstIndex, diskFull, stalledMs, corrupt, scrubbedMs}], services: [{node, kind, address, state, problem, warnings, access, restarts, certificates}], keys: [{id, current, previous, file}], store: {dataBytes, quotaBytes, keys, leases, nearlyFull, full}, storeLog: {snapshotIndex, snapshotBytes, snapshotTimeMs, retainedBytes, incomplete}, lastBackup: {timeMs, ageMs, inherited}, problems}",
    fields: [
      ["failureTolerance", "Number of voters that can fail without loss of quorum"],
      ["stopped", "True if the node is unreachable because it was shut down gracefully"],
      ["longestPauseMs", "Longest stall of the node's process since it started"],
      ["electionTimeoutMs", "Election timeout in effect on the node"],
      [
        "electionTimeoutReason",
        "The delay because of which the node has lengthened its election timeout; null if it uses --election-timeout",
      ],
      ["clockOffsetMs", "Time by which the node's clock is ahead of this machine's clock"],
      [
        "stalledMs",
        "Time for which the node has had entries to store but has stored none or, for a voter, has lacked a committed entry; null if it keeps up",
      ],
      ["corrupt", "True while the node's log has corruption that is not yet repaired"],
      [
        "scrubbedMs",
        "Time at which the node last finished checking its log for corruption, as Unix time in milliseconds",
      ],
      [
        "storeLog",
        "Latest snapshot of the key-value store, and the size of the log that cannot be trimmed until there is a newer one; null if the store has never been used",
      ],
      ["state", "A service is starting, loading, waiting (for a quorum), serving or down"],
      ["warnings", "Problems in spite of which the service serves its clients"],
      [
        "access",
        "Who can use the etcd or HTTP port: clients with a certificate or the token, local users (with a cluster key, only root, the node's user and readers of the key file, unless problems says that every user can), or anyone (insecure, for --etcd-insecure)",
      ],
      [
        "certificates",
        "The most urgent ones in --tls-cert and --tls-ca, each as {file, subject, validFromMs, validToMs, isRequired}",
      ],
      [
        "keys",
        "For each member that responds, its key file and the fingerprints of the cluster keys that it accepts, or none; previous is null except during a rotation",
      ],
      ["store", "The key-value store; null unless a node has loaded it"],
      ["nearlyFull", "True if the store holds at least 80% of its quota"],
      ["full", "True if the largest valid write no longer fits into the store"],
      [
        "lastBackup",
        "The last complete run of `raft backup`, by the cluster's clock; null if there has been none. ageMs is negative if that clock has gone back",
      ],
      ["inherited", "True if that backup was made before the cluster was restored or recovered"],
      ["problems", "All problems, each as {type, message}, starting with the one to repair first"],
      ["any field", "Null if its value is unknown"],
    ],
  },
  commonOptions: ["watch", "check", "verbose", "json", "cluster", "peers"],
  examples: [
    ["status", "Show the nodes and the health of the cluster"],
    ["status -w", "Refresh the status every second"],
    ["status --check", "Report the health in the exit code, for monitoring"],
  ],
  exitCodes: [3, 4, 6, 8, 130],
  async run(args, context) {
    const textFormat = args.isEnabled("verbose") ? "verbose" : "brief";
    const format = args.isEnabled("json") ? "json" : textFormat;
    const isWatch = args.isEnabled("watch");
    const show = async (commandClient: CommandClient): Promise<ExitCode> => {
      if (isWatch) return watch(commandClient, context, format);
      const status = await fetchStatus(commandClient);
      await context.terminal.writeOutput(
        `${formatStatusReport(status, commandClient, context, format)}\n`,
        { isVerbatim: format !== "json" },
      );
      return args.isEnabled("check") ? checkExitCode(status) : 0;
    };
    return withClient(args, context, show, { reportsLongWait: !isWatch });
  },
});

async function watch(
  commandClient: CommandClient,
  context: CommandContext,
  format: StatusFormat,
): Promise<ExitCode> {
  const asJson = format === "json";
  const { terminal, signal } = context;
  const redraw = terminal.stdoutIsTerminal && !asJson;
  if (redraw) await terminal.writeOutput(CURSOR_HOME + ERASE_BELOW, VERBATIM);
  while (!signal.aborted) {
    const text = await fetchStatusText(commandClient, context, format);
    if (signal.aborted) break;
    // Tables in a file or a pipe have an empty line between them.
    const output = redraw
      ? CURSOR_HOME +
        text.replaceAll("\n", ERASE_LINE_END + "\n") +
        ERASE_LINE_END +
        "\n" +
        ERASE_BELOW
      : `${text}\n${asJson ? "" : "\n"}`;
    await terminal.writeOutput(output, { isVerbatim: !asJson });
    await sleep(systemClock, WATCH_INTERVAL_MS, signal);
  }
  return 0;
}

/**
 * Returns the text for one refresh of `--watch`. If the status is unavailable, returns the error
 * message instead, so that the command keeps running.
 */
async function fetchStatusText(
  commandClient: CommandClient,
  context: CommandContext,
  format: StatusFormat,
): Promise<string> {
  try {
    return formatStatusReport(await fetchStatus(commandClient), commandClient, context, format);
  } catch (error) {
    const failure = commandClient.explain(error);
    if (!(failure instanceof CommandError)) throw failure;
    return format === "json"
      ? JSON.stringify({ error: failure.message, ...failure.details })
      : labeled("error", printableLines(failure.message));
  }
}
