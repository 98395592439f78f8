/** Makes the untrusted text of an entry safe and short enough to show. */

import { printable } from "../../base/text.ts";

/**
 * Returns `text` with control and text-direction characters replaced by escapes such as "\n". The
 * result is still plain text, so the caller must not insert it as HTML.
 *
 * @param maxLength - The maximum number of code points in the result, at least 1. A longer text is
 *   cut between two characters or escapes, and ends with "…".
 */
export function formatEntryText(text: string, maxLength: number): string {
  let result = "";
  let length = 0;
  let shortened = "…";
  for (const character of text) {
    const shown = printable(character);
    length += shown === character ? 1 : shown.length;
    if (length > maxLength) return shortened;
    result += shown;
    if (length < maxLength) shortened = `${result}…`;
  }
  return result;
}
