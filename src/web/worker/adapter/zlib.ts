/** Replaces `node:zlib`, of which the storage needs only the checksum. */

import { buf, str } from "crc-32";

/** Returns the unsigned CRC-32 of bytes or of a text in UTF-8, continuing from `previous`. */
export function crc32(data: Uint8Array | string, previous = 0): number {
  return (typeof data === "string" ? str(data, previous) : buf(data, previous)) >>> 0;
}
