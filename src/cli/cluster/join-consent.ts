/** Asks the user before `raft members` lets a node of another account copy the log. */

import type { Incarnation, NodeId } from "../../base/types.ts";
import type { JoinCheck } from "../../client/admin/members.ts";
import { knownMembers, runningNonMembers } from "../../client/status/reports.ts";
import { formatPeer } from "../../diagnostics/format.ts";
import { findOtherAccounts, formatOtherAccounts } from "../../diagnostics/other-accounts.ts";
import type { PeerReport } from "../../formats/status-report.ts";
import type { Configuration } from "../../raft/types.ts";
import type { CommandContext } from "../command.ts";
import { confirmAction } from "../confirmation.ts";
import { CommandError, EXIT } from "../exit-codes.ts";

/** Interrupts a membership change, because the user has not confirmed `node`. */
class UnconfirmedNode extends Error {
  readonly node: PeerReport;

  constructor(node: PeerReport) {
    super(`node ${node.id} needs a confirmation`);
    this.node = node;
  }
}

/**
 * Runs `join`, and asks the user if the node that has answered under `id` runs under an account
 * that is no known member's. A yes applies only to that node's data directory.
 *
 * @throws {CommandError} With exit code 4 if the user declines, or 2 if there is no terminal.
 */
export async function joinWithConsent(
  id: NodeId,
  cluster: string,
  join: (check: JoinCheck) => Promise<Configuration>,
  context: CommandContext,
): Promise<Configuration> {
  const confirmed = new Set<Incarnation | null>();
  const check: JoinCheck = (leader) => {
    // The leader chooses the node with the latest contact too.
    const latest = runningNonMembers(leader)
      .filter((peer) => peer.id === id)
      .slice(0, 1);
    const [other] = findOtherAccounts(leader, latest, knownMembers(leader));
    if (other !== undefined && !confirmed.has(other.incarnation)) throw new UnconfirmedNode(other);
  };
  for (;;) {
    try {
      return await join(check);
    } catch (error) {
      if (!(error instanceof UnconfirmedNode)) throw error;
      const { node } = error;
      context.terminal.printMessage(formatOtherAccounts([node]));
      const question = `Make ${formatPeer(node)} a member, and give it the whole log?`;
      if (!(await confirmAction(question, `Node ${id} has not joined.`, cluster, context)))
        throw new CommandError("", EXIT.notApplied);
      confirmed.add(node.incarnation);
    }
  }
}
