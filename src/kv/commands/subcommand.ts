/** The interface that every subcommand of `raft kv` implements, and its access to the store. */

import { DEFAULT_SEND_TIMEOUT_MS } from "../../client/timeouts.ts";
import type { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import { type CommandClient, withClient } from "../../cli/cluster/with-client.ts";
import type { CommandContext } from "../../cli/command.ts";
import { explainKvError, type Remedies } from "./failures.ts";
import type { KvOption } from "./options.ts";
import type { KvArguments, KvSyntax } from "./request.ts";

/** The help, the parser and the implementation of one subcommand. */
export interface KvSubcommand<Request = unknown> extends KvSyntax {
  /** The subcommand's paragraphs of `raft help kv`. */
  readonly notes: readonly string[];
  /** The options that the subcommand implies. It accepts them, but its help omits them. */
  readonly impliedOptions?: readonly KvOption[];
  /** Reads the command line, and adds any mistakes to the problems of `args`. Performs no I/O. */
  parse(args: KvArguments, argv: readonly string[]): Request;
  /** Runs the subcommand, and returns its exit code. */
  run(request: Request, args: KvArguments, context: CommandContext): Promise<number>;
}

/** The ways in which a subcommand can adjust {@link withStore}. */
interface StoreOptions {
  readonly remedies?: (suggestions: CommandSuggestions) => Remedies;
  /** The value of --stale, if the subcommand accepts it. */
  readonly stale?: boolean | undefined;
  readonly defaultTimeoutMs?: number;
  /** False if the subcommand reports its own interruptions, or may wait for its input. */
  readonly reportsLongWait?: boolean;
}

/** Runs `task` with a client as `withClient` does, and explains the errors of the store. */
export function withStore(
  args: KvArguments,
  context: CommandContext,
  { remedies, stale, ...options }: StoreOptions,
  task: (opened: CommandClient) => Promise<number>,
): Promise<number> {
  const run = (opened: CommandClient): Promise<number> =>
    task(opened).catch((error: unknown) => {
      throw explainKvError(error, opened, remedies?.(opened.suggestions), stale);
    });
  return withClient(args, context, run, { defaultTimeoutMs: DEFAULT_SEND_TIMEOUT_MS, ...options });
}
