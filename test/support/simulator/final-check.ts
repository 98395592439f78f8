/** What clients were told, held against the log as disks hold it in the end. */

import { digestOfRange, digestPrefixes, type FinalLog } from "./history.ts";
import type { Observations } from "./invariants/invariant.ts";
import { checkHistory } from "./linearizability.ts";
import type { DurableRecord } from "./record-tree.ts";
import type { Workload } from "./workload.ts";

/** Every broken promise as a sentence. */
export function checkClientHistory(
  workload: Workload,
  observations: Observations,
): readonly string[] {
  const violations: string[] = [...workload.violations];
  const last = longestLogTip(observations);
  const log = toFinalLog(last);
  violations.push(...checkHistory(workload.operations, log));
  const prefixes = digestPrefixes(log);
  for (const { client, node, from, index, count, digest } of workload.staleReads) {
    const to = index ?? 0;
    const isPrefix =
      count === to - from + 1 &&
      (count === 0 || (to <= log.length && digestOfRange(prefixes, from, to) === digest));
    if (!isPrefix)
      violations.push(
        `${client} read ${from}..${to} at node ${node ?? "any"}: no prefix of the log`,
      );
  }
  return violations;
}

/** The longest durable log that holds everything committed. */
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
  // Where a log begins above 1, nobody sent what is gone.
  return Array.from(log, (payload) => payload ?? null);
}
