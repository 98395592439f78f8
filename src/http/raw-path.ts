/**
 * Rejects a request whose path Bun has rewritten, because it would name other data than the client
 * meant, such as another key.
 *
 * In `request.url`, Bun turns `\` into `/`, resolves the segments `.` and `..`, and replaces bytes
 * that are not UTF-8. It does not reveal the path that was sent. But it matches its `routes`
 * against that path, so a route with one parameter for each segment recovers it, percent-decoded.
 */

import { Problem } from "./problem.ts";
import { findReplacedBytes } from "./query.ts";

/** The number of non-empty segments up to which a path is checked. Bun reads fewer than 100. */
const MAX_SEGMENTS = 96;
/**
 * The number of segments up to which any three may be empty, as in `/kv/seen/file:///tmp/`. In a
 * longer path, only a slash at the start or the end of the key may cause an empty segment.
 */
const MAX_SHORT_PATH_SEGMENTS = 12;
const MAX_EMPTY_SEGMENTS = 3;

/**
 * Returns the `routes` for `Bun.serve` that give `handler` the non-empty segments of a path as
 * `params`. A parameter matches no empty segment, so each arrangement of those needs its own route.
 */
export function createSegmentRoutes<Handler>(handler: Handler): Record<string, Handler> {
  const patterns = [...generateShortPatterns("/:first", 1, 0), ...generateLongPatterns()];
  return Object.fromEntries(patterns.map((pattern) => [pattern, handler]));
}

/** Yields `pattern`, and every way to extend it within the limits for a short path. */
function* generateShortPatterns(
  pattern: string,
  segments: number,
  emptySegments: number,
): Generator<string, void> {
  yield pattern;
  if (segments === MAX_SHORT_PATH_SEGMENTS) return;
  yield* generateShortPatterns(`${pattern}/:segment${segments}`, segments + 1, emptySegments);
  if (emptySegments < MAX_EMPTY_SEGMENTS)
    yield* generateShortPatterns(`${pattern}/`, segments + 1, emptySegments + 1);
}

/** Yields the patterns of all lengths whose key may start and end with a slash. */
function* generateLongPatterns(): Generator<string, void> {
  let key = "";
  for (let segments = 1; segments < MAX_SEGMENTS; segments++) {
    key += `/:segment${segments}`;
    yield* [`/:first${key}`, `/:first${key}/`, `/:first/${key}`, `/:first/${key}/`];
  }
}

/**
 * Returns the error for a path that may differ from the one that the client sent, or else null.
 *
 * @param path - The path in `request.url`.
 * @param params - The parameters of a route from {@link createSegmentRoutes}. Undefined if no route
 *   has matched, because the path that was sent has too many segments, or too many empty ones.
 */
export function checkRawPath(
  path: string,
  params: Readonly<Record<string, string>> | undefined,
): Problem | null {
  const rule = findReplacedBytes(path);
  if (rule !== null) return new Problem(400, `Invalid path: ${rule}.`);
  if (params === undefined) {
    // A path whose first segment is empty names no data. It is the root, or it gets 404.
    if (/^\/(\/|$)/.test(path)) return null;
    return new Problem(
      400,
      "Invalid path: it has too many slashes, or too many in a row, for the gateway to verify it. Percent-encode the whole name, with %2F for a slash.",
    );
  }
  const withoutEmptySegments = path.replace(/\/(?=\/|$)/g, "");
  if (isSamePath(withoutEmptySegments, Object.values(params))) return null;
  return new Problem(
    400,
    `Invalid path: it has a backslash or a segment "." or "..", so it would be taken for ${path}. Percent-encode the whole name, with %5C for a backslash and %2F for a slash.`,
  );
}

/**
 * Compares a percent-encoded path with decoded segments. Only ASCII counts, because Bun decodes the
 * segments as UTF-8, which a name need not be. Each `\` and `.` that Bun removes is ASCII.
 */
function isSamePath(path: string, segments: readonly string[]): boolean {
  const sent = `/${segments.join("/")}`;
  const decoded = path.replace(/%([\da-f]{2})/gi, (_, digits: string) =>
    String.fromCharCode(Number.parseInt(digits, 16)),
  );
  return decoded === sent || keepAscii(decoded) === keepAscii(sent);
}

function keepAscii(text: string): string {
  return text.replace(/\P{ASCII}/gu, "");
}
