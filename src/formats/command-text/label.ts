/** Describes a log entry for the web UI, by its kind and the beginning of its text. */

import type { LogIndex, Term } from "../../base/types.ts";
import { isInternalCommand } from "../kv/commands.ts";
import type { ENTRY_KINDS, RecordKind } from "../record.ts";
import { type EntryLabel, MAX_LABEL_BYTES } from "../trace/events.ts";
import { formatCommandLabel } from "./command.ts";
import { beginningOf } from "./excerpt.ts";

const decoder = new TextDecoder();

/**
 * Returns the label of an entry. A node and the web UI both call this function, so that an entry
 * looks the same whether the node has reported it or the web UI has read it from the log.
 */
export function labelOfEntry(
  index: LogIndex,
  term: Term,
  kind: (typeof ENTRY_KINDS)[RecordKind],
  payload: Uint8Array,
): EntryLabel {
  if (kind === "entry")
    return { index, term, kind, text: decoder.decode(beginningOf(payload, MAX_LABEL_BYTES)) };
  if (kind !== "command") return { index, term, kind, text: "" };
  const text = formatCommandLabel(payload);
  return { index, term, kind: isInternalCommand(payload) ? "internal" : kind, text };
}
