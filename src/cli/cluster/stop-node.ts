/** Stops one node, for `raft stop` and `raft recover`. */

import type { NodeId } from "../../base/types.ts";
import { isRaftError } from "../../client/errors.ts";
import type { ClusterStatus } from "../../client/types.ts";
import { formatSuspended } from "../../diagnostics/lock-errors.ts";
import { advice } from "../../diagnostics/format.ts";
import type { CommandContext } from "../command.ts";
import { CommandError, EXIT } from "../exit-codes.ts";
import {
  waitForNodeExit,
  readLockState,
  readLocalIdentity,
  type LocalNode,
  signalNode,
} from "../host/local-nodes.ts";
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
 * If the node runs on this machine, waits until its process has exited, so that the caller can
 * restart it. A local node that does not respond, or whose cluster has been replaced, is stopped
 * with a signal.
 *
 * @param kill - True to end the node immediately instead of shutting it down gracefully.
 * @throws {CommandError} With exit code 4 if a local node cannot be stopped or does not exit in
 *   time.
 * @throws {RaftError} If the stop request fails.
 */
export async function stopNode(
  target: NodeId | "leader",
  kill: boolean,
  { commandClient: { client, timeoutMs }, status, localNodes, context }: StopNodeOptions,
): Promise<NodeId> {
  // Compare incarnations, because the node that responds under this ID may not be the local one. It
  // may belong to a restored cluster, for example.
  const identities = localNodes
    .filter((node) => node.id === target)
    .flatMap((node) => readLocalIdentity(node.directory) ?? []);
  const isResponding = (status?.reports ?? []).some(
    ({ id, incarnation }) =>
      id === target &&
      (identities.length === 0 ||
        identities.some((identity) => identity.incarnation === incarnation)),
  );
  // A request for a superseded node could reach the successor's node with the same ID instead, as
  // soon as the client discovers the successor.
  const isSuperseded = identities.some(({ successors }) =>
    successors.some(({ resumed }) => !resumed),
  );
  const nodeToSignal =
    isResponding && !isSuperseded ? undefined : localNodes.find((node) => node.id === target);
  if (nodeToSignal !== undefined) {
    const suspended = kill ? null : formatSuspended(nodeToSignal.lock?.holder ?? null);
    if (suspended !== null)
      throw new CommandError(
        `cannot stop node ${target} gracefully because it is ${suspended}`,
        EXIT.notApplied,
      );
    signalNode(nodeToSignal, kill);
  } else if (target !== "leader") {
    await client.stopNode(target, { kill }).catch((error: unknown) => {
      // A second cluster with the same name may have been discovered since the status was fetched.
      const isConflict = isRaftError(error, "AMBIGUOUS_CLUSTER");
      const local = localNodes.find((node) => node.id === target);
      if (!isConflict || local === undefined) throw error;
      signalNode(local, kill);
    });
  }
  const id = target === "leader" ? (await client.stopLeader({ kill })).id : target;
  const node = localNodes.find((candidate) => candidate.id === id);
  if (node === undefined || (await waitForNodeExit(node, timeoutMs, context.signal))) return id;
  const pid = readLockState(node.directory)?.holder?.pid ?? null;
  const heading = `node ${id} was asked to stop, but its process is still running`;
  const message =
    pid === null ? heading : advice(`${heading}\nTo kill the process:`, `kill -9 ${pid}`);
  throw new CommandError(message, EXIT.notApplied);
}
