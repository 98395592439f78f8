/**
 * `raft leader` shows the current leader, and `raft transfer-leader` makes another voter the leader
 * without waiting for an election timeout (thesis §3.10).
 */

import { formatAddress } from "../../base/hosts.ts";
import { parseTimeout } from "../../base/parse.ts";
import { leaderJson } from "../../client/json.ts";
import { DEFAULT_CALL_TIMEOUT_MS } from "../../client/timeouts.ts";
import type { LeaderInfo } from "../../client/types.ts";
import { customFlag, FLAGS, booleanFlag } from "../args/options.ts";
import { parseNodeId } from "../args/values.ts";
import {
  CHANGE_FLAGS,
  CLIENT_FLAGS,
  withClient,
  type CommandClient,
} from "../cluster/with-client.ts";
import { defineRaftCommand } from "../command.ts";
import { CommandError, type ExitCode, EXIT } from "../exit-codes.ts";

/**
 * The maximum duration of one attempt of `raft leader --wait`. Each attempt chooses the cluster
 * again, because the default cluster can change while the command waits.
 */
const MAX_ATTEMPT_MS = 4 * DEFAULT_CALL_TIMEOUT_MS;

/** The declaration of `raft leader`. */
export const leaderCommand = defineRaftCommand({
  name: "leader",
  overview: [
    "Prints the leader's node ID, term and address, which may be out of date by the time that you use them. Without a leader, the exit code is 4.",
  ],
  positionals: { usage: "", min: 0, max: 0 },
  args: {
    wait: booleanFlag("Wait until the cluster has a leader"),
    json: FLAGS.json,
    ...CLIENT_FLAGS,
    timeout: customFlag(
      "timeout",
      "Time to wait for the leader",
      `${FLAGS.timeout.defaultText}, or no limit with --wait`,
    ),
  },
  json: {
    shape: "{id, address, term}",
    fields: [
      ["id, address", "Node ID and network address of the leader"],
      ["term", "The leader's current term"],
    ],
  },
  commonOptions: ["wait", "timeout", "json", "cluster"],
  examples: [
    ["leader", "Show the current leader"],
    [
      "leader --wait --timeout 30s",
      "Wait up to 30 seconds for a leader, for example at the start of a script",
    ],
  ],
  exitCodes: [3, 4, 130],
  async run(args, context) {
    const { terminal, clock, signal } = context;
    const shouldWait = args.isEnabled("wait");
    const startedMs = clock.monotonicMs();
    const deadlineMs = startedMs + args.read("timeout", parseTimeout, Infinity);
    args.throwIfInvalid();
    // Double the timeout after each attempt, because the first timeout may be too short on a busy
    // machine.
    for (
      let attemptMs = DEFAULT_CALL_TIMEOUT_MS;
      ;
      attemptMs = Math.min(2 * attemptMs, MAX_ATTEMPT_MS)
    ) {
      const remainingMs = deadlineMs - clock.monotonicMs();
      // If too little time remains for two full attempts, give all of that time to this attempt.
      const isLastAttempt = !shouldWait || remainingMs < 2 * attemptMs;
      const timeoutMs = isLastAttempt ? Math.max(0, remainingMs) : attemptMs;
      const waitedMs = clock.monotonicMs() - startedMs;
      const reportsLongWait = attemptMs === DEFAULT_CALL_TIMEOUT_MS;
      const show = async ({ client }: CommandClient): Promise<ExitCode> => {
        const leader = await client.leader(shouldWait ? { wait: true, timeoutMs, waitedMs } : {});
        const text = args.isEnabled("json")
          ? JSON.stringify(leaderJson(leader))
          : formatLeader(leader);
        await terminal.writeOutput(`${text}\n`);
        return 0;
      };
      try {
        // Open a new client for each attempt, because nodes that start on this machine in the
        // meantime can change the default cluster.
        return await withClient(args, context, show, { reportsLongWait });
      } catch (error) {
        const isRetryable =
          error instanceof CommandError &&
          (error.exitCode === EXIT.unreachable || error.exitCode === EXIT.notApplied);
        if (!isRetryable || isLastAttempt || signal.aborted) throw error;
      }
    }
  },
});

/** The declaration of `raft transfer-leader`. */
export const transferLeaderCommand = defineRaftCommand({
  name: "transfer-leader",
  overview: [
    "Without an ID, the leader chooses the reachable voter whose log is most up to date. Appends wait briefly during the transfer, and no entries are lost.",
    "The command returns when the new leader has been elected, and prints its node ID, term and address.",
  ],
  positionals: { usage: "[ID]", min: 0, max: 1 },
  args: CHANGE_FLAGS,
  commonOptions: ["cluster"],
  examples: [
    ["transfer-leader", "Move leadership to another voter, for example before maintenance"],
    ["transfer-leader 3", "Make node 3 the leader"],
  ],
  exitCodes: [3, 4, 5, 8, 130],
  hasSideEffects: true,
  async run(args, context) {
    const transferee = args.readPositional(args.positionals[0], parseNodeId);
    return withClient(args, context, async ({ client }) => {
      const leader = await client.transferLeadership(transferee);
      const when = leader.wasAlreadyLeader ? "already" : "now";
      context.terminal.printMessage(`Node ${leader.id} is ${when} the leader.`);
      await context.terminal.writeOutput(`${formatLeader(leader)}\n`);
      return 0;
    });
  },
});

/** Formats the leader's ID, term and address, such as "2  term 7, 10.0.0.5:7402". */
function formatLeader({ id, address, term }: LeaderInfo): string {
  return `${id}  term ${term}${address === null ? "" : `, ${formatAddress(address)}`}`;
}
