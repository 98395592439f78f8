/** Rebuilds the state. */

import { CorruptionError } from "../../os/disk.ts";
import { readControlCommand, NO_COMMAND, RECORD_KIND } from "../../protocol/record.ts";
import { ReplicatedState } from "../../state/replicated-state.ts";
import { termAtIndex } from "../../state/terms.ts";
import type { SegmentFile } from "./segment-file.ts";
import type { SegmentScan } from "./segment-scan.ts";

export interface ReplayedState {
  readonly state: ReplicatedState;
  readonly isStateKnown: boolean;
}

/** From the last head that carries derived values: that is the last segment's, unless damage was
 *  being waited out. */
export function replayState(
  segments: readonly SegmentFile[],
  last: SegmentFile,
  lastScan: SegmentScan,
  maxSessions: number,
): ReplayedState {
  const from = segments.findLastIndex((segment) => segment.header.snapshot !== null);
  const head = segments[from]?.readFullHeader().snapshot;
  if (head === undefined || head === null)
    throw new CorruptionError(
      "no segment header contains a snapshot of the earlier state",
      last.name,
      68,
    );
  const earlier = segments.slice(0, from).flatMap((segment) => segment.header.snapshot ?? []);
  const base = segments[0]?.firstIndex ?? 1;
  const baseTerm = segments[0]?.header.termBefore ?? 0;
  const snapshots = [...earlier, head];
  const termRuns = snapshots
    .flatMap((entry) => entry.termRuns)
    .filter((run) => run.firstIndex >= base);
  // A term that began before the log does is told by heads that are gone.
  const continuesBaseTerm = baseTerm > 0 && from > 0 && termRuns[0]?.firstIndex !== base;
  if (continuesBaseTerm) termRuns.unshift({ firstIndex: base, term: baseTerm });
  // The first head may be another member's: then the next one tells of older members again.
  const recorded = snapshots
    .flatMap((entry) => entry.configurations)
    .toSorted((a, b) => a.index - b.index);
  const unique = recorded.filter(
    ({ index }, at) => recorded.findIndex((other) => other.index === index) === at,
  );
  const activeAtBase = unique.findLastIndex((entry) => entry.index < base);
  const configurations = unique.slice(Math.max(0, activeAtBase));
  const state = new ReplicatedState({ ...head, termRuns, configurations }, maxSessions);
  let isStateKnown = true;
  for (const segment of segments.slice(from)) {
    const scan = segment === last ? lastScan : segment.scan();
    if (scan.corruptRanges.length > 0) isStateKnown = false;
    for (const { header: record, offset } of scan.records) {
      const isCommand = record.kind !== RECORD_KIND.user && record.kind !== RECORD_KIND.noop;
      const decision = isCommand
        ? readControlCommand(record.kind, segment.open().readSync(offset, record.bytes), 0)
        : NO_COMMAND;
      if (typeof decision === "string") throw new CorruptionError(decision, segment.name, offset);
      state.apply(record, decision);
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
  return { state, isStateKnown: isStateKnown };
}

/** What only a bug can have written, of this version or an earlier one. The simulator looks for
 *  this text. */
export const CONTRADICTION_REASON = "segment headers contradict each other";

/** Each head names the term of the entry in front of it, and all of them tell where terms begin:
 *  that must agree, or a node would vote by a wrong last term. A head that was written while damage
 *  hid entries names a guess. */
function checkHeaderTerms(
  segments: readonly SegmentFile[],
  termRuns: ReplicatedState["termRuns"],
): void {
  const baseTerm = segments[0]?.header.termBefore ?? 0;
  for (const { header: head, name } of segments) {
    const recorded = termAtIndex(termRuns, head.firstIndex - 1, baseTerm);
    if (head.snapshot === null || recorded === head.termBefore) continue;
    const entry = `entry ${head.firstIndex - 1} has term ${head.termBefore}`;
    const reason = `${CONTRADICTION_REASON}: ${entry} in this header, but term ${recorded} in earlier ones`;
    throw new CorruptionError(reason, name, 0);
  }
}
