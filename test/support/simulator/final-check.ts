/** Checks the responses that clients received against the log on the disks at the end of a run. */

import { digestOfRange, digestPrefixes, type FinalLog, type Operation } from "./history.ts";
import type { Observations } from "./invariants/invariant.ts";
import { checkHistory } from "./linearizability.ts";
import { type DurableRecord, payloadHash } from "./record-tree.ts";
import type { Workload } from "./workload.ts";

/**
 * Checks that the workload's history is linearizable and that its stale reads match the final log.
 * Returns a description of each violation.
 */
export function checkClientHistory(
  workload: Workload,
  observations: Observations,
): readonly string[] {
  const violations: string[] = [...workload.violations];
  const last = longestLogTip(observations);
  const log = toFinalLog(last);
  violations.push(...checkHistory([...workload.operations, ...proposalsIn(last)], log));
  const prefixes = digestPrefixes(log);
  for (const { client, node, from, index, count, digest } of workload.staleReads) {
    const to = index ?? 0;
    const isPrefix =
      count === to - from + 1 &&
      (count === 0 || (to <= log.length && digestOfRange(prefixes, from, to) === digest));
    if (!isPrefix)
      violations.push(
        `${client} read ${from}..${to} at node ${node ?? "any"}, but saw entries that do not match the final log`,
      );
  }
  return violations;
}

/**
 * Returns a send with an unknown outcome for each entry of state-machine-workload.ts, which checks
 * those entries itself.
 */
function proposalsIn(last: DurableRecord | null): readonly Operation[] {
  const call = { client: "replica", node: null, callNs: 0, returnNs: null, requestId: null };
  const result = { outcome: "unknown", index: null, count: 1, term: null } as const;
  const sends: Operation[] = [];
  for (let record = last; record !== null; record = record.previous)
    for (const { text } of record.namedEntries)
      sends.push({ kind: "send", ...call, ...result, ifLast: null, payloads: [payloadHash(text)] });
  return sends;
}

/** Returns the last record of the longest durable log that contains all committed entries. */
function longestLogTip({ cluster, disks, committed }: Observations): DurableRecord | null {
  let longest = committed.tip;
  for (const machine of cluster.machines.values()) {
    const { log } = disks.of(machine);
    const hasAllCommitted = committed.tip === null || log.at(committed.lastIndex) === committed.tip;
    if (hasAllCommitted && log.lastIndex > (longest?.header.lastIndex ?? 0)) longest = log.tip;
  }
  return longest;
}

function toFinalLog(last: DurableRecord | null): FinalLog {
  const log: (string | null)[] = [];
  for (let record = last; record !== null; record = record.previous)
    for (let entry = 0; entry < record.header.count; entry++)
      log[record.header.firstIndex - 1 + entry] = record.payloads[entry] ?? null;
  // If the log starts after index 1, treat the missing entries as internal, because no client sent
  // them.
  return Array.from(log, (payload) => payload ?? null);
}
