/** Turns the bytes of a file that a person has saved, on any system, into text. */

import { getBOMEncoding, legacyHookDecode, TextDecoder } from "@exodus/bytes/encoding-lite.js";

/** The length of the longest byte order mark, which is that of UTF-8. */
export const UTF8_MARK_BYTES = 3;

/**
 * Decodes a text file as the WHATWG "decode" algorithm does: as UTF-8, unless a byte order mark
 * says UTF-16. Invalid bytes become U+FFFD, and the line ends CRLF and CR become LF.
 */
export function decodeTextFile(bytes: Uint8Array): string {
  return legacyHookDecode(bytes).replaceAll(/\r\n?/g, "\n");
}

/**
 * Decodes a text file whose contents will be stored, so that no character may be replaced.
 *
 * @returns Null if the file is not valid UTF-8, or not valid UTF-16 after a mark that says so.
 */
export function decodeTextFileStrictly(bytes: Uint8Array): string | null {
  try {
    return new TextDecoder(getBOMEncoding(bytes) ?? "utf-8", { fatal: true }).decode(bytes);
  } catch {
    return null;
  }
}

/**
 * Prepares the start of an input whose lines are stored as bytes, and so must not be decoded.
 *
 * @returns The bytes without the byte order mark of UTF-8. Returns null if a mark says UTF-16,
 *   because such an input cannot be split at the byte LF.
 */
export function skipByteOrderMark(bytes: Uint8Array): Uint8Array | null {
  const encoding = getBOMEncoding(bytes);
  if (encoding === null) return bytes;
  return encoding === "utf-8" ? bytes.subarray(UTF8_MARK_BYTES) : null;
}
