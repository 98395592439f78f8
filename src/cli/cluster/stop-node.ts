/** Stops one node, for `raft stop` and `raft recover`. */

import { useOf } from "../../client/lookup/node-directories.ts";
import { splitUserHost } from "../../base/hosts.ts";
import { userAtHost } from "../../base/os/host.ts";
import type { NodeId } from "../../base/types.ts";
import { RaftError } from "../../client/errors.ts";
import type { ClusterStatus } from "../../client/types.ts";
import { formatSuspended } from "../../diagnostics/lock-errors.ts";
import { advice } from "../../diagnostics/format.ts";
import type { NodeReport } from "../../formats/status-report.ts";
import type { CommandContext } from "../command.ts";
import { CommandError, EXIT } from "../exit-codes.ts";
import type { LocalNode } from "../../client/lookup/node-scan.ts";
import { readLockState, readLocalIdentity } from "../host/node-data.ts";
import { hasNodeExited, waitForNodeExit, signalNode } from "../host/node-signals.ts";
import type { CommandClient } from "./with-client.ts";

/** The client and the knowledge about the cluster that {@link stopNode} works with. */
interface StopNodeOptions {
  readonly commandClient: CommandClient;
  /** The status of the cluster before the node is stopped, or null if it is unavailable. */
  readonly status: ClusterStatus | null;
  /** The nodes of the cluster that run on this machine. */
  readonly localNodes: readonly LocalNode[];
  readonly context: CommandContext;
}

/**
 * Stops a node and returns its ID.
 *
 * If a node with that ID runs on this machine, stops that node and no other, and waits until its
 * process has exited, so that the caller can restart it.
 *
 * @param kill - True to end the node immediately instead of shutting it down gracefully.
 * @throws {CommandError} With exit code 4 if a local node cannot be stopped or does not exit in
 *   time, or 8 if several of `localNodes` run with that ID.
 * @throws {RaftError} If the stop request fails.
 */
export async function stopNode(
  target: NodeId | "leader",
  kill: boolean,
  options: StopNodeOptions,
): Promise<NodeId> {
  const { commandClient, status, localNodes, context } = options;
  const { client, timeoutMs } = commandClient;
  // Read the locks again, because a node may have restarted while the user was at a prompt.
  const candidates = localNodes
    .filter(({ id }) => id === target)
    .map((node) => ({ ...node, ...useOf(readLockState(node.directory)) }));
  const running = candidates.filter(({ state }) => state === "running here");
  if (running.length > 1) throw duplicateIdError(running, kill);
  const local = running[0] ?? candidates[0];
  if (local !== undefined) await stopLocalNode(local, kill, options);
  else if (target !== "leader") await client.stopNode(target, { kill });
  const id = target === "leader" ? (await client.stopLeader({ kill })).id : target;
  // Of several local nodes with the leader's ID, the leader is the one that the status shows.
  const sameId = localNodes.filter((candidate) => candidate.id === id);
  const node = local ?? sameId.find((each) => findReport(each, status) !== undefined) ?? sameId[0];
  if (node === undefined || (await waitForNodeExit(node, timeoutMs, context.signal))) return id;
  const pid = readLockState(node.directory)?.holder?.pid ?? null;
  const heading = `node ${id} was asked to stop, but its process is still running`;
  const message =
    pid === null ? heading : advice(`${heading}\nTo kill the process:`, `kill -9 ${pid}`);
  throw new CommandError(message, EXIT.notApplied);
}

/**
 * Returns the error that lists the running local nodes that share an ID. The command cannot choose,
 * because the user may mean either a superseded node or its successor.
 */
function duplicateIdError(nodes: readonly LocalNode[], kill: boolean): CommandError {
  const choices = nodes.map(({ directory, holder }) => {
    const pid = holder?.pid ?? null;
    return pid === null
      ? `The PID of the node in ${directory} is unknown. Stop that node where you started it.`
      : advice(`To stop the node in ${directory} (PID ${pid}):`, `kill ${kill ? "-9 " : ""}${pid}`);
  });
  const heading = `cannot tell which node ${nodes[0]!.id} to stop, because ${nodes.length} nodes with that ID are running on this machine\nNone of them was stopped.`;
  return new CommandError([heading, ...choices].join("\n"), EXIT.rejected);
}

/**
 * Asks a node of this machine to stop, and sends it a signal if the request does not reach it.
 *
 * Another node can have the same ID, such as a replacement or a member of a restored cluster, and
 * the client sends a request to the one that has responded last. The request therefore names the
 * local process, so that any other process refuses it.
 */
async function stopLocalNode(
  node: LocalNode,
  kill: boolean,
  { commandClient: { client, target }, status, context }: StopNodeOptions,
): Promise<void> {
  // The node has exited since it was found, so any report under its ID is from another process.
  if (node.state !== "running here") return;
  const report = findReport(node, status);
  try {
    if (report !== undefined && (await client.stopProcess(report, kill))) return;
  } catch (error) {
    if (!(error instanceof RaftError) || context.signal.aborted) throw error;
    // A client key may stop no node. Any other denial comes from a node without a key, which
    // rejects a request from an unknown machine before it checks which process is meant.
    if (error.code === "PERMISSION_DENIED" && target.key.node === null) throw error;
  }
  // If only the response was lost, a signal could end the process that has been started since.
  if (hasNodeExited(node)) return;
  const suspended = kill ? null : formatSuspended(node.holder);
  if (suspended !== null)
    throw new CommandError(
      `cannot stop node ${node.id} gracefully because it is ${suspended}`,
      EXIT.notApplied,
    );
  signalNode(node, kill);
}

/** Returns the status report of a local node's process, or undefined if `status` has none. */
function findReport(
  { id, holder, directory }: LocalNode,
  status: ClusterStatus | null,
): NodeReport | undefined {
  const reports = status?.reports.filter((report) => report.id === id) ?? [];
  const bootId = holder?.node?.bootId;
  if (bootId !== undefined) return reports.find((report) => report.bootId === bootId);
  // A node that starts on a full disk cannot record its boot ID, nor its identity if it is new. It
  // also cannot be signaled, because its PID is unknown.
  const incarnation = readLocalIdentity(directory)?.incarnation;
  if (incarnation !== undefined)
    return reports.find((report) => report.incarnation === incarnation);
  const { host } = splitUserHost(userAtHost());
  return reports.find(
    ({ userHost, dataPath }) => splitUserHost(userHost).host === host && dataPath === directory,
  );
}
