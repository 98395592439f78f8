/**
 * What people are told at a member whose cluster was founded anew without it: what only it holds,
 * and how to read that.
 */

import type { LogIndex, MonotonicMs } from "../../base/types.ts";
import type { Fact } from "../../diagnostics/diagnostics.ts";
import { readRecordHeader } from "../../protocol/record.ts";
import { clusterIdOf } from "../../storage/directory/identity.ts";
import type { ResponseHandler } from "../outgoing-requests.ts";
import type { NodeEdges } from "../types.ts";
import type { Child } from "./successors.ts";

/** The child is asked again while nobody has answered. */
const ASK_AGAIN_MS = 1_000;

export class SupersededReport {
  readonly #parts: NodeEdges;
  /** Up to there the child has what this log has; null: not known, or it differs before. */
  #sharedTo: LogIndex | null = null;
  #isCompared = false;
  #askAtMs: MonotonicMs = -Infinity;

  constructor(parts: NodeEdges) {
    this.#parts = parts;
  }

  /** Call about ten times a second. */
  facts({ clusterId }: Child): readonly Fact[] {
    const { options, directory, peers } = this.#parts;
    if (!this.#isCompared) this.#ask(clusterId);
    const lastIndex = peers.membership?.log.lastIndex ?? 0;
    const shared = this.#sharedTo;
    const entries = shared === null ? null : lastIndex - shared;
    const { id, dataDir } = options;
    const from = (shared ?? 0) + 1;
    const own = directory.clusterId ?? "";
    return [{ type: "left behind", id, own, child: clusterId, entries, from, dataDir }];
  }

  /** The same chain at an index means the same entries up to there. A log that ends earlier than
   *  the other one proves nothing by that. */
  #ask(clusterId: Child["clusterId"]): void {
    const { endpoint, peers, outgoing, clock } = this.#parts;
    const log = peers.membership?.log;
    const nowMs = clock.monotonicMs();
    if (log === undefined || nowMs < this.#askAtMs) return;
    for (const connection of endpoint.nodes()) {
      const { bootstrapRecord: founding } = connection.remote.hello;
      if (founding === null || clusterIdOf(founding) !== clusterId) continue;
      const from = Math.min(log.lastIndex, founding.parent?.index ?? 0);
      const here = log.checksumAt(from);
      // It is looked for meanwhile.
      if (here === undefined) return;
      const request = { type: "read", from, bytesMax: 1, consistency: "stale", waitMs: 0 } as const;
      this.#askAtMs = nowMs + ASK_AGAIN_MS;
      const asker: ResponseHandler = (response) => {
        if (response?.type !== "records" || response.bytes.length === 0) return;
        const there = readRecordHeader(response.bytes, 0);
        this.#isCompared = true;
        if (typeof there !== "string" && there.chain === here.checksum) this.#sharedTo = from;
      };
      outgoing.send(connection, request, asker, this.#askAtMs);
      return;
    }
  }
}
