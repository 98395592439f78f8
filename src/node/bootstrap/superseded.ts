/**
 * What people are told at a member whose cluster was founded anew without it: what only it holds,
 * and how to read that.
 */

import type { LogIndex, MonotonicMs } from "../../base/types.ts";
import type { Fact } from "../../diagnostics/diagnostics.ts";
import type { Clock } from "../../os/clock.ts";
import { readRecordHeader } from "../../protocol/record.ts";
import { clusterIdOf } from "../../storage/directory/cluster-id.ts";
import type { LogStore } from "../../storage/log/store.ts";
import type { Endpoint } from "../../transport/endpoint.ts";
import type { DataDirectory } from "../data-directory.ts";
import type { ResponseHandler, OutgoingRequests } from "../outgoing-requests.ts";
import type { NodeOptions } from "../types.ts";
import type { KnownSuccessor } from "./successors.ts";

/** The child is asked again while nobody has answered. */
const RETRY_INTERVAL_MS = 1_000;

/** The dependencies of `SupersededReport`. */
export interface SupersededReportDependencies {
  readonly options: Pick<NodeOptions, "id" | "dataDir">;
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly endpoint: Pick<Endpoint, "nodes">;
  readonly outgoing: Pick<OutgoingRequests, "send">;
  readonly directory: Pick<DataDirectory, "clusterId">;
  /** Returns the log, or undefined while this node has no replica. */
  readonly log: () => Pick<LogStore, "lastIndex" | "checksumAt"> | undefined;
}

export class SupersededReport {
  readonly #deps: SupersededReportDependencies;
  /** Up to there the child has what this log has; null: not known, or it differs before. */
  #lastCommonIndex: LogIndex | null = null;
  #isCompared = false;
  #nextRequestMs: MonotonicMs = -Infinity;

  constructor(deps: SupersededReportDependencies) {
    this.#deps = deps;
  }

  /** Call about ten times a second. */
  diagnostics({ clusterId }: KnownSuccessor): readonly Fact[] {
    const { options, directory } = this.#deps;
    if (!this.#isCompared) this.#compareWithSuccessor(clusterId);
    const lastIndex = this.#deps.log()?.lastIndex ?? 0;
    const lastCommonIndex = this.#lastCommonIndex;
    const entries = lastCommonIndex === null ? null : lastIndex - lastCommonIndex;
    const { id, dataDir } = options;
    const from = (lastCommonIndex ?? 0) + 1;
    const own = directory.clusterId ?? "";
    return [{ type: "left behind", id, own, child: clusterId, entries, from, dataDir }];
  }

  /** The same chain at an index means the same entries up to there. A log that ends earlier than
   *  the other one proves nothing by that. */
  #compareWithSuccessor(clusterId: KnownSuccessor["clusterId"]): void {
    const { endpoint, outgoing, clock } = this.#deps;
    const log = this.#deps.log();
    const nowMs = clock.monotonicMs();
    if (log === undefined || nowMs < this.#nextRequestMs) return;
    for (const connection of endpoint.nodes()) {
      const { bootstrapRecord } = connection.remote.hello;
      if (bootstrapRecord === null || clusterIdOf(bootstrapRecord) !== clusterId) continue;
      const from = Math.min(log.lastIndex, bootstrapRecord.predecessor?.index ?? 0);
      const local = log.checksumAt(from);
      // It is looked for meanwhile.
      if (local === undefined) return;
      const request = { type: "read", from, maxBytes: 1, consistency: "stale", waitMs: 0 } as const;
      this.#nextRequestMs = nowMs + RETRY_INTERVAL_MS;
      const onResponse: ResponseHandler = (response) => {
        if (response?.type !== "records" || response.bytes.length === 0) return;
        const header = readRecordHeader(response.bytes, 0);
        this.#isCompared = true;
        if (typeof header !== "string" && header.checksum === local.checksum)
          this.#lastCommonIndex = from;
      };
      outgoing.send(connection, request, onResponse, this.#nextRequestMs);
      return;
    }
  }
}
