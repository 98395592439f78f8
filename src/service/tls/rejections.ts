/**
 * Explains why a TLS port has closed a connection. The server's log is often the only evidence,
 * because a rejected etcdctl reports only "context deadline exceeded".
 */

import type { Clock } from "../../os/clock.ts";
import { ReportLimiter } from "../report-limiter.ts";

const EXPLANATIONS = {
  plaintext: "it sent plain text to a TLS port\nUse an https:// URL and a client certificate.",
  missing:
    "it sent no client certificate\nGo programs such as etcdctl also send none if theirs is from a CA that this server does not trust.",
  expired: "its certificate has expired according to this machine's clock",
  premature: "its certificate is not valid yet\nCheck this machine's clock and that of the issuer.",
  foreign: "its certificate is not from a CA that this server trusts",
  forged: "the signature of its certificate is invalid, so the certificate is forged or corrupt",
  purpose: "its certificate is not valid for client authentication",
  aborted:
    "the client ended the handshake\nIt may not trust this server's CA, as after a key rotation, or may use a host name that is not in the server's certificate.",
  timeout: "it did not complete the TLS handshake in time",
  flood: "too many TLS handshakes are in progress, and this host has the largest number of them",
  other: "the TLS handshake failed",
} as const;

/** The cause of a rejection, as it appears in the field `reason` of the log. */
export type RejectionReason = keyof typeof EXPLANATIONS;

/** The reason for each of the runtime's error codes. The first match applies. */
const CODES: readonly (readonly [RegExp, RejectionReason])[] = [
  // OpenSSL's clients send their alert unencrypted, which the runtime reports as a bad packet.
  [/ALERT|ECONNRESET|BAD_PACKET_LENGTH/, "aborted"],
  [/DID_NOT_RETURN_A_CERTIFICATE/, "missing"],
  [/HAS_EXPIRED/, "expired"],
  [/NOT_YET_VALID/, "premature"],
  [/SIGNATURE_FAILURE|BAD_SIGNATURE/, "forged"],
  [/INVALID_PURPOSE/, "purpose"],
  [/ISSUER|LEAF_SIGNATURE|SELF_SIGNED|INVALID_CA/, "foreign"],
];

/** Returns the reason for an error code of `node:tls`. */
export function reasonOf(code: string): RejectionReason {
  return CODES.find(([pattern]) => pattern.test(code))?.[1] ?? "other";
}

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

  /** Records a rejection. `code` is the runtime's error code, if there is one. */
  add(reason: RejectionReason, client: string, code = ""): void {
    this.#limiter.add(reason, (count) => {
      const subject = count === 1 ? "a connection" : `${count} more connections, the last`;
      const detail = reason === "other" ? ` (${code})` : "";
      const message = `rejected ${subject} from ${client}: ${EXPLANATIONS[reason]}${detail}`;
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
