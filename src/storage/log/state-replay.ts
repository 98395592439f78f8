/** Rebuilds the state. */

import { CorruptionError } from "../../os/disk.ts";
import { readControlCommand, NO_COMMAND, RECORD_KIND } from "../../protocol/record.ts";
import { Derived } from "../../state/replicated-state.ts";
import { termInRuns } from "../../state/terms.ts";
import type { SegmentFile } from "./segment-file.ts";
import type { Scan } from "./segment-scan.ts";

export interface Replay {
  readonly derived: Derived;
  readonly derivedKnown: boolean;
}

/** From the last head that carries derived values: that is the last segment's, unless damage was
 *  being waited out. */
export function replayDerived(
  segments: readonly SegmentFile[],
  last: SegmentFile,
  lastScan: Scan,
  sessionsMax: number,
): Replay {
  const from = segments.findLastIndex((segment) => segment.head.derived !== null);
  const head = segments[from]?.wholeHead().derived;
  if (head === undefined || head === null)
    throw new CorruptionError(
      "no segment header contains a snapshot of the earlier state",
      last.name,
      68,
    );
  const earlier = segments.slice(0, from).flatMap((segment) => segment.head.derived ?? []);
  const base = segments[0]?.firstIndex ?? 1;
  const baseTerm = segments[0]?.head.termBefore ?? 0;
  const all = [...earlier, head];
  const runs = all.flatMap((entry) => entry.runs).filter((run) => run.firstIndex >= base);
  // A term that began before the log does is told by heads that are gone.
  const goesOn = baseTerm > 0 && from > 0 && runs[0]?.firstIndex !== base;
  if (goesOn) runs.unshift({ firstIndex: base, term: baseTerm });
  // The first head may be another member's: then the next one tells of older members again.
  const told = all.flatMap((entry) => entry.configurations).toSorted((a, b) => a.index - b.index);
  const each = told.filter(({ index }, at) => told.findIndex((one) => one.index === index) === at);
  const inForce = each.findLastIndex((entry) => entry.index < base);
  const configurations = each.slice(Math.max(0, inForce));
  const derived = new Derived({ ...head, runs, configurations }, sessionsMax);
  let derivedKnown = true;
  for (const segment of segments.slice(from)) {
    const scan = segment === last ? lastScan : segment.scan();
    if (scan.gaps.length > 0) derivedKnown = false;
    for (const { head: record, offset } of scan.records) {
      const decides = record.kind !== RECORD_KIND.user && record.kind !== RECORD_KIND.noop;
      const decision = decides
        ? readControlCommand(record.kind, segment.opened().readSync(offset, record.bytes), 0)
        : NO_COMMAND;
      if (typeof decision === "string") throw new CorruptionError(decision, segment.name, offset);
      derived.advance(record, decision);
    }
    if (segment !== last) segment.close();
  }
  checkHeads(segments, derived.runs);
  const first = derived.runs[0]?.firstIndex ?? lastScan.lastIndex + 1;
  if (derivedKnown && first > base)
    throw new CorruptionError(
      `${CONTRADICTION}: none records the term of entry ${base}`,
      last.name,
      0,
    );
  return { derived, derivedKnown };
}

/** What only a bug can have written, of this version or an earlier one. The simulator looks for
 *  this text. */
export const CONTRADICTION = "segment headers contradict each other";

/** Each head names the term of the entry in front of it, and all of them tell where terms begin:
 *  that must agree, or a node would vote by a wrong last term. A head that was written while damage
 *  hid entries names a guess. */
function checkHeads(segments: readonly SegmentFile[], runs: Derived["runs"]): void {
  const baseTerm = segments[0]?.head.termBefore ?? 0;
  for (const { head, name } of segments) {
    const told = termInRuns(runs, head.firstIndex - 1, baseTerm);
    if (head.derived === null || told === head.termBefore) continue;
    const entry = `entry ${head.firstIndex - 1} has term ${head.termBefore}`;
    const reason = `${CONTRADICTION}: ${entry} in this header, but term ${told} in earlier ones`;
    throw new CorruptionError(reason, name, 0);
  }
}
