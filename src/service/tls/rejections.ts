/**
 * Explains why a TLS port has closed a connection. The server's log is often the only evidence,
 * because a rejected etcdctl reports only "context deadline exceeded".
 */

import { MAX_HANDSHAKE_BYTES } from "../../base/limits.ts";
import type { Clock } from "../../base/os/clock.ts";
import { ReportLimiter } from "../report-limiter.ts";

/** The types of keys that the runtime supports in certificates. */
export const KEY_TYPES = "RSA, P-256, P-384, P-521 or Ed25519";

/** The cause and the remedy for each reason. `%s` stands for the certificate with the defect. */
const EXPLANATIONS = {
  plaintext: "it sent plain text to a TLS port\nUse an https:// URL and a client certificate.",
  protocol:
    "it offers no protocol version, cipher or algorithm that this server can use\nThe client needs TLS 1.2 or 1.3, and HTTP/1.1 or HTTP/2. Update it, or remove its limits on ciphers.",
  missing: `it sent no client certificate\nA client may also send none if its certificate is from a CA that this server does not trust, or if the type of its private key is not ${KEY_TYPES}.`,
  expired:
    "%s has expired according to this machine's clock\nReplace that certificate, or correct the clock.",
  premature: "%s is not valid yet\nCheck this machine's clock and that of the issuer.",
  foreign:
    "%s is not from a CA that this server trusts\nIf it is from an intermediate CA, append that CA's certificate to the client's certificate file. That CA needs the key usage keyCertSign.",
  forged:
    "the signature of %s does not match the public key of the CA that it names\nIf that CA was created again with a new private key, issue the certificate again. Otherwise it is forged or corrupt.",
  "wrong key":
    "it has signed the handshake with a private key that does not belong to %s\nGive the client the private key of that certificate.",
  "key usage":
    "the key usage of %s lacks digitalSignature\nIssue it again with keyUsage=digitalSignature,keyEncipherment. Kubernetes' openssl recipe leaves that usage out, and etcd does not check it.",
  purpose:
    "the extended key usage of %s lacks clientAuth\nUse a client's certificate, or issue this one again with extendedKeyUsage=clientAuth. anyExtendedKeyUsage is not enough.",
  "not a CA":
    "%s may not sign certificates\nIssue that CA's certificate again with basicConstraints=CA:TRUE and keyUsage=keyCertSign.",
  "limited issuer":
    "its certificate was signed with %s, which has limits and therefore may not sign others\nThe holder of that certificate may be trying to escape its limits. Revoke it, and issue clients' certificates with basicConstraints=CA:FALSE.",
  "key identifier":
    "the authority key identifier of %s, or of an intermediate CA, does not match its issuer's certificate\nThat happens if the issuer's certificate was renewed. Issue the certificate again, with authorityKeyIdentifier=keyid.",
  subject:
    "%s has the same subject as its CA, so it counts as self-signed\nIssue it again with another common name.",
  "path length":
    "%s has more intermediate CAs above it than one of its CAs allows\nIssue it from a CA that is nearer to the root, or raise pathlen in that CA's basicConstraints.",
  "name constraint":
    "%s does not meet the name constraints of one of its CAs\nIssue it again with a subject and alternative names that the CA permits.",
  extension:
    "%s, or one of its CAs, has a critical extension that this server does not support\nFind it with 'openssl x509 -text', and issue that certificate again without marking the extension as critical.",
  "key type": `the type of the public key in %s is not supported\nCreate a private key of type ${KEY_TYPES}, and a certificate for it.`,
  "signature type": `this server cannot verify the type of signature that %s has\nSign it again with SHA-256, SHA-384 or SHA-512, and with a CA's key of type ${KEY_TYPES}. With RSA-PSS padding, the salt must be as long as the hash.`,
  aborted:
    "the client ended the handshake\nIt may not trust this server's CA, as after a key rotation, may use a host name that is not in the server's certificate, or may have found a defect in that certificate. The client's own error message has the cause.",
  timeout: "it did not complete the TLS handshake in time",
  "too large": `it sent more than ${MAX_HANDSHAKE_BYTES / 1_024} KiB without completing the TLS handshake\nLeave only the client's own certificate and its intermediate CAs in its certificate file.`,
  budget:
    "its TLS handshake had to wait too long, because thousands of clients are connecting, or failed handshakes have used up their share of the server's time\nIf this continues, stop or block the clients that this log reports as rejected for other reasons.",
  flood: "too many TLS handshakes are in progress, and this host has the largest number of them",
  other:
    "the TLS handshake failed with %s\nTo find the cause, check the client's certificate with 'openssl verify -purpose sslclient', and connect with 'openssl s_client'.",
} as const;

/** The cause of a rejection, as it appears in the field `reason` of the log. */
export type RejectionReason = keyof typeof EXPLANATIONS;

/** One or more connections that were closed for the same reason. */
export interface TlsRejection {
  readonly reason: RejectionReason;
  /** The IP address of the client that was rejected most recently. */
  readonly client: string;
  readonly count: number;
  readonly message: string;
}

/** Reports the first rejection for each reason immediately, and further ones as a sum. */
export class RejectionLog {
  readonly #limiter: ReportLimiter;
  readonly #report: (rejection: TlsRejection) => void;

  constructor(clock: Clock, report: (rejection: TlsRejection) => void) {
    this.#limiter = new ReportLimiter(clock);
    this.#report = report;
  }

  /** Records a rejection. `detail` replaces the `%s` of its explanation, and must be printable. */
  add(reason: RejectionReason, client: string, detail = "its certificate"): void {
    this.#limiter.add(reason, (count) => {
      const subject = count === 1 ? "a connection" : `${count} more connections, the last`;
      const explanation = EXPLANATIONS[reason].replace("%s", () => detail);
      const message = `rejected ${subject} from ${client}: ${explanation}`;
      this.#report({ reason, client, count, message });
    });
  }

  /**
   * Reports the counts of rejected connections that rate limiting has held back, if they are due.
   * Call it periodically.
   */
  flush(): void {
    this.#limiter.flush();
  }
}
