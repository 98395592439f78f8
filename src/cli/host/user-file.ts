/** Reads a file that an option names. */

import { messageOf } from "../../base/text.ts";
import { readSmallFile } from "../../os/file-system.ts";
import { UsageError } from "../exit-codes.ts";

/**
 * Reads a small file that the user provides. Returns null if the file does not exist.
 *
 * @param description - The file's role for the error message, such as "the token file".
 * @throws {UsageError} If the file cannot be read or is larger than `maxBytes`.
 */
export function readUserFile(
  description: string,
  path: string,
  maxBytes: number,
): ReturnType<typeof readSmallFile> {
  try {
    return readSmallFile(path, maxBytes);
  } catch (error) {
    throw new UsageError(`cannot read ${description}: ${messageOf(error)}`, false);
  }
}
