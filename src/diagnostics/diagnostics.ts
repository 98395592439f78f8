/**
 * Defines the problems that a cluster can have, and formats the message for each. Node logs,
 * `raft status` and client errors all use these messages, so the same cause always gets the same
 * advice. The types and texts are in `messages/`, grouped by subject.
 */

import { formatNodes } from "../base/lists.ts";
import type { NodeId } from "../base/types.ts";
import type { PeerName } from "./format.ts";
import type { MessageTable, MessageContext } from "./message-context.ts";
import { AVAILABILITY_MESSAGES, type AvailabilityDiagnostic } from "./messages/availability.ts";
import { BOOTSTRAP_MESSAGES, type BootstrapDiagnostic } from "./messages/bootstrap.ts";
import { KEY_MESSAGES, type KeyDiagnostic } from "./messages/keys.ts";
import { MEMBERSHIP_MESSAGES, type MembershipDiagnostic } from "./messages/membership.ts";
import { NETWORK_MESSAGES, type NetworkDiagnostic } from "./messages/network.ts";
import { SERVICE_MESSAGES, type ServiceDiagnostic } from "./messages/services.ts";
import { STORAGE_MESSAGES, type StorageDiagnostic } from "./messages/storage.ts";
import { SUCCESSOR_MESSAGES, type SuccessorDiagnostic } from "./messages/successor.ts";
import { TIME_MESSAGES, type TimeDiagnostic } from "./messages/time.ts";
import { formatOtherAccounts, type OtherAccounts } from "./other-accounts.ts";

/**
 * A condition of a cluster, a node or the network that a user may need to act on. The field `type`
 * identifies the condition and determines the other fields.
 *
 * @example
 * if (event.type === "diagnostic" && event.diagnostic.type === "disk full") {
 *   console.warn("Nodes with a full disk:", event.diagnostic.peers.map(({ id }) => id));
 * }
 */
export type Diagnostic =
  | NetworkDiagnostic
  | BootstrapDiagnostic
  | AvailabilityDiagnostic
  | KeyDiagnostic
  | MembershipDiagnostic
  | ServiceDiagnostic
  | StorageDiagnostic
  | SuccessorDiagnostic
  | TimeDiagnostic;

/** The function that formats the message of each type of diagnostic. */
export const MESSAGES: MessageTable<Diagnostic> = {
  ...NETWORK_MESSAGES,
  ...BOOTSTRAP_MESSAGES,
  ...AVAILABILITY_MESSAGES,
  ...KEY_MESSAGES,
  ...MEMBERSHIP_MESSAGES,
  ...SERVICE_MESSAGES,
  ...STORAGE_MESSAGES,
  ...SUCCESSOR_MESSAGES,
  ...TIME_MESSAGES,
};

/**
 * Formats a diagnostic as a message that says what is wrong, why, and what to do. The result can be
 * passed to `labeled` or `asParagraph`.
 *
 * @param durationSeconds - The time for which the problem has existed.
 */
export function formatDiagnostic(
  diagnostic: Diagnostic,
  context: MessageContext,
  durationSeconds = 0,
): string {
  // TypeScript cannot tell that the function selected by `type` accepts this diagnostic.
  const format = MESSAGES[diagnostic.type] as (
    diagnostic: Diagnostic,
    context: MessageContext,
    seconds: number,
  ) => string;
  const message = format(diagnostic, context, durationSeconds);
  if (!("otherAccounts" in diagnostic) || diagnostic.otherAccounts === undefined) return message;
  const warning = `${formatOtherAccounts(diagnostic.otherAccounts)} The rest of this message applies only within one group.`;
  return message.split("\n").toSpliced(1, 0, warning).join("\n");
}

/** Adds those of `nodes` to a diagnostic that it is about, so that its message warns of them. */
export function withOtherAccounts(diagnostic: Diagnostic, nodes: readonly PeerName[]): Diagnostic {
  const among = (ids: readonly NodeId[]): OtherAccounts => {
    const otherAccounts = nodes.filter(({ id }) => ids.includes(id));
    return otherAccounts.length === 0 ? {} : { otherAccounts };
  };
  switch (diagnostic.type) {
    case "data mismatch":
    case "non-member":
      return { ...diagnostic, ...among(diagnostic.ids) };
    case "older cluster":
      return { ...diagnostic, ...among(diagnostic.emptyIds) };
    case "duplicate id":
    case "id in use":
      return { ...diagnostic, ...among([diagnostic.peer.id]) };
    default:
      return diagnostic;
  }
}

/** Formats the message that a problem has ended. Returns null if the type has no such message. */
export function formatResolution(diagnostic: Diagnostic): string | null {
  if (diagnostic.type !== "disk full") return null;
  const ids = diagnostic.peers.map(({ id }) => id);
  return `${formatNodes(ids)} ${ids.length === 1 ? "has" : "have"} enough free disk space again`;
}

/**
 * The types of diagnostic that only the affected node can detect. A node includes their messages in
 * its status report, so that `raft status` can show them on any machine.
 */
export const NODE_LOCAL_TYPES: ReadonlySet<Diagnostic["type"]> = new Set<Diagnostic["type"]>([
  "unusable peer",
  "version mismatch",
  "member too old",
  "key mismatch",
  "key file rejected",
  "multicast blocked",
  "discovery failed",
  "peer blocked",
  "timing mismatch",
  "cluster name mismatch",
  "wrong id",
  "older cluster",
  "two clusters",
  "bootstrap conflict",
  "shared id",
  "cannot ask",
  "not confirmed",
  "superseded",
  "clock skew",
  "missing entries",
  "corrupt entries",
  "headers repaired",
  "retention delayed",
  "retention blocked",
]);
