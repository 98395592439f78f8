/** Splits binary input, such as standard input or an HTTP request body, into lines. */

const LINE_FEED = 10;
const CARRIAGE_RETURN = 13;

/**
 * Splits bytes into lines that end with LF or CRLF. The results share memory with `bytes`.
 *
 * @param maxLines - The number of lines after which all further bytes stay in `rest`.
 * @returns The complete lines without their line endings, and in `rest` the bytes after them.
 */
export function splitLines(
  bytes: Uint8Array,
  maxLines = Infinity,
): {
  readonly lines: readonly Uint8Array[];
  readonly rest: Uint8Array;
} {
  const lines: Uint8Array[] = [];
  let start = 0;
  for (let end = bytes.indexOf(LINE_FEED); end >= 0; end = bytes.indexOf(LINE_FEED, start)) {
    if (lines.length === maxLines) break;
    const line = bytes.subarray(start, end);
    lines.push(line.at(-1) === CARRIAGE_RETURN ? line.subarray(0, -1) : line);
    start = end + 1;
  }
  return { lines, rest: bytes.subarray(start) };
}
