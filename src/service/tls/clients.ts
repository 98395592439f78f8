/** Identifies a client by its certificate, and names it in the log. */

import type { X509Certificate } from "node:crypto";
import { printable } from "../../base/text.ts";
import type { Clock } from "../../base/os/clock.ts";
import { ReportLimiter } from "../report-limiter.ts";
import { type AccessLimits, parseLimits } from "./limits.ts";

/** The client on one connection, as its certificate describes it. */
export interface CertifiedClient {
  /** The common name of the certificate, or else its subject or serial number. Never empty. */
  readonly name: string;
  /** Null if the client has full access to the data. */
  readonly limits: AccessLimits | null;
  /**
   * Writes a call of this client to the log.
   *
   * @param kind - One of a fixed set of names. Frequent calls of one kind are only counted.
   * @param describe - Returns the words after the client's name, such as "asked to delete a".
   */
  report(outcome: CallReport["outcome"], kind: string, describe: () => string): void;
}

/** One or more calls of the same kind with the same certificate. */
export interface CallReport {
  readonly outcome: "refused" | "destructive";
  readonly name: string;
  /** The serial number of the certificate, in hexadecimal. */
  readonly serial: string;
  /** The IP address from which the latest call came. */
  readonly client: string;
  readonly count: number;
  readonly message: string;
}

/** Returns the last common name (CN) in a certificate's subject, or null if it has none. */
export function commonNameOf(certificate: X509Certificate): string | null {
  // Despite its type, an empty subject is undefined.
  const subject = (certificate.subject as string | undefined) ?? "";
  const line = subject.split("\n").findLast((each) => each.startsWith("CN="));
  return line?.slice("CN=".length) || null;
}

/** Returns the {@link CertifiedClient.name} of the client that has this certificate. */
export function clientNameOf(certificate: X509Certificate): string {
  return commonNameOf(certificate) ?? (certificate.subject || certificate.serialNumber);
}

/** Reports the first call of each kind and certificate immediately, and further ones as a sum. */
export class CallLog {
  readonly #limiter: ReportLimiter;
  readonly #report: (report: CallReport) => void;

  constructor(clock: Clock, report: (report: CallReport) => void) {
    this.#limiter = new ReportLimiter(clock);
    this.#report = report;
  }

  /** Returns the client that has shown a valid certificate from the IP address `client`. */
  identify(certificate: X509Certificate, client: string): CertifiedClient {
    const { serialNumber: serial, subjectAltName } = certificate;
    const name = clientNameOf(certificate);
    return {
      name,
      limits: parseLimits(subjectAltName),
      report: (outcome, kind, describe) => {
        // Describe the call now, so that the limiter does not retain its request.
        const description = describe();
        this.#limiter.add(`${outcome} ${kind} ${serial} ${name}`, (count) => {
          const repeats = count === 1 ? "" : ` (the last of ${count} such calls)`;
          const message = `certificate "${printable(name)}" (serial ${serial}) from ${client} ${description}${repeats}`;
          this.#report({ outcome, name, serial, client, count, message });
        });
      },
    };
  }

  /** Reports the counts that rate limiting has held back. See {@link ReportLimiter.flush}. */
  flush(isFinal = false): void {
    this.#limiter.flush(isFinal);
  }
}
