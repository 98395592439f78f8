/**
 * Defines the invariants of the store that concern the log and the nodes. Its services are checked
 * by store-workload.ts.
 */

import type { LogIndex } from "../../../../src/base/types.ts";
import { RECORD_KIND } from "../../../../src/formats/record.ts";
import { type SnapshotChunk, decodeChunk } from "../../../../src/formats/store-log.ts";
import {
  firstNeededIndexOf,
  formatStart,
  NO_START,
  startAfter,
  StartCache,
  type StoreStart,
} from "../store-start.ts";
import type { Invariant } from "./invariant.ts";

/**
 * Checks that each node has the start of the store that results from its whole log, although
 * the node has rolled back records, restarted from a segment header or installed a snapshot.
 */
export const storeStart: Invariant = {
  name: "Start of the store",
  createCheck({ cluster, disks }) {
    const starts = new StartCache(cluster.plan.limits.firstIndex ?? 1);
    return {
      onStateChange({ id }, { core, log }) {
        if (!log.isStateKnown || !core.isLogStateKnown) return null;
        const { lastIndex, lastChecksum } = log;
        // A record that is not durable on any disk yet is checked after its sync.
        const tip = disks.tree.find(lastIndex, core.termAt(lastIndex) ?? 0, lastChecksum);
        const expected = tip === null ? null : starts.startAt(tip);
        const { store } = log.state.summary;
        if (expected === null || formatStart(store) === formatStart(expected)) return null;
        return `node ${id} has the store ${formatStart(store)} at index ${lastIndex}, but its log results in ${formatStart(expected)}`;
      },
    };
  },
};

/**
 * Checks that the committed log always has what a new replica needs. No trim passes the latest
 * snapshot of the store, and all chunks of that snapshot lie between S and E.
 */
export const replicaCanStart: Invariant = {
  name: "A new replica can start",
  createCheck() {
    let start = NO_START;
    /** The committed chunks, by the ID of their attempt. */
    const attempts = new Map<number, LoggedChunk[]>();
    return {
      onCommit({ newRecords }) {
        for (const record of newRecords) {
          const { header, firstEntry, storePayloads } = record;
          for (const { index, bytes } of header.kind === RECORD_KIND.chunk ? storePayloads : []) {
            const chunk = decodeChunk(bytes);
            if (chunk === null) continue;
            const earlier = attempts.get(chunk.attemptId) ?? [];
            attempts.set(chunk.attemptId, [...earlier, { ...chunk, index }]);
          }
          start = startAfter(start, record);
          const violation =
            start.snapshot?.recordIndex === header.firstIndex
              ? checkChunks(start, attempts.get(start.snapshot.attemptId) ?? [])
              : checkTrim(start, header.firstIndex, firstEntry ?? 0);
          if (violation !== null) return violation;
        }
        return null;
      },
    };
  },
};

type LoggedChunk = SnapshotChunk & { readonly index: LogIndex };

function checkTrim(start: StoreStart, index: LogIndex, firstEntry: LogIndex): string | null {
  if (firstEntry <= firstNeededIndexOf(start)) return null;
  return `entry ${index} trims the entries before ${firstEntry}, but the store needs those from ${firstNeededIndexOf(start)} on`;
}

function checkChunks(start: StoreStart, chunks: readonly LoggedChunk[]): string | null {
  const readable = chunks.filter(({ index }) => index >= firstNeededIndexOf(start));
  // A store service sends a chunk again if a change of leader has left its fate unknown.
  const sizes = new Map(readable.map(({ counter, content }) => [counter, content.length]));
  const bytes = [...sizes.values()].reduce((sum, size) => sum + size, 0);
  const counters = [...sizes.keys()].sort((a, b) => a - b);
  if (bytes === start.snapshot?.bytes && counters.every((counter, at) => counter === at))
    return null;
  return `the snapshot of the store ${formatStart(start)} is incomplete: the log has the chunks [${counters.join(", ")}] with ${bytes} bytes`;
}
