/** Replaces `node:util`, with which the client shows a rejected command in an error message. */

/** Formats a value as JSON, or with `String()` if JSON cannot express it. */
export function inspect(value: unknown): string {
  try {
    return JSON.stringify(value) ?? String(value);
  } catch {
    return String(value);
  }
}
