/** Formats the beginning of untrusted text or binary data. */

import { escapeBytes, printable } from "../../base/text.ts";

/** The number of bytes that are shown of one key, value or string. */
export const MAX_EXCERPT_BYTES = 200;
/** The most bytes that follow the first byte of a character in UTF-8. */
const MAX_CONTINUATION_BYTES = 3;

const decoder = new TextDecoder("utf-8", { ignoreBOM: true });

/** Returns at most the first `maxBytes` of `bytes`, without cutting a UTF-8 character in two. */
export function beginningOf(bytes: Uint8Array, maxBytes: number): Uint8Array {
  let end = maxBytes;
  while (end > maxBytes - MAX_CONTINUATION_BYTES && ((bytes[end] ?? 0) & 0xc0) === 0x80) end -= 1;
  return bytes.subarray(0, end);
}

/**
 * Formats up to {@link MAX_EXCERPT_BYTES}, followed by "…" if there are more. Control characters
 * and binary data are escaped.
 *
 * @param unquoted - The texts that need no double quotes. By default, every text gets them.
 */
export function formatExcerpt(bytes: Uint8Array, unquoted?: RegExp): string {
  const shown = beginningOf(bytes, MAX_EXCERPT_BYTES);
  const decoded = decoder.decode(shown);
  const escaped = decoded.includes("\ufffd") ? escapeBytes(shown) : printable(decoded);
  const text = shown.length < bytes.length ? `${escaped}…` : escaped;
  return unquoted?.test(text) === true ? text : `"${text.replaceAll('"', '\\"')}"`;
}
