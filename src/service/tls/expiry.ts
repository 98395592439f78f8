/** Finds out which of an operator's certificates the clients of a port need, and until when. */

import type { X509Certificate } from "node:crypto";
import { printable } from "../../base/text.ts";
import type { WallMs } from "../../base/types.ts";
import { type CertificateReport, MAX_CERTIFICATES } from "../../formats/status-report.ts";

/** The length at which the subject of a certificate is cut off. */
const MAX_SUBJECT_CHARACTERS = 100;

/** A certificate, or several that differ only in their dates because a CA was renewed. */
type Versions = readonly CertificateReport[];

/** The dates of the certificates in the files of `--tls-cert` and `--tls-ca`. */
export class CertificateDates {
  readonly #certificates: readonly Versions[];

  /**
   * @param chain - The server's certificate, followed by any others in its file.
   * @param authorities - The CAs that the server trusts.
   */
  constructor(
    chain: readonly [X509Certificate, ...X509Certificate[]],
    authorities: readonly X509Certificate[],
  ) {
    const path = pathOf(chain[0], [...chain, ...authorities]);
    const trusted = new Set(authorities.map(identityOf));
    const required = new Set([...path.map(identityOf), ...(trusted.size === 1 ? trusted : [])]);
    const roots = authorities.filter(({ subject, issuer }) => subject === issuer).map(identityOf);
    // Clients ignore a certificate in the server's file that is not on the path to their CA, and
    // one for which they have a root certificate of their own.
    const sent = chain.filter(
      (certificate, at) =>
        at === 0 ||
        (required.has(identityOf(certificate)) && !roots.includes(identityOf(certificate))),
    );
    const describe = (file: "cert" | "ca", certificates: readonly X509Certificate[]): Versions[] =>
      [...Map.groupBy(certificates, identityOf)].map(([identity, versions]) =>
        versions.map((certificate) => ({
          file,
          subject: formatSubject(certificate),
          validFromMs: certificate.validFromDate.getTime(),
          validToMs: certificate.validToDate.getTime(),
          isRequired: required.has(identity),
        })),
      );
    this.#certificates = [...describe("cert", sent), ...describe("ca", authorities)];
  }

  /**
   * Returns the certificates that every client needs, and then the other CAs, the most urgent
   * first. Leaves out a certificate if its file also has a renewed version of it.
   */
  report(nowMs: WallMs): readonly CertificateReport[] {
    const usableUntil = ({ validFromMs, validToMs }: CertificateReport): number =>
      nowMs < validFromMs ? Math.min(nowMs, validToMs) : validToMs;
    const byUrgency = (a: CertificateReport, b: CertificateReport) =>
      usableUntil(a) - usableUntil(b);
    return this.#certificates
      .map((versions) => versions.toSorted(byUrgency).at(-1)!)
      .sort((a, b) => Number(b.isRequired) - Number(a.isRequired) || byUrgency(a, b))
      .slice(0, MAX_CERTIFICATES);
  }
}

/** Returns a certificate, its issuer, that one's issuer and so on, as far as they are known. */
function pathOf(first: X509Certificate, known: readonly X509Certificate[]): X509Certificate[] {
  const path = [first];
  for (;;) {
    const last = path.at(-1)!;
    const issuer = known.find(
      (other) => other.subject === last.issuer && last.verify(other.publicKey),
    );
    if (issuer === undefined || path.includes(issuer)) return path;
    path.push(issuer);
  }
}

/** Returns a text that stays the same if a CA's certificate is renewed with its old key. */
function identityOf({ subject, publicKey }: X509Certificate): string {
  return `${subject} ${publicKey.export({ type: "spki", format: "pem" })}`;
}

function formatSubject({ subject }: X509Certificate): string {
  // A certificate that names its hosts needs no subject.
  return printable((subject ?? "").replaceAll("\n", ", ")).slice(0, MAX_SUBJECT_CHARACTERS);
}
