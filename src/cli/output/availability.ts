/** Reports when the cluster becomes unavailable and when it is available again. */

import type { RaftError } from "../../client/errors.ts";
import { labeled } from "../../diagnostics/format.ts";
import { formatTimeOfDay } from "../../base/text.ts";
import type { CommandClient } from "../cluster/with-client.ts";
import type { CommandContext } from "../command.ts";
import { createDatedPrinter } from "./terminal.ts";

/**
 * Returns a callback for `raft log --follow` that prints one warning when the cluster becomes
 * unavailable, and one message when it is available again. The callback takes the error that makes
 * the cluster unavailable, or null once the cluster responds.
 */
export function createAvailabilityReporter(
  { explain }: Pick<CommandClient, "explain">,
  { terminal, clock }: Pick<CommandContext, "terminal" | "clock">,
): (reason: RaftError | null) => void {
  const print = createDatedPrinter(terminal, clock);
  let isUnavailable = false;
  return (reason) => {
    if (isUnavailable === (reason !== null)) return;
    isUnavailable = reason !== null;
    const explained = reason === null ? null : explain(reason, false);
    const text =
      explained instanceof Error
        ? labeled("warning", `waiting for the cluster: ${explained.message}`)
        : "The cluster is available again.";
    print(`${formatTimeOfDay(new Date(clock.wallMs()))}  ${text}`);
  };
}
