/**
 * Shuts a node down: on request, after a node ID conflict, or after an error. On a graceful
 * shutdown, a leader first transfers its leadership.
 */

import { withOtherAccounts } from "../diagnostics/diagnostics.ts";
import { findOtherAccounts } from "../diagnostics/other-accounts.ts";
import { InvariantError } from "../base/assert.ts";
import type { Address } from "../base/hosts.ts";
import type { NodeId } from "../base/types.ts";
import type { PeerName } from "../diagnostics/format.ts";
import type { Discovery } from "../network/discovery/discovery.ts";
import { sleep, type Clock } from "../base/os/clock.ts";
import { DiskFailure, CorruptionError } from "../base/os/disk.ts";
import type { NodeHello } from "../formats/hello.ts";
import type { Request } from "../formats/requests.ts";
import type { Core } from "../raft/core.ts";
import type { DiskLog } from "../storage/log/disk-log.ts";
import type { Endpoint } from "../network/transport/endpoint.ts";
import type { UdpSocket } from "../network/transport/types.ts";
import { judgeReplacement, resolveIdConflict } from "./bootstrap/id-conflict.ts";
import { formatDiskFailure, type DataDirectory } from "./data-directory.ts";
import type { NodeEnd, Emit } from "./events.ts";
import type { Peers } from "./peers.ts";
import type { LoopScheduler } from "./scheduler.ts";
import type { SelfDescription } from "./self-description.ts";
import { StartError } from "./start-error.ts";
import type { NodeOptions } from "./types.ts";

/**
 * The delay before a node that has no data exits because of a node ID conflict. The delay gives all
 * initial members time to connect to both processes.
 */
export const ID_CONFLICT_EXIT_DELAY_MS = 1_000;

/** The time that a stopping leader waits for a leadership transfer before it shuts down anyway. */
const TRANSFER_TIMEOUT_MS = 1_500;

/** The interval at which a stopping leader checks whether another node has become the leader. */
const TRANSFER_POLL_INTERVAL_MS = 5;

/** The dependencies of `Shutdown`. */
export interface ShutdownDependencies {
  readonly options: Pick<NodeOptions, "dataDir" | "beforeStop" | "key">;
  readonly clock: Clock;
  readonly socket: Pick<UdpSocket, "close">;
  readonly endpoint: Pick<Endpoint, "connections" | "send" | "flush">;
  readonly peers: Pick<Peers, "isForeign" | "isAnyMemberConnected">;
  readonly directory: Pick<DataDirectory, "identity" | "close" | "abandon">;
  readonly scheduler: Pick<LoopScheduler, "schedule" | "stop">;
  readonly description: Pick<SelfDescription, "hello">;
  /** Returns the discovery service, or null until its sockets are open. */
  readonly discovery: () => Pick<Discovery, "announce" | "close"> | null;
  /** Returns the Raft core, or undefined while this node has no replica. */
  readonly core: () => Core | undefined;
  /** Returns the log, or undefined while this node has no replica. */
  readonly log: () => Pick<DiskLog, "close" | "storeCommitIndex"> | undefined;
  readonly emit: Emit;
}

/** Performs the shutdown of a node and records its progress. */
export class Shutdown {
  /**
   * A promise that resolves with the reason once the node has released its resources. It never
   * rejects.
   */
  readonly ended: Promise<NodeEnd>;
  /** Whether a graceful shutdown has begun. From then on the node rejects reads and writes. */
  isShuttingDown = false;
  /** Whether the node has stopped handling input and has begun to release its resources. */
  isClosed = false;
  readonly #deps: ShutdownDependencies;
  readonly #end = Promise.withResolvers<NodeEnd>();

  constructor(deps: ShutdownDependencies) {
    this.#deps = deps;
    this.ended = this.#end.promise;
  }

  /**
   * Shuts the node down gracefully: transfers leadership if necessary, notifies all peers and
   * clients, and releases the data directory.
   */
  async stop(): Promise<void> {
    const { beforeStop } = this.#deps.options;
    if (beforeStop !== undefined) await beforeStop();
    if (this.isShuttingDown || this.isClosed) {
      await this.ended;
      return;
    }
    this.isShuttingDown = true;
    try {
      await this.#shutDownGracefully();
    } catch (error) {
      await this.fail(error);
    }
  }

  /** Handles `raft stop`. Sends the queued response first, and then stops or kills the node. */
  handleStopRequest(
    { by, kill, asLeader }: Extract<Request, { type: "stop" }>,
    address: Address,
  ): void {
    const { emit, endpoint, clock } = this.#deps;
    emit({ type: "stop requested", requestedBy: by, address, kill, asLeader });
    endpoint.flush(clock.monotonicMs());
    clock.defer(() => void (kill ? this.close({ type: "killed" }) : this.stop()));
  }

  /** Stops the node immediately because of an uncaught error. */
  fail(error: unknown): Promise<void> {
    return this.close(errorToNodeEnd(error, this.#deps.options.dataDir));
  }

  /**
   * Handles another process that uses this node's ID, and shuts this node down if it loses the
   * conflict.
   *
   * If neither process has a bootstrap record, the loser waits briefly before it exits. The other
   * initial members may be bootstrapping with the loser, and those that connect to it must receive
   * its shutdown notice.
   *
   * @param isRepeated - True if the conflict with this process has been handled before.
   */
  handleDuplicateId(remote: NodeHello, address: Address, isRepeated: boolean): void {
    const { clock, description } = this.#deps;
    const outcome = resolveIdConflict(description.hello(), remote);
    if (outcome === "both" || (isRepeated && outcome === "local")) return;
    if (outcome !== "remote" || remote.bootstrapRecord !== null)
      return this.#resolveIdConflict(remote, address, outcome === "local");
    clock.after(ID_CONFLICT_EXIT_DELAY_MS, () => {
      if (description.hello().bootstrapRecord === null)
        this.#resolveIdConflict(remote, address, false);
    });
  }

  #resolveIdConflict(remote: NodeHello, address: Address, keepsId: boolean): void {
    if (this.isClosed) return;
    const { options, clock, description, directory, peers, emit } = this.#deps;
    const { id, userHost } = remote;
    const peer: PeerName = { id, userHost, address };
    const own = description.hello();
    const both = [own, remote];
    const others = findOtherAccounts(
      options.key,
      both.filter(({ bootstrapRecord }) => bootstrapRecord === null),
      both.filter(({ hasJoined }) => hasJoined),
    ).map((hello) => ({ id, userHost: hello.userHost, address: null }));
    if (keepsId)
      return emit({
        type: "diagnostic",
        diagnostic: withOtherAccounts({ type: "duplicate id", peer }, others),
        durationSeconds: 0,
      });
    const sinceMs = clock.wallMs() - remote.uptimeMs;
    const diagnostic = {
      type: "id in use",
      peer,
      sinceMs,
      hasOtherLog: directory.identity.member && peers.isForeign(remote),
      replacement: judgeReplacement(own, remote),
    } as const;
    emit({
      type: "diagnostic",
      diagnostic: withOtherAccounts(diagnostic, others),
      durationSeconds: 0,
    });
    this.isShuttingDown = true;
    this.#notifyPeers("id in use");
    void this.close({ type: "id in use", text: `${userHost} ${address.host}` });
  }

  async #shutDownGracefully(): Promise<void> {
    const { clock, emit } = this.#deps;
    const startedMs = clock.monotonicMs();
    const core = this.#deps.core() ?? null;
    const wasLeader = core?.role === "leader";
    const leader = wasLeader ? await this.transferLeadership(core) : (core?.leader ?? null);
    const transferMs = wasLeader && leader !== null ? clock.monotonicMs() - startedMs : null;
    emit({ type: "stopping", leader, transferMs });
    this.#notifyPeers("stopped");
    await this.close({ type: "stopped" });
  }

  /**
   * Transfers leadership to another voter and waits for the result (thesis §3.10).
   *
   * @returns The ID of the new leader, or null if no node took over in time.
   */
  async transferLeadership(core: Core): Promise<NodeId | null> {
    const { clock, peers, scheduler } = this.#deps;
    const startedMs = clock.monotonicMs();
    if (core.transferLeadership(null, startedMs).to === null) return null;
    scheduler.schedule();
    while (clock.monotonicMs() - startedMs < TRANSFER_TIMEOUT_MS) {
      if (this.isClosed || !peers.isAnyMemberConnected()) return null;
      if (core.role !== "leader" && core.leader !== null) return core.leader;
      // Start another transfer if the previous one has timed out, because its target may have
      // crashed.
      if (core.transferLeadership(null, clock.monotonicMs()).ok) scheduler.schedule();
      await sleep(clock, TRANSFER_POLL_INTERVAL_MS);
    }
    return null;
  }

  /**
   * Sends a shutdown notice on every connection. Clients receive the notice too, because the
   * response to their stop request may be lost.
   */
  #notifyPeers(reason: string): void {
    const { endpoint, clock } = this.#deps;
    for (const connection of endpoint.connections())
      endpoint.send(connection, { type: "shutdown", reason });
    endpoint.flush(clock.monotonicMs());
    this.#deps.discovery()?.announce();
  }

  /**
   * Stops the event loop and releases the sockets, the log and the data directory, without
   * notifying any peer.
   */
  async close(end: NodeEnd): Promise<void> {
    if (this.isClosed) return;
    this.isClosed = true;
    const { scheduler, socket, directory, options } = this.#deps;
    scheduler.stop();
    try {
      await this.#deps.discovery()?.close();
      await socket.close();
      if (end.type === "stopped") this.#deps.log()?.storeCommitIndex();
      this.#deps.log()?.close();
      // Preserve the identity file even after an ID conflict, because other nodes may have just
      // accepted a bootstrap record that lists this node.
      if (end.type === "stopped" || end.type === "id in use") directory.close();
      this.#end.resolve(end);
    } catch (error) {
      this.#end.resolve(end.type === "stopped" ? errorToNodeEnd(error, options.dataDir) : end);
    } finally {
      directory.abandon();
    }
  }
}

/** Classifies an uncaught error as a disk problem or a bug, and formats its message. */
export function errorToNodeEnd(error: unknown, dataDir: string): NodeEnd {
  if (error instanceof StartError) return { type: "disk", text: error.message };
  if (error instanceof DiskFailure) {
    return { type: "disk", text: formatDiskFailure(dataDir, error.message) };
  }
  if (error instanceof CorruptionError) {
    const location = `${error.file}, offset ${error.offset}`;
    const text = `the node stopped because its data in ${dataDir} is corrupt: ${error.message} (${location})`;
    return { type: "disk", text };
  }
  const text = error instanceof InvariantError ? error.message : String(error);
  const stack = error instanceof Error ? (error.stack ?? "") : "";
  return { type: "bug", text: `${text}\n${stack}` };
}
