/** Opens the input of `raft kv import`, which is either a list of keys or a snapshot of etcd. */

import type { DiskFile } from "../../../base/os/disk.ts";
import { checkAccess, isDirectory, isRegularFile, realPath } from "../../../base/os/file-system.ts";
import { openInputFile } from "../../../base/os/real-disk.ts";
import { decodeTextFile } from "../../../base/os/text-file.ts";
import { absolutePath } from "../../../client/lookup/paths.ts";
import type { CommandSuggestions } from "../../../diagnostics/command-suggestions.ts";
import type { CommandClient } from "../../../cli/cluster/with-client.ts";
import type { CommandContext } from "../../../cli/command.ts";
import { CommandError, EXIT, type ExitCode } from "../../../cli/exit-codes.ts";
import { importList, readList } from "./list.ts";
import { formatInputAdvice, formatRestoreAdvice, importSnapshot } from "./snapshot.ts";
import { MAX_LIST_BYTES } from "./list-items.ts";
import { KeyListError } from "./list-errors.ts";
import { readInput } from "../io.ts";
import type { ImportArguments } from "../request.ts";
import { syncPrefix } from "./sync.ts";

/** The number of bytes at the start of the input in which a list must begin. */
const START_BYTES = 4_096;

const NOT_A_FILE = "a snapshot must be a regular file, because it is read more than once";

/** Imports the file that `request.path` names, or standard input if that is "-". */
export async function importFile(
  request: ImportArguments,
  commandClient: CommandClient,
  context: CommandContext,
): Promise<ExitCode> {
  const { suggestions } = commandClient;
  if (request.path === "-") {
    const bytes = await readInput(context, "the list", MAX_LIST_BYTES);
    if (bytes === null || startsAsJson(bytes))
      return importBytes(request, bytes, commandClient, context);
    const reason = bytes.length === 0 ? "it is empty" : `it is not JSON, and ${NOT_A_FILE}`;
    throw inputError("standard input", reason, formatInputAdvice(suggestions));
  }
  const file = openFile(request.path, suggestions, context);
  try {
    if (!startsAsJson(file.readSync(0, START_BYTES))) {
      if (request.syncPrefix === null)
        return await importSnapshot(request, file, commandClient, context);
      const reason = file.size() === 0 ? "it is empty" : "it is not JSON, which starts with { or [";
      const remedy = "--sync needs a list of keys, such as the output of 'raft kv export'.";
      throw listError(request, new KeyListError(reason, remedy));
    }
    const bytes = file.size() > MAX_LIST_BYTES ? null : file.readSync(0, file.size());
    return await importBytes(request, bytes, commandClient, context);
  } finally {
    file.close();
  }
}

/** Imports a list. `bytes` is null if the list is too large. */
async function importBytes(
  request: ImportArguments,
  bytes: Uint8Array | null,
  commandClient: CommandClient,
  context: CommandContext,
): Promise<ExitCode> {
  const run = request.syncPrefix === null ? importList : syncPrefix;
  try {
    return await run(request, readList(request, bytes), commandClient, context);
  } catch (error) {
    throw error instanceof KeyListError ? listError(request, error) : error;
  }
}

function listError(
  { path }: ImportArguments,
  { message, remedy, code }: KeyListError,
): CommandError {
  const source = path === "-" ? "standard input" : path;
  const text = `cannot import ${source}: ${message}\nNothing was imported. ${remedy}`;
  return new CommandError(text, EXIT.rejected, { code });
}

/**
 * Tells a list from a snapshot, whose first bytes are zero. A comment or the marker of a merge
 * conflict counts as the start of a list, so that the list's error names it.
 */
function startsAsJson(bytes: Uint8Array): boolean {
  return /^\s*([{[#]|\/[/*]|<{7})/.test(decodeTextFile(bytes.subarray(0, START_BYTES)));
}

function openFile(
  path: string,
  suggestions: CommandSuggestions,
  context: CommandContext,
): DiskFile {
  const absolute = absolutePath(context.machine, path);
  checkAccess(absolute, false);
  if (isRegularFile(absolute)) return openInputFile(absolute);
  const isMissing = !path.startsWith("/dev/") && realPath(absolute) === null;
  const reason = isDirectory(absolute)
    ? "it is a directory, and not a file"
    : isMissing
      ? "the file does not exist"
      : `${NOT_A_FILE}\nTo read a list from a pipe, give - as the file.`;
  const remedy = formatRestoreAdvice(path, suggestions, context) ?? formatInputAdvice(suggestions);
  throw inputError(path, reason, remedy);
}

function inputError(source: string, reason: string, remedy: string): CommandError {
  const message = `cannot import ${source}: ${reason}\n${remedy}`;
  return new CommandError(message, EXIT.usage, { code: "NOT_A_SNAPSHOT" });
}
