/**
 * Defines the invariants of the store that concern the log and the nodes. Its services are checked
 * by store-workload.ts.
 */

import type { LogIndex } from "../../../../src/base/types.ts";
import { RECORD_KIND } from "../../../../src/protocol/record.ts";
import type { StateMachineRow } from "../../../../src/protocol/state-machines.ts";
import type { PrefixedPayload } from "../record-tree.ts";
import {
  firstNeededIndexOf,
  formatRows,
  type Rows,
  rowsAfter,
  TableCache,
} from "../state-machine-table.ts";
import type { Invariant } from "./invariant.ts";

/**
 * Checks that the table of each node is the one that results from the node's whole log, although
 * the node has rolled back records, restarted from a segment header or installed a snapshot.
 */
export const stateMachineTables: Invariant = {
  name: "State machine table",
  createCheck({ cluster, disks }) {
    const tables = new TableCache(cluster.plan.limits.firstIndex ?? 1);
    return {
      onStateChange({ id }, { core, log }) {
        if (!log.isStateKnown || !core.isLogStateKnown) return null;
        const { lastIndex, lastChecksum } = log;
        // A record that is not durable on any disk yet is checked after its sync.
        const tip = disks.tree.find(lastIndex, core.termAt(lastIndex) ?? 0, lastChecksum);
        const expected = tip === null ? null : tables.rowsAt(tip);
        const { rows } = log.state.summary.stateMachines;
        if (expected === null || formatRows(rows) === formatRows(expected)) return null;
        return `node ${id} has the table ${formatRows(rows)} at index ${lastIndex}, but its log results in ${formatRows(expected)}`;
      },
    };
  },
};

/**
 * Checks that the committed log always has what a new replica needs. No trim passes the latest
 * snapshot of a state machine, and all chunks of that snapshot lie between S and E.
 */
export const replicaCanStart: Invariant = {
  name: "A new replica can start",
  createCheck() {
    let rows: Rows = [];
    /** The committed chunks, by the ID of their attempt. */
    const attempts = new Map<number, PrefixedPayload[]>();
    return {
      onCommit({ newRecords }) {
        for (const record of newRecords) {
          const { header, firstEntry, prefixedPayloads } = record;
          for (const chunk of header.kind === RECORD_KIND.chunk ? prefixedPayloads : [])
            attempts.set(chunk.senderId, [...(attempts.get(chunk.senderId) ?? []), chunk]);
          rows = rowsAfter(rows, record);
          for (const row of rows) {
            const violation =
              row.snapshot?.recordIndex === header.firstIndex
                ? checkChunks(row, attempts.get(row.snapshot.attemptId) ?? [])
                : checkTrim(row, header.firstIndex, firstEntry ?? 0);
            if (violation !== null) return violation;
          }
        }
        return null;
      },
    };
  },
};

function checkTrim(row: StateMachineRow, index: LogIndex, firstEntry: LogIndex): string | null {
  if (firstEntry <= firstNeededIndexOf(row)) return null;
  return `entry ${index} trims the entries before ${firstEntry}, but state machine "${row.name}" needs those from ${firstNeededIndexOf(row)} on`;
}

function checkChunks(row: StateMachineRow, chunks: readonly PrefixedPayload[]): string | null {
  const readable = chunks.filter(
    ({ id, index }) => id === row.id && index >= firstNeededIndexOf(row),
  );
  // A store service sends a chunk again if a change of leader has left its fate unknown.
  const sizes = new Map(readable.map(({ counter, content }) => [counter, content.length]));
  const bytes = [...sizes.values()].reduce((sum, size) => sum + size, 0);
  const counters = [...sizes.keys()].sort((a, b) => a - b);
  if (bytes === row.snapshot?.bytes && counters.every((counter, at) => counter === at)) return null;
  return `the snapshot of ${formatRows([row])} is incomplete: the log has the chunks [${counters.join(", ")}] with ${bytes} bytes`;
}
