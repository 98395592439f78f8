/**
 * Checks the terms that the Raft core holds in memory against the stored records.
 *
 * The core decides by index and term, and never reads a record. With a wrong term in memory, it
 * could truncate entries that it has acknowledged, or send a wrong `prevLogTerm`. Each record
 * contains its own term, protected by its checksum. The replica therefore reads the record before
 * it acts on a term mismatch. Mismatches are rare, so the check is cheap. See "Storage faults" in
 * src/raft/README.md.
 */

import { assert } from "../../base/assert.ts";
import type { LogIndex, Term } from "../../base/types.ts";
import { termOf } from "../../formats/record.ts";
import type { Core } from "../../raft/core.ts";
import type { DiskLog } from "../../storage/log/disk-log.ts";

/**
 * Stops the node with a failed assertion if the stored record at `index` has a different term than
 * the Raft core assumes. Does nothing if the record cannot be read, or if corruption has left the
 * core with only estimated terms.
 */
export function assertStoredTermMatches(core: Core, log: DiskLog, index: LogIndex): void {
  const read = core.isLogStateKnown ? log.read(index, 1) : null;
  if (read !== null) assertTermMatches(core, index, termOf(read.bytes));
}

/**
 * Stops the node with a failed assertion if `term`, which the caller has read from the stored
 * record at `index`, differs from the term that the Raft core assumes.
 */
export function assertTermMatches(core: Core, index: LogIndex, term: Term): void {
  const coreTerm = core.termAt(index);
  assert(
    coreTerm === undefined || coreTerm === term,
    `the files of this node contradict each other: entry ${index} is stored with term ${term}, but the log's metadata says term ${coreTerm}. ` +
      "The node stopped without truncating or sending any entry. Wipe this node with --save-old, and replace it as a member",
  );
}
