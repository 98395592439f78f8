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

/** A member that the leader has heard this recently counts as running. */
const RUNNING_CONTACT_MS = 500;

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
    const candidates = runningNonMembers(leader).filter((peer) => peer.id === id);
    const others = findOtherAccounts(leader, candidates, knownMembers(leader));
    const other = others.find(({ incarnation }) => !confirmed.has(incarnation));
    if (other !== undefined) throw new UnconfirmedNode(other);
    const isRunningMember = (peer: PeerReport): boolean =>
      peer.id === id && peer.member && (peer.lastContactMs ?? Infinity) < RUNNING_CONTACT_MS;
    return candidates.length > 0 || leader.id === id || leader.peers.some(isRunningMember);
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
