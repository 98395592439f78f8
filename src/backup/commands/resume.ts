/**
 * `raft resume` lets the nodes of a superseded cluster vote again. A cluster is superseded when
 * `raft restore` or `raft recover` creates a successor from its log. Resuming is safe only if that
 * successor no longer exists.
 */

import { formatList, formatNodes } from "../../base/lists.ts";
import type { ClusterId } from "../../base/types.ts";
import { RaftError } from "../../client/errors.ts";
import type { Survey, SurveyedNode } from "../../client/survey.ts";
import { formatWipeCommand } from "../../diagnostics/directory-errors.ts";
import { advice, labeled, shortId } from "../../diagnostics/format.ts";
import { sleep, systemClock } from "../../base/os/clock.ts";
import { familyOfNode } from "../../formats/hello.ts";
import { connectedInterfaces, describeMissingNetwork } from "../../base/os/host.ts";
import type { Response } from "../../formats/responses.ts";
import { clusterIdOf } from "../../formats/cluster-id.ts";
import { FLAGS } from "../../cli/args/options.ts";
import { CLIENT_FLAGS, type CommandClient, withClient } from "../../cli/cluster/with-client.ts";
import { type CommandContext, defineRaftCommand } from "../../cli/command.ts";
import { promptUser } from "../../cli/confirmation.ts";
import { CommandError, type ExitCode } from "../../cli/exit-codes.ts";
import { findLocalNodes } from "../../cli/host/local-nodes.ts";
import { suggestSaveDirectory } from "../../cli/host/save-directory.ts";

/**
 * The maximum number of resume requests to one node. A node responds with "busy" while it has had
 * recent contact with the successor cluster, which lasts for 10 seconds after the successor's nodes
 * were killed.
 */
const MAX_ATTEMPTS = 24;
const RETRY_INTERVAL_MS = 500;

const RISKS = [
  "Resume only if you are sure that the restored or recovered cluster will never run again. This command cannot tell whether that cluster was deleted or is only stopped or unreachable.",
  "If you resume the original cluster and the restored or recovered cluster later runs again, both clusters will accept writes and grant the same locks to different clients (split brain). Their logs cannot be merged.",
  "The original cluster continues from its own last entry. It does not get the entries that were appended to the restored or recovered cluster that had replaced it.",
  "After you resume, locks get lower fencing tokens than the restored or recovered cluster issued, because tokens are revisions of the store. A resource that has seen one of the higher tokens will reject the new lock holders until you reset the highest token that it has stored.",
];

/** The declaration of `raft resume`. */
export const resumeCommand = defineRaftCommand({
  name: "resume",
  overview: [
    "Nodes without a leader stop voting if they discover a restored or recovered cluster that replaces theirs. If you created that cluster by mistake and have deleted it, start the original nodes and run this command. The original cluster keeps its ID and every acknowledged entry.",
    ...RISKS,
  ],
  positionals: { usage: "", min: 0, max: 0 },
  args: { yes: FLAGS.yes, ...CLIENT_FLAGS },
  commonOptions: ["yes", "cluster"],
  examples: [["resume", "Show which cluster replaced this one, and resume after confirmation"]],
  exitCodes: [3, 4, 5, 8, 130],
  hasSideEffects: true,
  async run(args, context) {
    const run = (commandClient: CommandClient): Promise<ExitCode> =>
      resume(commandClient, args.isEnabled("yes"), args.loopbackOnly(), context);
    return withClient(args, context, run, { reportsLongWait: false });
  },
});

async function resume(
  commandClient: CommandClient,
  isConfirmed: boolean,
  isLoopbackOnly: boolean,
  context: CommandContext,
): Promise<ExitCode> {
  const { client, cluster, suggestions } = commandClient;
  const { terminal } = context;
  const { waiting, successors } = await client.survey(async (survey) => {
    const nodes = await survey.nodes();
    const ids = [...new Set(nodes.flatMap(awaitedSuccessorIds))];
    checkSuccessorsAreGone(ids, survey, commandClient, context);
    return {
      waiting: nodes.filter((node) => awaitedSuccessorIds(node).length > 0),
      successors: ids,
    };
  });
  if (waiting.length === 0) {
    // If no node responds, this call throws the standard error for an unreachable cluster.
    await client.status();
    await terminal.writeOutput(
      `Nothing to resume: no running node of cluster "${cluster}" has stopped voting because of a restored or recovered cluster.\n`,
    );
    return 0;
  }
  const successorIds = formatList(successors.map(shortId));
  const nodes = formatNodes(waiting.map(({ hello }) => hello.id));
  terminal.printMessage(
    `In cluster "${cluster}", ${nodes} stopped voting because a restored or recovered cluster (ID ${successorIds}) replaced theirs. No node of that new cluster responds. Resuming makes the original nodes vote again.`,
  );
  const family = familyOfNode(waiting[0]!.hello);
  if (!isLoopbackOnly && connectedInterfaces(family).length === 0)
    terminal.printMessage(
      labeled("warning", `${describeMissingNetwork(family)}, so other machines were not checked`),
    );
  for (const risk of RISKS) terminal.printMessage(`  ${risk}`);
  if (
    !isConfirmed &&
    (await promptUser(`To resume, type the cluster name (${cluster}): `, cluster, context)) !==
      cluster
  ) {
    terminal.printMessage("Nothing was changed.");
    return 4;
  }
  // Check again that the successor clusters are gone, because the user may have taken minutes to
  // confirm.
  await client.survey(async (survey) => {
    const current = await survey.nodes();
    checkSuccessorsAreGone(successors, survey, commandClient, context);
    await sendResume(current, successors, survey, context);
  });
  const leader = await client.leader({ wait: true }).catch((error: unknown) => {
    if (error instanceof RaftError) return null;
    throw error;
  });
  const state =
    leader === null
      ? advice(
          "It has no leader yet. To see which nodes are unreachable:",
          suggestions.command("status"),
        )
      : `Node ${leader.id} is the leader.`;
  await terminal.writeOutput(`Resumed cluster "${cluster}". ${state}\n`);
  return 0;
}

/** Returns the IDs of the restored or recovered clusters that made a node stop voting. */
function awaitedSuccessorIds({ hello }: SurveyedNode): readonly ClusterId[] {
  return hello.successors.filter(({ resumed }) => !resumed).map(({ clusterId }) => clusterId);
}

/**
 * Throws a `CommandError` if a successor (a cluster that was restored or recovered from this one)
 * is running or has data on this machine.
 */
function checkSuccessorsAreGone(
  successors: readonly ClusterId[],
  survey: Survey,
  { suggestions }: CommandClient,
  { machine }: CommandContext,
): void {
  const running = successors.find((id) => survey.hasDiscovered(id));
  if (running !== undefined)
    throw new CommandError(
      `cannot resume: the new cluster that replaced this one (ID ${shortId(running)}) is still running\n` +
        advice(
          "To compare the two clusters and see how to remove one of them:",
          suggestions.command("clusters"),
        ),
      8,
    );
  for (const node of findLocalNodes(machine)) {
    const bootstrapRecord = node.identity?.bootstrapRecord ?? null;
    if (bootstrapRecord === null || !successors.includes(clusterIdOf(bootstrapRecord))) continue;
    const id = shortId(clusterIdOf(bootstrapRecord));
    const copy = suggestSaveDirectory(`cluster-${id}-node-${node.id}`, machine);
    const lines = [
      `cannot resume: the new cluster that replaced this one (ID ${id}) still has data in ${node.directory} and could be started again`,
      advice(
        "To move the new cluster's data aside:",
        `${formatWipeCommand(node, suggestions.executable)} --save-old ${copy}`,
      ),
      "Then run this command again.",
    ];
    throw new CommandError(lines.join("\n"), 8);
  }
}

/**
 * Sends the resume request to the nodes that have stopped voting, until one node accepts it. One
 * node is enough, because the members share the decision with each other.
 */
async function sendResume(
  nodes: readonly SurveyedNode[],
  successors: readonly ClusterId[],
  survey: Survey,
  { signal }: CommandContext,
): Promise<void> {
  for (const node of nodes.filter((candidate) => awaitedSuccessorIds(candidate).length > 0)) {
    let response: Response | null = null;
    for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
      signal.throwIfAborted();
      response = await survey.request(node.connection, { type: "resume", successors });
      if (response?.type !== "rejected" || response.code !== "busy") break;
      await sleep(systemClock, RETRY_INTERVAL_MS, signal);
    }
    if (response?.type === "done") return;
    const { id } = node.hello;
    if (response?.type !== "rejected")
      throw new CommandError(
        `node ${id} did not respond, so it is unknown whether the cluster has resumed\nIt is safe to run this command again.`,
        5,
      );
    throw new CommandError(`cannot resume: node ${id} rejected the request: ${response.text}`, 8);
  }
}
