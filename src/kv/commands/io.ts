/** Reads the input of a subcommand of `raft kv`, and prints its result. */

import { printableJson } from "../../base/text.ts";
import { MAX_REQUEST_BYTES } from "../../formats/kv/limits.ts";
import type { CommandContext } from "../../cli/command.ts";
import { CommandError, EXIT, type ExitCode, UsageError } from "../../cli/exit-codes.ts";
import type { OutputFormat } from "./request.ts";

/**
 * Reads all of standard input. Returns null, without reading to the end, if it exceeds `maxBytes`.
 *
 * @param subject - What a user at a terminal is asked to enter, such as "the value".
 */
export async function readInput(
  { terminal }: CommandContext,
  subject: string,
  maxBytes: number,
): Promise<Uint8Array | null> {
  if (terminal.stdinIsTerminal) terminal.printMessage(`Enter ${subject}, then press Ctrl-D.`);
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of terminal.input) {
    bytes += chunk.length;
    if (bytes > maxBytes) return null;
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}

/**
 * Reads the value from standard input.
 *
 * @throws {UsageError} If the input is empty, as it is if the command before a pipe has failed.
 */
export async function readValue(context: CommandContext): Promise<Uint8Array> {
  const value = await readInput(context, "the value", MAX_REQUEST_BYTES);
  if (value === null)
    throw new CommandError(
      `the value is too large: a request is limited to ${MAX_REQUEST_BYTES} bytes, including the key and a few bytes of encoding\nNothing was changed. Split the value among several keys.`,
      EXIT.rejected,
      { code: "TOO_LARGE" },
    );
  if (value.length === 0) {
    const nextStep = 'Nothing was changed. To store an empty value, give "" in place of -.';
    throw new UsageError(`standard input is empty\n${nextStep}`, false);
  }
  return value;
}

/** Prints the result of a subcommand as `text`, or with --json as `json`. */
export async function print(
  format: OutputFormat,
  text: string,
  json: object,
  { terminal }: CommandContext,
): Promise<ExitCode> {
  await terminal.writeOutput(`${format === "json" ? printableJson(json) : text}\n`);
  return EXIT.success;
}
