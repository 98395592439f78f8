/**
 * Keeps clients of release 1.0.0 from receiving records that they would report as corrupt.
 *
 * Later clients read with `readAllKinds` and recognize a record from a newer release by themselves
 * (client/read-cursor.ts). This file therefore does not change when a release adds a kind.
 */

import { formatToVersion } from "../protocol/format.ts";
import { readRecordHeader, RECORD_KIND } from "../protocol/record.ts";
import { READ_ALL_KINDS_SINCE } from "../protocol/requests.ts";
import type { Response } from "../protocol/responses.ts";
import { rejection } from "./responses.ts";

/** The highest kind of record that release 1.0.0 can decode. */
const LAST_OLD_KIND = RECORD_KIND.format;

/**
 * Ends a page of records before the first record that release 1.0.0 cannot decode. If that is the
 * first record of the page, returns a rejection whose text the client prints. Returns any other
 * response unchanged.
 */
export function limitForOldClient(response: Response): Response {
  if (response.type !== "records") return response;
  const { bytes } = response;
  for (let offset = 0; offset < bytes.length;) {
    const header = readRecordHeader(bytes, offset);
    // The client reports a malformed record as corrupt, which is correct.
    if (typeof header === "string") break;
    if (header.kind <= LAST_OLD_KIND) offset += header.bytes;
    else if (offset > 0)
      return { ...response, bytes: bytes.subarray(0, offset), lastIndex: header.firstIndex - 1 };
    else
      return rejection(
        "bad request",
        `this client is too old to read the log from index ${header.firstIndex} on; upgrade it to raft ${formatToVersion(READ_ALL_KINDS_SINCE)} or later`,
      );
  }
  return response;
}
