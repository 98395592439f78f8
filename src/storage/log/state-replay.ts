/**
 * Computes the replicated state at startup from the segment headers and the records after the
 * latest snapshot.
 */

import { CorruptionError } from "../../base/os/disk.ts";
import {
  hasControlCommand,
  readControlCommand,
  NO_COMMAND,
} from "../../formats/control-command.ts";
import { ReplicatedState } from "../state/replicated-state.ts";
import { termAtIndex } from "../state/terms.ts";
import type { SegmentFile } from "./segment-file.ts";
import type { SegmentScan } from "./segment-scan.ts";

/** The result of `replayState`. */
export interface ReplayedState {
  readonly state: ReplicatedState;
  /** Whether every record after the snapshot was intact. If false, `state` is incomplete. */
  readonly isStateKnown: boolean;
}

/**
 * Loads the latest snapshot and applies the records after it. That snapshot is in the last segment,
 * unless the last segment was started while the log was corrupt.
 *
 * @throws {CorruptionError} If there is no snapshot, or if the headers contradict each other.
 */
export function replayState(
  segments: readonly SegmentFile[],
  last: SegmentFile,
  lastScan: SegmentScan,
  maxSessions: number,
): ReplayedState {
  const from = segments.findLastIndex((segment) => segment.header.snapshot !== null);
  const latest = segments[from]?.readFullHeader().snapshot;
  if (latest === undefined || latest === null)
    throw new CorruptionError(
      "no segment header contains a snapshot of the earlier state",
      last.name,
      68,
    );
  const earlier = segments.slice(0, from).flatMap((segment) => segment.header.snapshot ?? []);
  const base = segments[0]?.firstIndex ?? 1;
  const baseTerm = segments[0]?.header.termBefore ?? 0;
  const snapshots = [...earlier, latest];
  const termRuns = snapshots
    .flatMap((entry) => entry.termRuns)
    .filter((run) => run.firstIndex >= base);
  // If the first entry's term began in a deleted segment, no remaining header lists that term, so
  // add it.
  const continuesBaseTerm = baseTerm > 0 && from > 0 && termRuns[0]?.firstIndex !== base;
  if (continuesBaseTerm) termRuns.unshift({ firstIndex: base, term: baseTerm });
  // Sort the configurations and remove duplicates. If a repair took the first header from another
  // member, the second header can list older configurations again.
  const recorded = snapshots
    .flatMap((entry) => entry.configurations)
    .toSorted((a, b) => a.index - b.index);
  const unique = recorded.filter(
    ({ index }, i) => recorded.findIndex((other) => other.index === index) === i,
  );
  const activeAtBase = unique.findLastIndex((entry) => entry.index < base);
  const configurations = unique.slice(Math.max(0, activeAtBase));
  const state = new ReplicatedState({ ...latest, termRuns, configurations }, maxSessions);
  let isStateKnown = true;
  for (const segment of segments.slice(from)) {
    const scan = segment === last ? lastScan : segment.scan();
    if (scan.corruptRanges.length > 0) isStateKnown = false;
    for (const { header: record, offset } of scan.records) {
      const command = hasControlCommand(record.kind)
        ? readControlCommand(record.kind, segment.open().readSync(offset, record.bytes), 0)
        : NO_COMMAND;
      if (typeof command === "string") throw new CorruptionError(command, segment.name, offset);
      state.apply(record, command);
    }
    if (segment !== last) segment.close();
  }
  checkHeaderTerms(segments, state.termRuns);
  const first = state.termRuns[0]?.firstIndex ?? lastScan.lastIndex + 1;
  if (isStateKnown && first > base)
    throw new CorruptionError(
      `${CONTRADICTION_REASON}: none records the term of entry ${base}`,
      last.name,
      0,
    );
  return { state, isStateKnown };
}

/**
 * The start of the error message for inconsistent segment headers, which only a bug can cause. The
 * simulator searches for this text.
 */
export const CONTRADICTION_REASON = "segment headers contradict each other";

/**
 * Checks that each header's `termBefore` agrees with the terms listed in all headers. Otherwise the
 * node could vote based on a wrong last term. Headers without a snapshot are skipped, because their
 * `termBefore` is only a guess.
 */
function checkHeaderTerms(
  segments: readonly SegmentFile[],
  termRuns: ReplicatedState["termRuns"],
): void {
  const baseTerm = segments[0]?.header.termBefore ?? 0;
  for (const { header, name } of segments) {
    const recorded = termAtIndex(termRuns, header.firstIndex - 1, baseTerm);
    if (header.snapshot === null || recorded === header.termBefore) continue;
    const entry = `entry ${header.firstIndex - 1} has term ${header.termBefore}`;
    const reason = `${CONTRADICTION_REASON}: ${entry} in this header, but term ${recorded} in earlier ones`;
    throw new CorruptionError(reason, name, 0);
  }
}
