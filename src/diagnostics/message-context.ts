/** Describes the node or command that prints a diagnostic, so that the advice fits the reader. */

import type { NodeId } from "../base/types.ts";
import { CommandSuggestions } from "./command-suggestions.ts";

/** The node or command that prints a diagnostic. */
export interface MessageContext {
  /** The ID of the node that prints the message, or 0 if a command prints it. */
  readonly self: NodeId;
  /** The name of the cluster. */
  readonly cluster: string;
  readonly suggestions: CommandSuggestions;
  /**
   * The words that refer to the local machine: "this machine", or its host name if the message will
   * be read on another machine.
   */
  readonly machine: string;
  /**
   * True if the message explains why a program that uses the library cannot reach the cluster. A
   * program has options instead of flags, and needs neither the executable nor the cluster key.
   */
  readonly isProgram?: boolean;
}

/**
 * A table with one formatting function for each type of diagnostic in the union `Union`. The
 * parameter `durationSeconds` is the time for which the problem has existed.
 */
export type MessageTable<Union extends { readonly type: string }> = {
  readonly [Kind in Union as Kind["type"]]: (
    diagnostic: Kind,
    context: MessageContext,
    durationSeconds: number,
  ) => string;
};

/**
 * Returns the context for messages that a command prints. Without the second argument, the
 * suggested commands start with `raft`.
 */
export function commandMessageContext(
  cluster: string,
  suggestions = new CommandSuggestions("raft", cluster),
): MessageContext {
  return { self: 0, cluster, suggestions, machine: "this machine" };
}
