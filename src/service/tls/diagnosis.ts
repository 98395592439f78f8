/**
 * Finds out why a handshake has failed. The runtime's error code is not enough, because one code
 * covers several defects, and does not say which certificate of the chain has the defect.
 *
 * Nothing here admits a client. The runtime has already rejected it.
 */

import type { X509Certificate } from "node:crypto";
import type { TLSSocket } from "node:tls";
import { printable } from "../../base/text.ts";
import type { RejectionReason } from "./rejections.ts";

/** The number of a rejected client's certificates that are searched for a trusted issuer. */
const MAX_CHAIN_LENGTH = 8;
/** The number of characters of a name that the log shows. The client chooses the names. */
const MAX_NAME_LENGTH = 100;
/** The extended key usage "clientAuth" (RFC 5280 §4.2.1.12). */
const CLIENT_USAGE = "1.3.6.1.5.5.7.3.2";
/** Matches the IDs of RSA (PKCS #1) and ECDSA with SHA-1 or SHA-2, and that of Ed25519. */
const SUPPORTED_SIGNATURE = /^1\.(2\.840\.(113549\.1\.1\.(5|1[1-4])|10045\.4\..*)|3\.101\.112)$/;

/** The reason for each of the runtime's error codes and messages. The first match applies. */
const CODES: readonly (readonly [RegExp, RejectionReason])[] = [
  // OpenSSL's clients send their alert unencrypted, which the runtime reports as a bad packet.
  [/ALERT|ECONNRESET|BAD_PACKET_LENGTH/, "aborted"],
  [/UNSUPPORTED_PROTOCOL|WRONG_(VERSION|CURVE)|NO_(SHARED|COMMON|APPLICATION)/, "protocol"],
  [/DID_NOT_RETURN_A_CERTIFICATE/, "missing"],
  [/KEY_USAGE_BIT/, "key usage"],
  [/UNSUPPORTED_ALGORITHM|WRONG_SIGNATURE_TYPE|UNKNOWN_GROUP/, "key type"],
  [/BAD_SIGNATURE/, "wrong key"],
  [/HAS_EXPIRED/, "expired"],
  [/NOT_YET_VALID/, "premature"],
  [/SIGNATURE_FAILURE/, "forged"],
  [/INVALID_PURPOSE/, "purpose"],
  [/PATH_LENGTH/, "path length"],
  [/critical extension/, "extension"],
  [/subtree|name constraint|name syntax/, "name constraint"],
  [/ISSUER|LEAF_SIGNATURE|SELF_SIGNED|INVALID_CA/, "foreign"],
];

/** The reasons that say something about a chain, and are misleading if no trusted CA signed it. */
const CHAIN_REASONS: ReadonlySet<RejectionReason> = new Set([
  ...(["expired", "premature", "forged", "purpose"] as const),
  ...(["path length", "extension", "name constraint", "foreign"] as const),
]);

/** The cause of a failed handshake. */
export interface TlsDiagnosis {
  readonly reason: RejectionReason;
  /**
   * The words for the certificate with the defect, or for the reason "other" the runtime's error.
   * Undefined if the runtime has not kept the client's certificate.
   */
  readonly detail?: string;
}

/**
 * Returns the cause of a failed handshake.
 *
 * @param error - The runtime's error code, followed by its message.
 * @param authorities - The CAs that the server trusts.
 */
export function diagnoseHandshake(
  socket: TLSSocket,
  error: string,
  authorities: readonly X509Certificate[],
  nowMs: number,
): TlsDiagnosis {
  const reason = CODES.find(([pattern]) => pattern.test(error))?.[1] ?? "other";
  if (reason === "other") return { reason, detail: printable(error) };
  const sent = readSentCertificates(socket);
  const [own] = sent;
  // The status treats a rejection for dates as evidence that real clients fail, so an attacker's
  // certificate must not cause one. The runtime reports the dates even of such a certificate.
  if (own === undefined)
    return { reason: reason === "expired" || reason === "premature" ? "foreign" : reason };
  const ownWords = `its certificate ${quoteName(own.subject)}`;
  const blame = (cause: RejectionReason, certificate = own): TlsDiagnosis => ({
    reason: cause,
    detail:
      certificate === own ? ownWords : `the CA ${quoteName(certificate.subject)} above ${ownWords}`,
  });
  if (!CHAIN_REASONS.has(reason)) return blame(reason);

  const { chain, isTrusted } = buildChain(own, sent, authorities);
  const top = chain.at(-1)!;
  if (!isTrusted) {
    const namesakes = [...authorities, ...sent].filter(({ subject }) => subject === top.issuer);
    if (namesakes.length > 0 && !SUPPORTED_SIGNATURE.test(top.signatureAlgorithmOid))
      return blame("signature type", top);
    if (reason === "forged") return blame(reason, top);
    return { reason: "foreign", detail: `${ownWords}, issued under ${quoteName(top.issuer)},` };
  }
  const culprit = findCulprit(reason, chain, nowMs);
  if (culprit !== undefined) return blame(reason, culprit);
  const nonAuthority = chain.slice(1).find(({ ca }) => !ca);
  if (nonAuthority !== undefined && (reason === "purpose" || reason === "foreign"))
    return blame("not a CA", nonAuthority);
  const namesake = chain.slice(0, -1).find(({ subject, issuer }) => subject === issuer);
  if (namesake !== undefined && reason === "foreign") return blame("subject", namesake);
  // The names and the signatures fit, so the runtime has refused the issuer for its identifier.
  return blame(reason === "foreign" ? "key identifier" : reason);
}

/**
 * Returns the certificates of an authenticated client from its own up to a trusted CA, or null if
 * their signatures do not form such a chain.
 */
export function readTrustedChain(
  socket: TLSSocket,
  authorities: readonly X509Certificate[],
): readonly X509Certificate[] | null {
  const sent = readSentCertificates(socket);
  const result = sent[0] && buildChain(sent[0], sent, authorities);
  return result?.isTrusted ? result.chain : null;
}

/** Returns a certificate's subject or issuer in a form that is safe to log. */
export function quoteName(name: string | undefined): string {
  const text = printable((name ?? "").replaceAll("\n", ", "));
  return `"${text.length > MAX_NAME_LENGTH ? `${text.slice(0, MAX_NAME_LENGTH)}...` : text}"`;
}

/** Returns the client's own certificate and those above it, as far as they are known. */
function readSentCertificates(socket: TLSSocket): readonly X509Certificate[] {
  const sent: X509Certificate[] = [];
  try {
    let link = socket.getPeerX509Certificate();
    for (; link !== undefined && sent.length < MAX_CHAIN_LENGTH; link = link.issuerCertificate)
      sent.push(link);
  } catch {
    // The runtime cannot parse the next certificate.
  }
  return sent;
}

/**
 * Follows the signatures from the client's certificate upward, whatever the dates and extensions
 * are. It tries only one of the client's certificates in each step, to limit an attacker's effect.
 */
function buildChain(
  own: X509Certificate,
  sent: readonly X509Certificate[],
  authorities: readonly X509Certificate[],
): { readonly chain: readonly X509Certificate[]; readonly isTrusted: boolean } {
  const chain = [own];
  for (;;) {
    const top = chain.at(-1)!;
    if (authorities.some(({ raw }) => raw.equals(top.raw))) return { chain, isTrusted: true };
    const authority = authorities.find((other) => hasSigned(other, top));
    if (authority !== undefined) return { chain: [...chain, authority], isTrusted: true };
    const next = sent.find((other) => other.subject === top.issuer && !chain.includes(other));
    if (next === undefined || !hasSigned(next, top)) return { chain, isTrusted: false };
    chain.push(next);
  }
}

function hasSigned(issuer: X509Certificate, certificate: X509Certificate): boolean {
  try {
    return issuer.subject === certificate.issuer && certificate.verify(issuer.publicKey);
  } catch {
    // The runtime does not support the type of the issuer's key.
    return false;
  }
}

/** Returns the certificate that has the defect, if its dates or usages show that. */
function findCulprit(
  reason: RejectionReason,
  chain: readonly X509Certificate[],
  nowMs: number,
): X509Certificate | undefined {
  return chain.find(({ validFromDate, validToDate, keyUsage }) => {
    if (reason === "expired") return validToDate.getTime() <= nowMs;
    if (reason === "premature") return validFromDate.getTime() > nowMs;
    // `keyUsage` has the extended usages. A certificate without that list is valid for all.
    const usages = keyUsage as readonly string[] | undefined;
    return reason === "purpose" && usages?.includes(CLIENT_USAGE) === false;
  });
}
