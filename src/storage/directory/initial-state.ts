/** Derives the replicated state of a new cluster from its bootstrap record. */

import type { BootstrapRecord } from "../../base/types.ts";
import { FIRST_FORMAT } from "../../formats/format.ts";
import { NO_REVOCATIONS } from "../../formats/revocations.ts";
import { UNUSED_STORE } from "../../formats/store-log.ts";
import type { Member } from "../../raft/types.ts";
import type { StateSnapshot } from "../state/replicated-state.ts";
import { INITIAL_RETENTION, NO_CLEANING } from "../state/retention.ts";

/**
 * Returns the replicated state before the first log entry, in which all initial members vote.
 *
 * @param firstIndex - The index of that entry. In a test, the earlier ones count as trimmed.
 */
export function initialStateOf(record: BootstrapRecord, firstIndex = 1): StateSnapshot {
  const initialMembers = record.initialMembers.toSorted((a, b) => a.id - b.id);
  const members = initialMembers.map(({ id, incarnation }): Member => ({
    id,
    incarnation,
    role: "voter",
  }));
  return {
    summary: {
      lastClientIndex: 0,
      evictedUpTo: 0,
      ...INITIAL_RETENTION,
      trim: { ...INITIAL_RETENTION.trim, firstEntry: firstIndex },
      cleaning: NO_CLEANING,
      recordBytes: 0,
      clientBytes: 0,
      newestTimeMs: 0,
      format: FIRST_FORMAT,
      store: UNUSED_STORE,
      lastBackup: null,
      revocations: NO_REVOCATIONS,
    },
    termRuns: [],
    configurations: [{ index: 0, members }],
    sessions: new Uint8Array(0),
  };
}
