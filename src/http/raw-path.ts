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

/** The number of segments up to which a path is checked. Bun's router reads fewer than 100. */
const MAX_SEGMENTS = 96;

/** Returns the `routes` for `Bun.serve` that give `handler` the segments of a path as `params`. */
export function createSegmentRoutes<Handler>(handler: Handler): Record<string, Handler> {
  const routes: Record<string, Handler> = {};
  let pattern = "";
  for (let depth = 0; depth < MAX_SEGMENTS; depth++) {
    pattern += `/:segment${depth}`;
    routes[pattern] = handler;
  }
  return routes;
}

/**
 * Returns the error for a path that may differ from the one that the client sent, or else null.
 *
 * @param path - The path in `request.url`.
 * @param params - The parameters of a route from {@link createSegmentRoutes}. Undefined if no route
 *   has matched, because the path that was sent has an empty segment or too many segments.
 */
export function checkRawPath(
  path: string,
  params: Readonly<Record<string, string>> | undefined,
): Problem | null {
  const rule = findReplacedBytes(path);
  if (rule !== null) return new Problem(400, `Invalid path: ${rule}.`);
  // If no route has matched although one fits `path`, then `path` is not what was sent.
  const isIntact =
    params === undefined ? !fitsRoute(path) : isSamePath(path, Object.values(params));
  if (isIntact) return null;
  return new Problem(
    400,
    `Invalid path: it has a backslash or a segment "." or "..", so it would be taken for ${path}. Percent-encode the whole name, with %5C for a backslash and %2F for a slash.`,
  );
}

function fitsRoute(path: string): boolean {
  const segments = path.split("/").slice(1);
  return segments.length <= MAX_SEGMENTS && !segments.includes("");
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
