/** Reads the argument of `raft key revoke`, and catches the mistakes that a user can make in it. */

import { X509Certificate } from "node:crypto";
import { printable, quoted } from "../../base/text.ts";
import type { ClusterStatus } from "../../client/types.ts";
import { absolutePath, type HostEnvironment } from "../../client/lookup/paths.ts";
import type { CertificateSummary } from "../../formats/revocations.ts";
import { authoritySecrets } from "../../service/tls/credentials.ts";
import { parseCertificates, decodePem } from "../../service/tls/files.ts";
import { hasCheckDigits, parseSerial, summarizeCertificate } from "../../service/tls/serials.ts";
import type { ClusterKey } from "../../network/transport/key.ts";
import { CommandError, EXIT, UsageError } from "../../cli/exit-codes.ts";
import { readUserFile } from "../../cli/host/user-file.ts";

/** The maximum size of a certificate file that the user names. */
export const MAX_CERTIFICATE_FILE_BYTES = 1 << 20;
/** The extended key usages "clientAuth" and "any" (RFC 5280 §4.2.1.12). */
const CLIENT_USAGES: ReadonlySet<string> = new Set(["1.3.6.1.5.5.7.3.2", "2.5.29.37.0"]);
const USAGE_ADVICE = "Give the client's certificate file, such as app.crt, or its serial number.";

/** The certificate that the user has named. */
export interface RevocationTarget {
  readonly certificate: CertificateSummary;
  /** The name of its issuer, or null if the user has given only a serial number. */
  readonly issuerName: string | null;
}

/**
 * Reads a certificate file or, if no such file exists, a serial number.
 *
 * @throws {CommandError} If the argument is neither (exit code 2), or is not a client's (8).
 */
export function readRevocationTarget(argument: string, machine: HostEnvironment): RevocationTarget {
  const file = readUserFile(
    quoted(argument),
    absolutePath(machine, argument),
    MAX_CERTIFICATE_FILE_BYTES,
  );
  if (file === null) {
    const serial = parseSerial(argument);
    if (serial !== null)
      return {
        certificate: { serial, issuer: null, name: null, expiresMs: null },
        issuerName: null,
      };
    throw new UsageError(
      `${quoted(argument)} is neither a file nor a hexadecimal serial number\n${USAGE_ADVICE} A name is not enough, because several certificates can share it. 'raft key cert' has printed the serial number, and the servers log it with each denied or destructive call.`,
      false,
    );
  }
  const certificate = parseFile(argument, Buffer.from(file.bytes));
  if (certificate.ca && certificate.subject !== certificate.issuer)
    throw new CommandError(
      `${quoted(argument)} is marked as an intermediate CA\nOpenSSL marks a client's certificate in that way by default. To revoke it together with every certificate that it has signed, give its serial number, ${certificate.serialNumber}. If it is in the file of --tls-ca, remove it there instead.`,
      EXIT.rejected,
    );
  if (certificate.ca)
    throw new CommandError(
      `${quoted(argument)} is the certificate of a CA, and not of a client\n${USAGE_ADVICE} To shut out all clients of a CA, rotate the cluster key, or remove your own CA from the file of --tls-ca.`,
      EXIT.rejected,
    );
  if (!isForClients(certificate))
    throw new CommandError(
      `${quoted(argument)} is not a client's certificate, so no port accepts it\nIt lacks the usage clientAuth, as the certificate of a server does. ${USAGE_ADVICE}`,
      EXIT.rejected,
    );
  const { issuer = "" } = certificate as Partial<X509Certificate>;
  return {
    certificate: summarizeCertificate(certificate),
    issuerName: printable(issuer.replaceAll("\n", ", ")),
  };
}

/** Reports whether a client may use a certificate. One without a list of usages has all of them. */
export function isForClients(certificate: X509Certificate): boolean {
  const usages = certificate.keyUsage as readonly string[] | undefined;
  return usages?.some((usage) => CLIENT_USAGES.has(usage)) ?? true;
}

function parseFile(name: string, bytes: Buffer): X509Certificate {
  const text = decodePem(bytes);
  try {
    return text.includes("-----BEGIN") ? parseCertificates(text)[0] : new X509Certificate(bytes);
  } catch {
    const defect = text.includes("PRIVATE KEY-----")
      ? "is a private key, and not a certificate"
      : "contains no valid certificate";
    throw new UsageError(`${quoted(name)} ${defect}\n${USAGE_ADVICE}`, false);
  }
}

/**
 * Returns the reason why revoking `target` would probably have no effect, or null. It is only a
 * doubt, because the status lacks the nodes that are down, and every standalone gateway.
 */
export async function findDoubt(
  { certificate, issuerName }: RevocationTarget,
  key: ClusterKey,
  { reports }: Pick<ClusterStatus, "reports">,
  nowMs: number,
): Promise<string | null> {
  const operatorFiles = reports
    .flatMap(({ services = [] }) => services)
    .flatMap(({ tls }) => tls?.certificates ?? []);
  const { serial, expiresMs } = certificate;
  if (issuerName === null)
    return operatorFiles.length > 0 || hasCheckDigits(serial)
      ? null
      : `'raft key cert' has not issued the serial number ${serial}, because its check digits are wrong\nLook for a typing mistake, or give the certificate's file. No port of the nodes that respond trusts another CA.`;
  const { Authority } = await import("../../service/tls/authority.ts");
  const authorities = await Promise.all(authoritySecrets(key).map((s) => Authority.derive(s)));
  const isOwn = authorities.some(({ fingerprint }) => issuerName.endsWith(fingerprint));
  // An operator's CA may have intermediate CAs, of which the status knows nothing.
  const mayBeTrusted = issuerName.startsWith("CN=raft CA ")
    ? operatorFiles.some(({ subject }) => subject === issuerName)
    : operatorFiles.length > 0;
  if (!isOwn && !mayBeTrusted)
    return `the certificate is from "${issuerName}", which is not a CA of cluster "${key.cluster}"\nIt belongs to another cluster or CA, or to a cluster key that a rotation has replaced.`;
  // One server with a slow clock would still accept the certificate.
  const earliestMs = Math.min(nowMs, ...reports.map(({ clock }) => clock?.wallMs ?? Infinity));
  if (expiresMs === null || expiresMs >= earliestMs) return null;
  return `the certificate expired at ${new Date(expiresMs).toISOString()}\nThe servers already reject it.`;
}
