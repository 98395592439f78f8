/** Reads or writes a file that an option names. */

import { messageOf } from "../../base/text.ts";
import {
  checkWritableFile,
  fileSize,
  readSmallFile,
  readTail,
  writeTextFile,
} from "../../base/os/file-system.ts";
import { checkPath } from "../../client/lookup/paths.ts";
import { CommandError, EXIT, UsageError } from "../exit-codes.ts";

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

/**
 * Checks that a file can be written, before a command does the work that produces its contents.
 *
 * @param description - The file's role for the error message, such as "the HTML file".
 * @throws {UsageError} If the path is a directory, or the user cannot create or change the file.
 */
export function checkOutputFile(description: string, path: string): void {
  checkPath(path);
  try {
    checkWritableFile(path);
  } catch (error) {
    throw new UsageError(`cannot write ${description}: ${messageOf(error)}`, false);
  }
}

/**
 * Reports whether writing to `path` would destroy contents that do not end with the line
 * `signature`. A missing file, an empty file and a pipe have no contents.
 */
export function hasOtherContents(path: string, signature: string): boolean {
  const ending = `${signature}\n`;
  try {
    if (fileSize(path) === 0) return false;
    return new TextDecoder().decode(readTail(path, 0, Buffer.byteLength(ending))) !== ending;
  } catch {
    // The contents of an unreadable file are unknown.
    return true;
  }
}

/**
 * Creates or replaces a file that the user has asked for.
 *
 * @param description - The file's role for the error message, such as "the HTML file".
 * @throws {CommandError} If the write fails, for example because the disk is full (exit code 8).
 */
export function writeOutputFile(description: string, path: string, text: string): void {
  try {
    writeTextFile(path, text);
  } catch (error) {
    throw new CommandError(`cannot write ${description}: ${messageOf(error)}`, EXIT.rejected);
  }
}
