/** How a node ends: by order, because its id is another's, or by what breaks in it. Whoever leads
 *  hands over first. */

import { InvariantError } from "../base/assert.ts";
import type { Address } from "../base/hosts.ts";
import type { NodeId } from "../base/types.ts";
import type { PeerName } from "../diagnostics/format.ts";
import type { Discovery } from "../discovery/discovery.ts";
import { sleep, type Clock } from "../os/clock.ts";
import { DiskFailure, CorruptionError } from "../os/disk.ts";
import type { NodeHello } from "../protocol/hello.ts";
import type { Request } from "../protocol/requests.ts";
import type { Core } from "../raft/core.ts";
import type { LogStore } from "../storage/log/store.ts";
import type { Endpoint } from "../transport/endpoint.ts";
import type { UdpSocket } from "../transport/types.ts";
import { resolveIdConflict } from "./bootstrap/id-conflict.ts";
import { formatDiskFailure, type DataDirectory } from "./data-directory.ts";
import type { NodeEnd, Emit } from "./events.ts";
import type { Peers } from "./peers.ts";
import type { LoopScheduler } from "./scheduler.ts";
import type { SelfDescription } from "./self-description.ts";
import { StartError, type NodeOptions } from "./types.ts";

/** A fresh node whose id another one keeps ends after this: all founders have met both by then. */
export const ID_CONFLICT_EXIT_DELAY_MS = 1_000;

/** A handover on stop may take this long; then the node goes without. */
const TRANSFER_TIMEOUT_MS = 1_500;

/** How often a leader that hands over looks whether another leads. */
const TRANSFER_POLL_INTERVAL_MS = 5;

/** The dependencies of `Shutdown`. */
export interface ShutdownDependencies {
  readonly options: Pick<NodeOptions, "dataDir" | "beforeStop">;
  readonly clock: Clock;
  readonly socket: Pick<UdpSocket, "close">;
  readonly endpoint: Pick<Endpoint, "connections" | "send" | "flush">;
  readonly peers: Pick<Peers, "findFreeId" | "isAnyMemberConnected">;
  readonly directory: Pick<DataDirectory, "identity" | "close" | "abandon">;
  readonly scheduler: Pick<LoopScheduler, "schedule" | "stop">;
  readonly description: Pick<SelfDescription, "hello">;
  /** Returns the discovery service, or null until its sockets are open. */
  readonly discovery: () => Pick<Discovery, "announce" | "close"> | null;
  /** Returns the Raft core, or undefined while this node has no replica. */
  readonly core: () => Core | undefined;
  /** Returns the log, or undefined while this node has no replica. */
  readonly log: () => Pick<LogStore, "close"> | undefined;
  readonly emit: Emit;
}

export class Shutdown {
  readonly ended: Promise<NodeEnd>;
  /** It takes no more requests, and says goodbye. */
  isShuttingDown = false;
  isClosed = false;
  readonly #deps: ShutdownDependencies;
  #resolveEnded: (end: NodeEnd) => void = () => {};

  constructor(deps: ShutdownDependencies) {
    this.#deps = deps;
    this.ended = new Promise((resolve) => {
      this.#resolveEnded = resolve;
    });
  }

  /** By whoever runs this node. */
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

  /** By an operator elsewhere. */
  handleStopRequest(
    { by, kill, asLeader }: Extract<Request, { type: "stop" }>,
    address: Address,
  ): void {
    const { emit, endpoint, clock } = this.#deps;
    emit({ type: "stop requested", requestedBy: by, address, kill, asLeader });
    endpoint.flush(clock.monotonicMs());
    clock.defer(() => void (kill ? this.close({ type: "killed" }) : this.stop()));
  }

  /** By what was thrown in it. */
  fail(error: unknown): Promise<void> {
    return this.close(errorToNodeEnd(error, this.#deps.options.dataDir));
  }

  /** By another process that claims its id, unless this one keeps it. Of two fresh ones the loser
   *  stays for a moment: the other founders may be signing with it, and those who meet it must hear
   *  its goodbye. `isRepeated`: the claim was heard before. */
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
    const { clock, directory, peers, emit } = this.#deps;
    const { id, userHost, dataDir } = remote;
    const peer: PeerName = { id, userHost, address, dataDir };
    if (keepsId)
      return emit({
        type: "diagnostic",
        diagnostic: { type: "second node", peer },
        durationSeconds: 0,
      });
    const sinceMs = clock.wallMs() - remote.uptimeMs;
    const record = remote.bootstrapRecord ?? directory.identity.bootstrapRecord;
    const freeId = peers.findFreeId(record);
    const diagnostic = {
      type: "id in use",
      peer,
      sinceMs,
      freeId,
      founded: record !== null,
    } as const;
    emit({ type: "diagnostic", diagnostic, durationSeconds: 0 });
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

  /** Orders a transfer and waits for it. The new leader, or null when nobody could take over in
   *  time. */
  async transferLeadership(core: Core): Promise<NodeId | null> {
    const { clock, peers, scheduler } = this.#deps;
    const startedMs = clock.monotonicMs();
    if (core.transferLeadership(null, startedMs).to === null) return null;
    scheduler.schedule();
    while (clock.monotonicMs() - startedMs < TRANSFER_TIMEOUT_MS) {
      if (this.isClosed || !peers.isAnyMemberConnected()) return null;
      if (core.role !== "leader" && core.leader !== null) return core.leader;
      // The one that was under way, or this one, may have gone to a node that died.
      if (core.transferLeadership(null, clock.monotonicMs()).ok) scheduler.schedule();
      await sleep(clock, TRANSFER_POLL_INTERVAL_MS);
    }
    return null;
  }

  /** Whoever hears it counts on this process no longer. Clients, too: the answer to whoever ordered
   *  a stop may be lost. */
  #notifyPeers(reason: string): void {
    const { endpoint, clock } = this.#deps;
    for (const connection of endpoint.connections())
      endpoint.send(connection, { type: "shutdown", reason });
    endpoint.flush(clock.monotonicMs());
    this.#deps.discovery()?.announce();
  }

  /** Lets go of everything, at once. */
  async close(end: NodeEnd): Promise<void> {
    if (this.isClosed) return;
    this.isClosed = true;
    const { scheduler, socket, directory, options } = this.#deps;
    scheduler.stop();
    try {
      await this.#deps.discovery()?.close();
      await socket.close();
      this.#deps.log()?.close();
      // Others may have just signed with this node: what it is stays on its disk.
      if (end.type === "stopped" || end.type === "id in use") directory.close();
      this.#resolveEnded(end);
    } catch (error) {
      this.#resolveEnded(end.type === "stopped" ? errorToNodeEnd(error, options.dataDir) : end);
    } finally {
      directory.abandon();
    }
  }
}

/** The end of a node in which `error` was thrown: its disk's, or a bug of ours. */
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
