/**
 * What the core remembers of terms, held against the records themselves.
 *
 * The core decides by (index, term) and never reads a record, so a wrong memory of terms would make
 * it truncate what it acknowledged, or name a wrong term in front of what it sends. A record says
 * its own term, under its chain. So before anything follows from two terms that differ, the record
 * is asked; that is rare, and costs nothing else. The argument is in src/raft/README.md.
 */

import { assert } from "../../base/assert.ts";
import type { LogIndex, Term } from "../../base/types.ts";
import { termOf } from "../../protocol/record.ts";
import type { Core } from "../../raft/core.ts";
import type { LogStore } from "../../storage/log/store.ts";

/** Ends this node, as a bug does, when its own record at `index` is of another term than its core
 *  remembers. Says nothing where the terms are a guess, or the record cannot be read. */
export function assertStoredTermMatches(core: Core, log: LogStore, index: LogIndex): void {
  const read = core.areTermsKnown ? log.read(index, 1) : null;
  if (read !== null) assertTermMatches(core, index, termOf(read.bytes));
}

/** The same for a record that was read already and is of `term`. */
export function assertTermMatches(core: Core, index: LogIndex, term: Term): void {
  const coreTerm = core.termAt(index);
  assert(
    coreTerm === undefined || coreTerm === term,
    `the files of this node contradict each other: entry ${index} is stored with term ${term}, but the log's metadata says term ${coreTerm}. ` +
      "The node stopped without truncating or sending any entry. Wipe this node and replace it as a member",
  );
}
