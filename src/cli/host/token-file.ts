/** Reads the bearer token of the HTTP gateway from `--http-token-file`. */

import { advice, shellQuote } from "../../diagnostics/format.ts";
import { absolutePath, type HostEnvironment } from "../../client/lookup/paths.ts";
import type { ArgumentReader } from "../args/argument-reader.ts";
import { CommandError, EXIT } from "../exit-codes.ts";
import { readUserFile } from "./user-file.ts";
import { decodeTextFile } from "../../base/os/text-file.ts";

const MAX_TOKEN_FILE_BYTES = 4_096;

/** A token file that has been read and validated. */
export interface TokenFile {
  /** The absolute path of the token file. */
  readonly path: string;
  readonly token: string;
  /** Whether every local user has permission to read the file. */
  readonly isWorldReadable: boolean;
}

/**
 * Reads the file that `--http-token-file` names. Returns null if the flag was not given.
 *
 * @throws {CommandError} Exit code 2 if the file cannot be read or does not hold a token.
 */
export function readTokenFile(
  args: ArgumentReader<"http-token-file">,
  machine: HostEnvironment,
): TokenFile | null {
  const specifiedPath = args.text("http-token-file");
  if (specifiedPath === null) return null;
  const path = absolutePath(machine, specifiedPath);
  const file = readUserFile("the HTTP token file", path, MAX_TOKEN_FILE_BYTES);
  const token = file === null ? "" : decodeTextFile(file.bytes).trim();
  if (file !== null && /^[!-~]+$/.test(token)) {
    const isWorldReadable = machine.platform !== "win32" && (file.mode & 0o004) !== 0;
    return { path, token, isWorldReadable };
  }
  const command = `(umask 077; head -c 24 /dev/urandom | base64 > ${shellQuote(path)})`;
  const message =
    file === null
      ? `the HTTP token file ${path} does not exist\n${advice("To create it with a random token:", command)}`
      : `the HTTP token file ${path} does not contain a valid token\nThe file must contain one line of printable ASCII characters without spaces, saved as UTF-8.\n${advice("To overwrite it with a random token:", command)}`;
  throw new CommandError(message, EXIT.usage);
}
