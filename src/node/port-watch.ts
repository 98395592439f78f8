/**
 * Keeps the records of the members' TCP ports (see protocol/ports.ts) in the identity file.
 *
 * Ports change only with a restart, so a node asks each process of a member for its status report
 * once, and again after each membership change. Records spread to new members in the same way.
 */

import type { BootId, LogIndex, MonotonicMs, NodeId, NodeIdentity } from "../base/types.ts";
import {
  findUnservedPort,
  PORT_OPTIONS,
  type PortRecord,
  type PortSetting,
} from "../protocol/ports.ts";
import type { Core } from "../raft/core.ts";
import type { DataDirectory } from "./data-directory.ts";
import type { OutgoingRequests, ResponseHandler } from "./outgoing-requests.ts";
import type { Peers } from "./peers.ts";

/** The time after which a request for a status report is sent again. */
const REPORT_TIMEOUT_MS = 2_000;

/** The dependencies of `PortWatch`. */
export interface PortWatchDependencies {
  readonly self: Pick<NodeIdentity, "id" | "incarnation">;
  /** The ports of this start. If it is undefined, the node keeps no records. */
  readonly ports: readonly PortSetting[] | undefined;
  readonly directory: Pick<DataDirectory, "identity" | "rememberClientPorts">;
  readonly peers: Pick<Peers, "connectionTo">;
  readonly outgoing: Pick<OutgoingRequests, "send">;
  /** Returns the Raft core, or undefined while this node has no replica. */
  readonly core: () => Pick<Core, "configuration"> | undefined;
}

/** Records this node's ports, and learns those of the other members. */
export class PortWatch {
  readonly #deps: PortWatchDependencies;
  /** The process of each member that was last asked, and the configuration at that time. */
  readonly #asked = new Map<NodeId, { readonly bootId: BootId; readonly index: LogIndex }>();

  constructor(deps: PortWatchDependencies) {
    this.#deps = deps;
    const { id, incarnation } = deps.self;
    if (deps.ports !== undefined)
      this.#merge(deps.ports.map((port) => ({ id, incarnation, ...port })));
  }

  /** Asks the members that have restarted or joined for their records. Call periodically. */
  tick(nowMs: MonotonicMs): void {
    const { self, ports, peers, outgoing, core } = this.#deps;
    const configuration = core()?.configuration;
    if (ports === undefined || configuration === undefined) return;
    for (const { id, incarnation } of configuration.members) {
      const connection = id === self.id ? undefined : peers.connectionTo(id, incarnation);
      if (connection?.remote.kind !== "node") continue;
      const asked = { bootId: connection.remote.identity.bootId, index: configuration.index };
      const previous = this.#asked.get(id);
      if (previous?.bootId === asked.bootId && previous.index === asked.index) continue;
      const onResponse: ResponseHandler = (response) => {
        if (response?.type !== "status") return void this.#asked.delete(id);
        const records = response.report.ports?.records ?? [];
        const own = records.filter((record) => record.incarnation === incarnation);
        this.#merge(own, records);
      };
      const request = { type: "status", targetId: null } as const;
      if (outgoing.send(connection, request, onResponse, nowMs + REPORT_TIMEOUT_MS))
        this.#asked.set(id, asked);
    }
    this.#merge([]);
  }

  /**
   * Adds records, and drops those of removed members and of predecessors that no longer matter.
   *
   * @param firstHand - The records that a node has about itself. They replace the stored ones.
   * @param secondHand - Records that are used only if none is stored, because they may be older.
   */
  #merge(firstHand: readonly PortRecord[], secondHand: readonly PortRecord[] = []): void {
    const { self, directory, core } = this.#deps;
    const all = [...firstHand, ...directory.identity.clientPorts, ...secondHand];
    const members = core()?.configuration.members ?? [];
    // Until the log is open and names this node, the configuration may lack current members.
    const isCurrent = members.some(({ incarnation }) => incarnation === self.incarnation);
    const ids = new Set([self.id, ...(isCurrent ? members : all).map(({ id }) => id)]);
    const records = [...ids]
      .sort((a, b) => a - b)
      .flatMap((id) => {
        const known = isCurrent ? members.find((member) => member.id === id) : undefined;
        const node = id === self.id ? self : known;
        if (node === undefined) return directory.identity.clientPorts.filter((it) => it.id === id);
        return PORT_OPTIONS.flatMap((option) => [
          all.find(
            (it) => it.incarnation === node.incarnation && it.id === id && it.option === option,
          ),
          findUnservedPort(all, node, option),
        ]);
      });
    directory.rememberClientPorts(records.filter((record) => record !== undefined));
  }
}
