/** Formats revoked certificates for the logs and for the commands. Performs no I/O. */

import type { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import { formatCount } from "../../diagnostics/format.ts";
import type { CertificateSummary, RevocationChange } from "../../formats/revocations.ts";
import type { RevocationEvent } from "../../service/tls/revocation-filter.ts";
import type { LogMessage } from "./logger.ts";

/** Returns a phrase such as `the certificate "app" (serial number 4A1B)`. */
export function formatCertificate({ name, serial }: CertificateSummary): string {
  return name === null
    ? `the certificate with the serial number ${serial}`
    : `the certificate "${name}" (serial number ${serial})`;
}

/** Describes a revocation entry for `raft log`. */
export function formatRevocationChange(change: RevocationChange | undefined): string {
  if (change === undefined) return "revocation";
  return change.type === "revoke"
    ? `revocation of ${formatCertificate(change.certificate)}`
    : `revocation at index ${change.index} undone`;
}

/**
 * Returns the log message for the connections that a port has closed.
 *
 * @param title - The name of the port, such as "the etcd port".
 */
export function formatRevocationEvent(
  { reason, client, certificate, count }: RevocationEvent,
  title: string,
  address: string,
): LogMessage {
  const { name, serial } = certificate;
  const fields = { address, client, count, name, serial };
  if (reason === "closed") {
    const message = `${title} closed ${formatCount(count, "connection")}, because ${formatCertificate(certificate)} has been revoked`;
    return { event: "tls.revoked", message, fields };
  }
  const subject = count === 1 ? "a connection" : `${count} more connections, the last`;
  const cause =
    reason === "revoked"
      ? `${formatCertificate(certificate)} is revoked\nIf the client should have access, give it a new certificate.`
      : "the port does not know yet which certificates are revoked\nIt serves clients once the cluster has sent it that list. For the cause, see 'raft status'.";
  const message = `${title} rejected ${subject} from ${client}: ${cause}`;
  return { event: "tls.rejected", message, fields: { ...fields, reason } };
}

/**
 * Returns the line with which `raft restore` and `raft recover` warn of lost revocations, or none
 * if the cluster had no key.
 *
 * @param source - The origin of the new cluster's log, such as "the backup".
 */
export function formatLostRevocations(
  hadKey: boolean,
  source: string,
  suggestions: CommandSuggestions,
): readonly string[] {
  if (!hadKey) return [];
  return [
    `The revoked certificates are those at the end of ${source}. Any that you revoked later work again, so check the list with '${suggestions.command("key revoke")}' once the node runs.`,
  ];
}
