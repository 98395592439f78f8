/**
 * Keeps `raft wipe`, `raft recover` and `raft restore` from guessing between the directory that
 * their search has chosen and a directory that `raft up` has recorded.
 *
 * A record can make a command ask, but never selects a directory, because it may be outdated or
 * lead through a link to unrelated data.
 */

import type { NodeId } from "../../base/types.ts";
import type { NodeDirectory } from "../../client/lookup/node-directories.ts";
import { listNodeDirectories, withDistinctDirectories } from "../../client/lookup/node-scan.ts";
import type { HostEnvironment } from "../../client/lookup/paths.ts";
import { OFF } from "../../client/lookup/variables.ts";
import { advice, lines } from "../../diagnostics/format.ts";
import type { ArgumentReader } from "../../cli/args/argument-reader.ts";
import { editOptions } from "../../cli/args/edit-options.ts";
import { type CommandContext, formatRetryCommand } from "../../cli/command.ts";
import { UsageError } from "../../cli/exit-codes.ts";

/**
 * Returns the data directory that the user has chosen: the path in `--data-dir` or RAFT_DATA_DIR,
 * or `OFF` if `--data-dir off` selects the default location. Returns null if the user has not
 * chosen one.
 */
export function readChosenDirectory(args: ArgumentReader<"data-dir">): string | null {
  return args.text("data-dir") ?? (args.isOnCommandLine("data-dir") ? OFF : null);
}

/**
 * Returns the recorded directories that contain a matching node now, each only once.
 *
 * @param known - The directories to omit, under whichever path they were recorded.
 * @param cluster - The name of the node's cluster, or null for any name.
 * @param id - The ID of the node, or null for any ID.
 */
export function listOtherCandidates(
  machine: HostEnvironment,
  known: readonly string[],
  cluster: string | null,
  id: NodeId | null,
): readonly NodeDirectory[] {
  const matching = listNodeDirectories(machine, "record").filter(
    (node) => (cluster ?? node.cluster) === node.cluster && (id ?? node.id) === node.id,
  );
  return withDistinctDirectories(matching, known).toSorted((a, b) =>
    a.directory.localeCompare(b.directory, "en"),
  );
}

/** Data that the user may mean, and the options that select it. */
export interface Candidate {
  /** A sentence by which the user recognizes the data, including its directory. */
  readonly description: string;
  readonly cluster: string;
  /** The value of `--data-dir`, which is an absolute path or `OFF`. */
  readonly dataDir: string;
}

/** What the user does with several candidates. Only a wipe can be meant for more than one. */
const INSTRUCTIONS = {
  wipe: "Run only the commands for the data that you mean:",
  "recover from": "To choose, run one of these commands:",
  "restore into": "To choose, run one of these commands:",
} as const;

/**
 * Returns the error (exit code 2) that repeats the current command line for each candidate. These
 * commands keep all of the user's options, and have a `--data-dir`, so they do not ask again.
 *
 * @param action - Completes "cannot tell which directory to ...", for example "restore into".
 */
export function unclearDirectoryError(
  action: keyof typeof INSTRUCTIONS,
  candidates: readonly Candidate[],
  context: CommandContext,
): UsageError {
  const retry = { ...context, argv: editOptions(context.argv, { remove: ["data-dir"] }) };
  const commands = candidates.map(({ cluster, dataDir }) =>
    formatRetryCommand(retry, cluster, "--data-dir", dataDir),
  );
  const message = lines(
    `cannot tell which directory to ${action}, so nothing was changed`,
    ...candidates.map(({ description }) => description),
    advice(
      commands.length === 1 ? "If you mean that data, run:" : INSTRUCTIONS[action],
      ...commands,
    ),
  );
  return new UsageError(message, false);
}
