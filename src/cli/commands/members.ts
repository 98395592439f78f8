/**
 * `raft members` lists the members of the cluster, or changes one member at a time (thesis §4.1).
 */

import { DEFAULT_CLUSTER } from "../../base/access.ts";
import { formatAddress } from "../../base/hosts.ts";
import { MAX_MEMBERS } from "../../base/limits.ts";
import { formatNodes } from "../../base/lists.ts";
import type { NodeId } from "../../base/types.ts";
import {
  ADD_MEMBER_TIMEOUT_MS,
  JOIN_STALL_TIMEOUT_MS,
  type JoinCheck,
} from "../../client/admin/members.ts";
import { RaftError, reworded } from "../../client/errors.ts";
import type { ClusterStatus } from "../../client/types.ts";
import { formatDuration } from "../../diagnostics/durations.ts";
import { advice, formatEntryCount, labeled } from "../../diagnostics/format.ts";
import type { JoiningDiagnostic } from "../../diagnostics/messages/membership.ts";
import { memberOf } from "../../raft/membership.ts";
import type { Configuration, Member } from "../../raft/types.ts";
import { customFlag, FLAGS, booleanFlag } from "../args/options.ts";
import { parseNodeId } from "../args/values.ts";
import { joinWithConsent } from "../cluster/join-consent.ts";
import { earlySuggestions } from "../cluster/target.ts";
import {
  CHANGE_TIMEOUT_TEXT,
  CLIENT_FLAGS,
  withClient,
  type CommandClient,
} from "../cluster/with-client.ts";
import { type CommandContext, defineRaftCommand } from "../command.ts";
import { formatStatusReport } from "../output/status-report.ts";

const ACTIONS = ["add", "promote", "remove", "replace"] as const;
type MemberAction = (typeof ACTIONS)[number];

/** The declaration of `raft members`. */
export const membersCommand = defineRaftCommand({
  name: "members",
  overview: [
    "A cluster without a cluster key accepts these changes only from the machine of a member. So run `members add` there, and not on the machine of the new node.",
  ],
  notes: [
    "`members list`, the default, shows the members.",
    "`members add ID` adds a running node, which becomes a voter when it has copied the log. With several IDs, it adds one node after the other, and stops at the first failure.",
    "`members promote ID` turns a learner into a voter.",
    "`members remove ID` removes a node from the cluster. It does not stop the node or delete its data.",
    "`members replace ID` lets a node rejoin after its data directory was lost, wiped or moved. First start the node with its old ID.",
    "Under the default cluster name, without a cluster key or --peers, `members add` and `members replace` ask first if the node runs under an account that no known member has.",
    "If you interrupt the command while a node catches up, the node still joins. To resume waiting, run the command again.",
  ],
  positionals: {
    usage: "[list | add ID... | promote|remove|replace ID]",
    min: 0,
    max: 1 + MAX_MEMBERS,
    choices: ["list", ...ACTIONS],
  },
  args: {
    learner: booleanFlag(
      "For `members add`: add the node as a learner, which replicates the log but does not vote until you promote it",
    ),
    yes: FLAGS.yes,
    json: FLAGS.json,
    ...CLIENT_FLAGS,
    timeout: customFlag(
      "timeout",
      `Time to wait for the cluster to respond and for a membership change to complete. If you omit it, \`members add\`, \`members promote\` and \`members replace\` keep waiting while the node catches up, and give up after ${JOIN_STALL_TIMEOUT_MS / 1_000} s without progress. \`members add\` and \`members replace\` give up after ${ADD_MEMBER_TIMEOUT_MS / 1_000} s if the node is not running`,
      CHANGE_TIMEOUT_TEXT,
    ),
  },
  json: {
    shape: "{cluster, members: [{id, member, role, stopped, address, host}]}",
    fields: [
      ["member", 'Type of membership: "voter", "learner", "joining" or "none"'],
      ["role", 'Current state of the node, such as "leader", "follower" or "unreachable"'],
      ["stopped", "True if the node is unreachable because it was shut down gracefully"],
    ],
  },
  subcommands: [
    { usage: "list", summary: "List the members (the default)" },
    { usage: "add ID...", summary: "Add running nodes", options: ["learner", "yes"] },
    { usage: "promote ID", summary: "Turn a learner into a voter" },
    { usage: "remove ID", summary: "Remove a node from the cluster" },
    {
      usage: "replace ID",
      summary: "Let a node rejoin after its data was lost, wiped or moved",
      options: ["yes"],
    },
  ],
  commonOptions: ["json", "cluster"],
  examples: [
    ["members list", "List the members"],
    ["members add 4", "Add node 4, which is already running, as a voter"],
    ["members add 2 3", "Add two nodes, for example after a restore"],
    ["members remove 2", "Remove node 2 from the cluster"],
    ["members replace 2", "Let node 2 rejoin after its data was wiped or moved"],
    ["members add 5 --learner", "Add node 5 as a non-voting member"],
    ["members promote 5", "Let the learner with ID 5 vote"],
  ],
  exitCodes: [3, 4, 5, 8, 130],
  hasSideEffects: true,
  readOnlySubcommands: ["", "list"],
  async run(args, context) {
    const [action = "list", ...idTexts] = args.positionals;
    const [idText] = idTexts;
    const ids =
      action === "list"
        ? []
        : idTexts.flatMap((text) => args.readPositional(text, parseNodeId) ?? []);
    if (action !== "list" && action !== "add" && idTexts.length > 1)
      args.problems.push(`'members ${action}' takes only one node ID`);
    if (action === "list" && idText !== undefined)
      args.problems.push("'members list' does not take a node ID");
    if (action !== "list" && idText === undefined)
      args.problems.push(
        advice(
          "missing node ID\nSpecify the node like this:",
          earlySuggestions(args, context).command(`members ${action} ID`),
        ),
      );
    if (args.isEnabled("learner") && action !== "add")
      args.problems.push("--learner can be used only with 'members add'");
    return withClient(args, context, async (commandClient) => {
      // Unlike for `raft up`, `--cluster raft` identifies no group: every suggested command has it.
      const isIdentified =
        commandClient.cluster !== DEFAULT_CLUSTER ||
        commandClient.auth === "key" ||
        args.text("peers") !== null;
      const mayAsk = !isIdentified && !args.isEnabled("yes");
      for (const [position, id] of ids.entries()) {
        const before = await findMember(commandClient, action as MemberAction, id);
        const configuration = await changeMembership(
          commandClient,
          action as MemberAction,
          id,
          { learner: args.isEnabled("learner"), mayAsk },
          context,
        ).catch((error: unknown) => Promise.reject(afterAdding(ids.slice(0, position), error)));
        if (!args.isEnabled("json"))
          context.terminal.printMessage(
            formatConfirmation(action as MemberAction, id, before, configuration),
          );
      }
      const status = await commandClient.client.status();
      const isJson = args.isEnabled("json");
      const unguarded = ids.filter((id) => commandClient.client.isJoinOnly(id) === false);
      if (action === "add" && !isJson && unguarded.length > 0)
        context.terminal.printMessage(
          labeled(
            "note",
            `from now on, start ${formatNodes(unguarded)} with --join-only, so that empty nodes cannot bootstrap a second cluster`,
          ),
        );
      const removed = action === "remove" ? ids[0] : null;
      const format = args.isEnabled("verbose") ? "verbose" : "brief";
      const text = isJson
        ? formatMembersJson(status)
        : formatStatusReport(status, commandClient, context, format, removed);
      await context.terminal.writeOutput(`${text}\n`, { isVerbatim: !isJson });
      return 0;
    });
  },
});

/** Corrects the advice of an error, which would say that nothing was changed. */
function afterAdding(addedIds: readonly NodeId[], error: unknown): unknown {
  if (addedIds.length === 0 || !(error instanceof RaftError)) return error;
  const added = `The cluster now includes ${formatNodes(addedIds)}. It is safe to repeat the command.`;
  return reworded(error, error.summary, { advice: added, cause: error });
}

/**
 * Returns the member with this ID before a change that lets a node join. The leader also confirms
 * such a change if it has no effect, because the request may be a retry.
 */
async function findMember(
  { client, timeoutMs, isTimeoutSpecified }: CommandClient,
  action: MemberAction,
  id: NodeId,
): Promise<Member | undefined> {
  if (action === "remove") return undefined;
  const options = { timeoutMs: isTimeoutSpecified ? timeoutMs : ADD_MEMBER_TIMEOUT_MS };
  return memberOf(await client.members(options), id);
}

/**
 * Requests a membership change, shows the progress of a joining node, and returns the resulting
 * configuration.
 */
async function changeMembership(
  { client, cluster, timeoutMs, isTimeoutSpecified }: CommandClient,
  action: MemberAction,
  id: NodeId,
  { learner, mayAsk }: { readonly learner: boolean; readonly mayAsk: boolean },
  context: CommandContext,
): Promise<Configuration> {
  const { terminal, clock, signal } = context;
  let firstSample: { readonly entries: number; readonly atMs: number } | null = null;
  const onJoining = (progress: JoiningDiagnostic): void => {
    const nowMs = clock.monotonicMs();
    firstSample ??= { entries: progress.entries, atMs: nowMs };
    terminal.showProgress(
      formatJoinProgress(
        progress,
        progress.entries - firstSample.entries,
        nowMs - firstSample.atMs,
      ),
    );
  };
  // Unless the user gave `--timeout`, a new voter may take as long as it needs to catch up.
  const options = { onProgress: onJoining, signal, ...(isTimeoutSpecified ? { timeoutMs } : {}) };
  try {
    if (action === "remove") return await client.removeMember(id);
    if (action === "promote") return await client.promoteMember(id, options);
    const join = (check?: JoinCheck): Promise<Configuration> =>
      client.joinChecked(learner ? "addLearner" : action, id, options, check);
    return await (mayAsk ? joinWithConsent(id, cluster, join, context) : join());
  } finally {
    terminal.showProgress("");
  }
}

function formatConfirmation(
  action: MemberAction,
  id: NodeId,
  before: Member | undefined,
  configuration: Configuration,
): string {
  const member = memberOf(configuration, id);
  const role = member?.role === "learner" ? "learner" : "voter";
  if (
    before !== undefined &&
    before.role === member?.role &&
    before.incarnation === member.incarnation
  )
    return `Node ${id} is already a ${role}. Nothing was changed.`;
  return {
    add: `Added node ${id} as a ${role}.`,
    promote: `Promoted node ${id} to a voter.`,
    remove: `Removed node ${id} from the cluster.`,
    replace: `Replaced node ${id}. It has rejoined the cluster as a ${role}.`,
  }[action];
}

/**
 * Formats the progress line for a node that is copying the log, with the estimated time left.
 *
 * @param copied - The number of entries that the node copied during the last `elapsedMs`.
 */
export function formatJoinProgress(
  { id, entries, totalEntries }: JoiningDiagnostic,
  copied: number,
  elapsedMs: number,
): string {
  const entriesPerMs = copied / Math.max(1, elapsedMs);
  const estimate = `, ${Math.round(1_000 * entriesPerMs)}/s, ${formatDuration((totalEntries - entries) / entriesPerMs, "compact")} left`;
  return `Node ${id} is joining: copied ${entries} of ${formatEntryCount(totalEntries)}${copied > 0 ? estimate : ""} (Ctrl-C only stops waiting)`;
}

function formatMembersJson(status: ClusterStatus): string {
  const rows = status.nodes.map(({ id, member, role, stopped, address, host }) => ({
    id,
    member,
    role,
    stopped,
    address: address === null ? null : formatAddress(address),
    host,
  }));
  return JSON.stringify({ cluster: status.cluster, members: rows });
}
