/** Finds the commands in a message of the command line, so that the page can offer to copy them. */

import type { Health } from "./api.ts";

/** Splits a message into lines. A command is indented by `advice`, and follows a colon. */
export function toLines(message: string): Health["problems"][number] {
  let mayBeCommand = false;
  return message
    .split("\n")
    .filter((line) => line !== "")
    .map((line) => {
      const isCommand = mayBeCommand && line.startsWith("    ");
      mayBeCommand = isCommand || line.endsWith(":");
      return { text: line.trim(), isCommand };
    });
}
