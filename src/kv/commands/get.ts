/** Implements `raft kv get`. */

import { printableJson } from "../../base/text.ts";
import { keyValueJson } from "../../client/json.ts";
import type { KvEntry } from "../../client/kv/types.ts";
import type { CommandContext } from "../../cli/command.ts";
import { EXIT, type ExitCode } from "../../cli/exit-codes.ts";
import { formatBytes } from "../../cli/output/entries.ts";
import { keyNotFoundError, readRemedies } from "./failures.ts";
import { checkExclusive, OFFLINE_HINT, readRead, type ReadRequest } from "./request.ts";
import { type KvSubcommand, withStore } from "./subcommand.ts";
import { listSubcommand } from "./list.ts";

/** The declaration of `raft kv get`. */
export const getSubcommand: KvSubcommand<ReadRequest> = {
  usage: "get KEY",
  summary: "Print a value",
  notes: [
    "`kv get KEY` prints the value and a newline. Control characters and binary data are escaped only on a terminal.",
  ],
  options: ["prefix", "revision", "stale", "offline", "raw"],
  hints: { extraArgument: OFFLINE_HINT },
  allKeysCommand: "list",
  parse(args) {
    checkExclusive(args, "raw", "prefix");
    checkExclusive(args, "raw", "json");
    return readRead(args, args.isEnabled("prefix"));
  },
  async run(request, args, context) {
    if (request.isPrefix) return listSubcommand.run(request, args, context);
    if (args.isSpecified("offline"))
      return (await import("./offline.ts")).getKeysOffline(request, args, context);
    const { key, revision, stale } = request;
    const remedies = readRemedies.bind(null, request);
    return withStore(args, context, { remedies, stale }, async ({ client }) => {
      const entry = await client.kv.get(key, { revision, stale });
      if (entry === null) throw keyNotFoundError(request);
      return printValue(request, entry, context);
    });
  },
};

/** Prints the result of `get`. */
export async function printValue(
  { format }: ReadRequest,
  entry: KvEntry,
  { terminal }: CommandContext,
): Promise<ExitCode> {
  if (format === "json") await terminal.writeOutput(`${printableJson(keyValueJson(entry))}\n`);
  else if (format === "raw") await terminal.writeOutput(entry.valueBytes);
  else if (terminal.stdoutIsTerminal)
    await terminal.writeOutput(`${formatBytes(entry.valueBytes)}\n`);
  else await terminal.writeOutput(Buffer.concat([entry.valueBytes, Buffer.from("\n")]));
  return EXIT.success;
}
