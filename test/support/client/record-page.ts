/** Builds pages of records whose kinds the test chooses, including kinds of later releases. */

import type { RecordsResponse } from "../../../src/client/read-cursor.ts";
import { readU32 } from "../../../src/formats/bytes.ts";
import { encodePayloads, encodeRecord, type RecordKind } from "../../../src/formats/record.ts";

/** Returns the page that starts at index `from` of a log with one entry of each of `kinds`. */
export function pageOfKinds(kinds: readonly number[], from = 1): RecordsResponse {
  const checksums = [0];
  const records = kinds.map((kind, i) => {
    const fields = { term: 1, timeMs: 1, clientId: "0c".repeat(16), firstSequence: i + 1 };
    const record = encodeRecord(
      { ...fields, firstIndex: i + 1, kind: kind as RecordKind },
      encodePayloads([Uint8Array.of(i)]),
      checksums[i]!,
    );
    checksums.push(readU32(record, 0));
    return record;
  });
  return {
    type: "records",
    bytes: new Uint8Array(Buffer.concat(records.slice(from - 1))),
    firstIndex: from,
    lastIndex: Math.max(kinds.length, from - 1),
    prevChecksum: checksums[from - 1] ?? 0,
    commitIndex: kinds.length,
    staleMs: 0,
    cleanedBefore: 0,
  };
}
