/** Finds the commands in a message of the command line, so that the page can offer to copy them. */

import type { MessageLines } from "./api.ts";

/** Splits a message into lines. Commands are the indented lines that directly follow a colon. */
export function toLines(message: string): MessageLines {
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
