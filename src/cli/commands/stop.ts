/**
 * `raft stop` shuts a node down. A leader first transfers its leadership. With `--kill`, the node
 * exits immediately, as in a crash.
 */

import { formatNodes } from "../../base/lists.ts";
import type { NodeId, WallMs } from "../../base/types.ts";
import { RaftError, isRaftError } from "../../client/errors.ts";
import { diagnoseCluster } from "../../client/status-diagnostics.ts";
import { peerNameOfRow } from "../../client/status-rows.ts";
import type { ClusterStatus } from "../../client/types.ts";
import type { Hints } from "../../diagnostics/command-suggestions.ts";
import type { Fact } from "../../diagnostics/diagnostics.ts";
import { advice, asParagraph, labeled } from "../../diagnostics/format.ts";
import { majorityOf } from "../../raft/membership.ts";
import { customFlag, FLAGS } from "../args/options.ts";
import { parseNodeIdOr } from "../args/values.ts";
import { stopNode } from "../cluster/stop-node.ts";
import { CLIENT_FLAGS, withClient, type ClientSession } from "../cluster/with-client.ts";
import type { RaftCommand } from "../command.ts";
import { CommandError, type ExitCode, UsageError } from "../exit-codes.ts";
import { findLocalNodes, filterRunningNodes, type LocalNode } from "../host/local-nodes.ts";
import { factLines, votersThere } from "../output/status-table.ts";

/**
 * The status timeout when stopping a node on this machine. A local node that has not responded
 * within this time is not expected to respond at all.
 */
const NEAR_MS = 2_000;

/** The declaration of `raft stop`. */
export const stopCommand: RaftCommand = {
  name: "stop",
  summary: "Stop a node",
  notes: [
    "Without an argument, the command stops the node that runs on this machine. `stop ID` stops the node with that ID and `stop leader` stops the current leader, even on another machine. `stop all` stops all of your nodes of this cluster on this machine; nodes on other machines keep running.",
    "A leader transfers leadership before it shuts down, so the cluster does not have to wait for an election timeout. With --kill, the node exits immediately, as in a crash. Acknowledged entries are not lost in either case.",
    "If the node runs on this machine, the command waits until its process has exited. If the node does not respond to the stop request, the command sends its process a signal instead.",
    "If stopping a node leaves too few voters for a quorum, the command prints a warning but still stops the node. The cluster then accepts no appends until enough voters are running again.",
  ],
  positionals: { usage: "[ID | leader | all]", min: 0, max: 1 },
  args: {
    kill: FLAGS.kill,
    json: FLAGS.json,
    ...CLIENT_FLAGS,
    timeout: customFlag(
      "timeout",
      "Time to wait for the node to respond and, if it runs on this machine, for its process to exit",
    ),
  },
  json: {
    shape: "{id, ids, killed, remainingVoters, quorum, quorumLost}",
    fields: [
      ["id", "ID of the stopped node; null unless exactly one node was stopped"],
      ["ids", "IDs of all stopped nodes"],
      ["killed", "True if --kill was given"],
      ["remainingVoters", "Number of voters that are still running; null if unknown"],
      ["quorum", "Number of voters that the cluster needs; null if unknown"],
      ["quorumLost", "True if this command left too few voters for a quorum; null if unknown"],
    ],
  },
  examples: [
    ["stop", "Stop the node on this machine"],
    ["stop 2", "Stop node 2, on whichever machine it runs"],
    ["stop all", "Stop all of your nodes of this cluster on this machine"],
    ["stop leader --kill", "Crash the leader to watch a failover"],
  ],
  exitCodes: [3, 4, 5, 8, 130],
  hasSideEffects: true,
  async run(args, context) {
    const typed = args.readPositional(args.positionals[0], parseNodeIdOr("leader", "all"));
    const kill = args.isEnabled("kill");
    const { machine, terminal, clock } = context;
    const near = findLocalNodes(machine);
    const stop = async (session: ClientSession): Promise<ExitCode> => {
      const { client, cluster, hints, explain } = session;
      const all = typed === "all";
      const isHere =
        typed === null || all || filterRunningNodes(near, cluster).some(({ id }) => id === typed);
      const answer = await statusBefore(session, isHere);
      const before = answer instanceof RaftError ? null : answer;
      const told = before?.nodes.flatMap(({ dataDir }) => dataDir ?? []) ?? [];
      const here = filterRunningNodes(
        findLocalNodes(machine, [...told, ...client.dataDirs]),
        cluster,
      );
      const ids: readonly (NodeId | "leader")[] =
        typed === null || all ? idsMeant(here, cluster, hints, all) : [typed];
      const isFound = here.some(({ id }) => ids.includes(id));
      if (!isFound && answer instanceof RaftError && (!all || hidesNodes(answer))) throw answer;
      const stopped: NodeId[] = [];
      const failures: CommandError[] = [];
      for (const [at, id] of ids.entries()) {
        // If two local nodes have the same ID, only their lock files can tell them apart.
        const isTwin = ids.indexOf(id) !== ids.lastIndexOf(id);
        const which = isTwin
          ? { status: null, localNodes: here.slice(at) }
          : { status: before, localNodes: here };
        try {
          stopped.push(await stopNode(id, kill, { session, context, ...which }));
        } catch (thrown) {
          if (!all) throw thrown;
          const error = explain(thrown);
          if (!(error instanceof CommandError)) throw error;
          failures.push(error);
        }
      }
      const { votersLeft, votersNeeded, takesMajority } = leftWithout(before, stopped);
      const result = {
        id: stopped.length === 1 ? stopped[0] : null,
        ids: stopped,
        killed: kill,
        remainingVoters: votersLeft,
        quorum: votersNeeded,
        quorumLost: takesMajority,
      };
      if (!args.isEnabled("json")) {
        if (stopped.length > 0) terminal.say(stoppedText(stopped, typed === "leader", kill));
        if (ids.length === 0)
          terminal.say(`No node of cluster "${cluster}" is running on this machine.`);
        if (before !== null && takesMajority === true)
          terminal.say(labeled("warning", quorumLostText(before, stopped, hints, clock.wallMs())));
      }
      const [failure, ...others] = failures;
      if (failure !== undefined) {
        const messages = [failure.message, ...others.map(({ message }) => asParagraph(message))];
        throw new CommandError(messages.join("\n"), failure.exitCode, result);
      }
      if (args.isEnabled("json")) await terminal.out(`${JSON.stringify(result)}\n`);
      return 0;
    };
    const wanted = typeof typed === "number" ? typed : null;
    // If the user specified a node, choose the cluster as every other command does. Otherwise,
    // choose among the clusters that have a node running on this machine.
    const isNamed = typed !== null && typed !== "all";
    const running = near.flatMap(({ lock: held, cluster }) => (held === null ? [] : cluster));
    const stopOrRedirect = (session: ClientSession): Promise<ExitCode> =>
      stop(session).catch((error: unknown) => {
        throw typed === "leader" ? error : withOtherClusters(error, wanted, near, session);
      });
    return withClient(args, context, stopOrRedirect, {
      targetNodeId: wanted,
      candidateClusters: isNamed ? undefined : running,
    });
  },
};

/**
 * Adds advice to the error of `raft stop` if the node runs on this machine under another cluster
 * name. This happens when a key file, which sets the default name, is added after the node started.
 *
 * @param id - The node to stop, or null for any node on this machine.
 */
function withOtherClusters(
  error: unknown,
  id: NodeId | null,
  near: readonly LocalNode[],
  { cluster, hints, explain }: ClientSession,
): unknown {
  const running = [...new Set(near.map((node) => node.cluster))]
    .flatMap((name) => filterRunningNodes(near, name))
    .filter((node) => (id ?? node.id) === node.id);
  if (running.length === 0 || running.some((node) => node.cluster === cluster)) return error;
  // Omit "It is safe to retry", because a retry would fail again, unless the outcome is unknown.
  const failure = explain(error, isRaftError(error, "OUTCOME_UNKNOWN"));
  if (!(failure instanceof CommandError)) return failure;
  const others = running.map((node) =>
    advice(
      `This command applies to cluster "${cluster}", but a node ${node.id} of cluster "${node.cluster}" is running on this machine. To stop that node:`,
      `${hints.executable} stop ${node.id} --cluster ${node.cluster}`,
    ),
  );
  const message = [failure.message, ...others].join("\n");
  return new CommandError(message, failure.exitCode, failure.details);
}

/**
 * Fetches the cluster status before any node is stopped. Returns a client error instead of throwing
 * it, because local nodes can still be found through their lock files if no node responds or two
 * clusters have the same name.
 */
async function statusBefore(
  { client, timeoutMs }: ClientSession,
  isHere: boolean,
): Promise<ClusterStatus | RaftError> {
  const options = isHere ? { timeoutMs: Math.min(timeoutMs, NEAR_MS) } : {};
  return client.status(options).catch((error: unknown) => {
    if (error instanceof RaftError) return error;
    throw error;
  });
}

/**
 * Reports whether discovery found a node on this machine that uses a different key. Such a node may
 * have a data directory that this command does not search.
 */
function hidesNodes(error: RaftError): boolean {
  if (error.code !== "UNREACHABLE") return false;
  const { diagnostics: facts, interfaces } = error.details;
  return facts.some((fact) => fact.type === "other key" && interfaces.includes(fact.host));
}

/**
 * Returns the IDs of all running local nodes if `all` is true, or else the ID of the only one.
 *
 * @throws {UsageError} If `all` is false and there is not exactly one running local node.
 */
function idsMeant(
  here: readonly LocalNode[],
  cluster: string,
  hints: Hints,
  all: boolean,
): readonly NodeId[] {
  const running = here.map((node) => node.id);
  if (all || running.length === 1) return running;
  if (running.length === 0)
    throw new UsageError(
      advice(
        `you are not running a node of cluster "${cluster}" on this machine\nTo stop a node on another machine, specify its ID:`,
        hints.command("stop ID"),
      ),
      false,
    );
  const commands = [...running, "all"].map((word) => hints.command(`stop ${word}`));
  throw new UsageError(
    advice(
      `${formatNodes(running)} of cluster "${cluster}" are running on this machine\nChoose which to stop with one of these commands:`,
      ...commands,
    ),
    false,
  );
}

function stoppedText(ids: readonly NodeId[], led: boolean, kill: boolean): string {
  return `${kill ? "Killed" : "Stopped"} ${formatNodes(ids)}${led ? " (the leader)" : ""}.`;
}

/**
 * The effect on the quorum of stopping some nodes. All fields are null if the cluster has not been
 * bootstrapped or its status is unknown.
 */
export interface Left {
  /** The IDs of the voters that keep running and count toward a quorum. */
  readonly votersLeft: readonly NodeId[] | null;
  /** The number of voters needed to commit an entry or elect a leader. */
  readonly votersNeeded: number | null;
  /** True if the cluster had a leader and a quorum before, and too few voters remain now. */
  readonly takesMajority: boolean | null;
}

/**
 * Computes whether the cluster still has a quorum after the nodes in `ids` stop.
 *
 * A voter whose voting is disabled counts only if the leader keeps running, because that voter can
 * store entries but cannot elect a new leader. A stalled voter never counts.
 */
export function leftWithout(before: ClusterStatus | null, ids: readonly NodeId[]): Left {
  if (before === null || !before.bootstrapped)
    return { votersLeft: null, votersNeeded: null, takesMajority: null };
  const there = votersThere(before);
  const rest = there.filter((row) => !ids.includes(row.id));
  const leaderStays = before.leader !== null && !ids.includes(before.leader);
  const left = rest
    .filter(
      ({ votingDisabledReason: mute, stalledMs }) =>
        stalledMs === null && (mute === null || leaderStays),
    )
    .map(({ id }) => id);
  const needed = majorityOf(before.voters);
  const hadMajority = before.leader !== null && there.length >= needed;
  return {
    votersLeft: left,
    votersNeeded: needed,
    takesMajority: hadMajority && left.length < needed,
  };
}

/** Formats the warning that stopping `ids` has cost the cluster its quorum, with the commands that
 *  start the missing voters again. */
function quorumLostText(
  before: ClusterStatus,
  ids: readonly NodeId[],
  hints: Hints,
  nowMs: WallMs,
): string {
  const silence = { sinceMs: nowMs, silentMs: 0, stopped: true, suspended: null, left: null };
  const gone = before.nodes.filter(({ id, member }) => ids.includes(id) && member === "voter");
  const facts = gone.map((row): Fact => ({ type: "silent", peer: peerNameOfRow(row), ...silence }));
  for (const fact of diagnoseCluster(before))
    if (fact.type === "silent" && !ids.includes(fact.peer.id)) facts.push(fact);
  return [
    "the cluster has lost its quorum",
    "No acknowledged entries are lost, but nothing can be appended until enough voters are running again.",
    ...factLines(facts, before, hints),
  ].join("\n");
}
