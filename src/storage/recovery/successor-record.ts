/**
 * Appends the first record of a restored or recovered cluster. formats/successor.ts
 * explains why this record skips indexes and terms.
 */

import type { BootstrapRecord, Predecessor, Term, WallMs } from "../../base/types.ts";
import { CorruptionError } from "../../base/os/disk.ts";
import { encodeSuccessor } from "../../formats/control-command.ts";
import { encodePayloads, encodeRecord, NO_CLIENT, RECORD_KIND } from "../../formats/record.ts";
import type { DiskLog } from "../log/disk-log.ts";
import { initialStateOf } from "../directory/initial-state.ts";

/** The number of terms that a restored or recovered cluster skips after the old cluster's term. */
const SUCCESSOR_TERM_GAP = 1_000;

/**
 * Appends the first record of a restored or recovered cluster, unless the log already has it.
 *
 * @param term - The node's current term.
 * @param timeMs - The timestamp of the newest record in the log.
 * @throws {CorruptionError} If the inherited log is incomplete.
 */
export function maybeAppendSuccessorRecord(
  log: DiskLog,
  bootstrapRecord: BootstrapRecord,
  term: Term,
  timeMs: WallMs,
): void {
  const { predecessor } = bootstrapRecord;
  if (predecessor === null || log.lastIndex > predecessor.index) return;
  if (log.lastChecksum !== predecessor.checksum) {
    const reason = `the log ends at index ${log.lastIndex}, but entries up to ${predecessor.index} had been synced to disk`;
    throw new CorruptionError(reason, log.activeSegmentName, 0);
  }
  log.append(encodeSuccessorRecord({ ...bootstrapRecord, predecessor }, term, timeMs));
}

/** Encodes the record that {@link maybeAppendSuccessorRecord} appends, from the same arguments. */
export function encodeSuccessorRecord(
  bootstrapRecord: BootstrapRecord & { readonly predecessor: Predecessor },
  term: Term,
  timeMs: WallMs,
): Uint8Array {
  const { predecessor } = bootstrapRecord;
  const { members = [] } = initialStateOf(bootstrapRecord).configurations[0] ?? {};
  const fields = {
    firstIndex: predecessor.index + 1,
    term: Math.max(term, predecessor.term) + SUCCESSOR_TERM_GAP,
    kind: RECORD_KIND.successor,
    timeMs,
    clientId: NO_CLIENT,
    firstSequence: 0,
  };
  const payload = encodeSuccessor(predecessor, members);
  return encodeRecord(fields, encodePayloads([payload]), predecessor.checksum);
}
