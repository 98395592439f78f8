/**
 * Builds the diagnostic for a member whose cluster has been replaced by a restored or recovered
 * one. The diagnostic tells the user which entries exist only in this member's log.
 */

import type { LogIndex, MonotonicMs } from "../../base/types.ts";
import type { Diagnostic } from "../../diagnostics/diagnostics.ts";
import type { Clock } from "../../base/os/clock.ts";
import { readRecordHeader } from "../../formats/record.ts";
import { clusterIdOf } from "../../formats/cluster-id.ts";
import type { DiskLog } from "../../storage/log/disk-log.ts";
import type { Endpoint } from "../../network/transport/endpoint.ts";
import type { DataDirectory } from "../data-directory.ts";
import type { ResponseHandler, OutgoingRequests } from "../outgoing-requests.ts";
import type { NodeOptions } from "../types.ts";
import type { KnownSuccessor } from "./successors.ts";

/**
 * The interval at which the read request to the successor cluster is repeated until it is answered.
 */
const RETRY_INTERVAL_MS = 1_000;

/** The dependencies of `SupersededReport`. */
export interface SupersededReportDependencies {
  readonly options: Pick<NodeOptions, "id" | "dataDir">;
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly endpoint: Pick<Endpoint, "nodes">;
  readonly outgoing: Pick<OutgoingRequests, "send">;
  readonly directory: Pick<DataDirectory, "clusterId">;
  /** Returns the log, or undefined while this node has no replica. */
  readonly log: () => Pick<DiskLog, "lastIndex" | "checksumAt"> | undefined;
}

/** Compares the local log with that of the successor cluster, and reports the difference. */
export class SupersededReport {
  readonly #deps: SupersededReportDependencies;
  /**
   * The index up to which the successor's log equals the local log. Null if this is unknown, or if
   * the logs differ at an earlier index.
   */
  #lastCommonIndex: LogIndex | null = null;
  #isCompared = false;
  #nextRequestMs: MonotonicMs = -Infinity;

  constructor(deps: SupersededReportDependencies) {
    this.#deps = deps;
  }

  /**
   * Returns the diagnostic for the given successor cluster. Call this method periodically, because
   * it also retries the comparison of the logs.
   */
  diagnostics({ clusterId }: KnownSuccessor): readonly Diagnostic[] {
    const { options, directory } = this.#deps;
    if (!this.#isCompared) this.#compareWithSuccessor(clusterId);
    const lastIndex = this.#deps.log()?.lastIndex ?? 0;
    const lastCommonIndex = this.#lastCommonIndex;
    const entries = lastCommonIndex === null ? null : lastIndex - lastCommonIndex;
    const { id } = options;
    const own = directory.clusterId ?? "";
    return [{ type: "superseded", id, clusterId: own, successor: clusterId, entries }];
  }

  /**
   * Reads the last record that both logs should share from a node of the successor, and compares
   * the checksums. Checksums are chained, so a match proves that all earlier entries are equal too.
   */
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
      // The log is still reading that record from disk, so try again on the next call.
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
