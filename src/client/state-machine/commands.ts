/**
 * Converts between commands and user entries. An entry is a command if it is UTF-8 text that
 * consists of the state machine's name, a space, a JSON value, and optionally an ID:
 *
 *     counter 5
 *     bank {"from":"ana","to":"ben","amount":30} #5f0c2a9e41d7b386-1
 *
 * The ID only lets the proposer recognize its entry, so a person who uses `raft send` omits it.
 * Any client can append anything. A replica therefore skips every other entry, even one that begins
 * with the name. The rule depends on nothing but the entry's bytes, so all replicas agree on it.
 */

import { decodeUtf8 } from "../json.ts";
import { invalidCommandError } from "./errors.ts";

/** Matches the ID at the end of an entry. No JSON text ends in this way. */
const ID_SUFFIX = / #[\w-]+$/;

/** A command, and the whole text of the entry that contains it. */
export interface ParsedCommand {
  readonly command: unknown;
  readonly text: string;
}

/**
 * Returns the text of the entry that proposes a command to the state machine `name`.
 *
 * @throws {RaftError} `INVALID_ARGUMENT` if the command has no JSON text.
 */
export function formatCommand(name: string, command: unknown, id: string): string {
  let json: string | undefined;
  try {
    json = JSON.stringify(command);
  } catch (cause) {
    throw invalidCommandError(cause);
  }
  if (json === undefined) throw invalidCommandError(`its type is ${typeof command}`);
  return `${name} ${json} #${id}`;
}

/** Returns the command in an entry, or null if the entry is no command of state machine `name`. */
export function parseCommand(name: string, entry: Uint8Array): ParsedCommand | null {
  const text = decodeUtf8(entry);
  if (text === null || !text.startsWith(`${name} `)) return null;
  try {
    return { command: JSON.parse(text.slice(name.length).replace(ID_SUFFIX, "")), text };
  } catch (error) {
    // Another replica might not have any other error, such as a lack of memory.
    if ((error as Error).name === "SyntaxError") return null;
    throw error;
  }
}
