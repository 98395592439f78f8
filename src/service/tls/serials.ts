/** Creates and reads the serial numbers by which certificates are revoked. */

import { createHash, type X509Certificate } from "node:crypto";
import { CLIENT_CERTIFICATE_LIFETIME_MS } from "../../base/limits.ts";
import type { Entropy } from "../../base/os/entropy.ts";
import {
  type CertificateSummary,
  MAX_NAME_CHARACTERS,
  MAX_SERIAL_DIGITS,
} from "../../formats/revocations.ts";
import { commonNameOf } from "./clients.ts";

/** Our serial numbers have this many digits, followed by the check digits. */
const RANDOM_DIGITS = 26;
const CHECK_DIGITS = 6;
/** The start of a serial number whose next digits are a lifetime in seconds. */
const LIFETIME_MARK = "411FE";
const LIFETIME_DIGITS = 8;

/**
 * Returns a new serial number of 16 bytes, with 100 random bits. It ends with check digits, because
 * no list of issued certificates exists in which `raft key revoke` could notice a typing mistake.
 *
 * @param lifetimeMs - The certificate's lifetime, which then replaces 48 of the random bits. The
 *   dates do not reveal it, because all our certificates are valid from 1970.
 */
export function createSerial(entropy: Entropy, lifetimeMs: number | null = null): string {
  // The first digit makes the number positive, and gives it a fixed length.
  const random = Buffer.from(entropy(RANDOM_DIGITS / 2))
    .toString("hex")
    .toUpperCase();
  const seconds = Math.ceil((lifetimeMs ?? 0) / 1_000).toString(16);
  const fixed = lifetimeMs === null ? "4" : LIFETIME_MARK + seconds.padStart(LIFETIME_DIGITS, "0");
  const start = (fixed.toUpperCase() + random).slice(0, RANDOM_DIGITS);
  return start + hash(start, CHECK_DIGITS);
}

/**
 * Returns the time from a certificate's issue to its expiry, or null if it does not reveal that.
 */
export function lifetimeOf(certificate: X509Certificate): number | null {
  const { serialNumber, validFromDate, validToDate } = certificate;
  if (validFromDate.getTime() > 0) return validToDate.getTime() - validFromDate.getTime();
  if (!serialNumber.startsWith(LIFETIME_MARK) || !hasCheckDigits(serialNumber)) return null;
  const digits = serialNumber.slice(LIFETIME_MARK.length, LIFETIME_MARK.length + LIFETIME_DIGITS);
  const lifetimeMs = parseInt(digits, 16) * 1_000;
  return lifetimeMs <= CLIENT_CERTIFICATE_LIFETIME_MS ? lifetimeMs : null;
}

/** Reports whether a serial number has the check digits of {@link createSerial}. */
export function hasCheckDigits(serial: string): boolean {
  return serial.slice(RANDOM_DIGITS) === hash(serial.slice(0, RANDOM_DIGITS), CHECK_DIGITS);
}

/**
 * Parses a hexadecimal serial number in any of the forms that OpenSSL prints, such as "0A1B",
 * "0a:1b", "0xa1b" and "serial=0A1B". Returns null if the text is none.
 */
export function parseSerial(text: string): string | null {
  const digits = text.replace(/^(serial=|0x)/i, "").replaceAll(":", "");
  return /^[\da-f]+$/i.test(digits) ? normalize(digits) : null;
}

/**
 * Returns the fields by which a certificate is revoked. A hash of the whole certificate would not
 * do, because its holder can turn an ECDSA signature into another valid one.
 */
export function summarizeCertificate(certificate: X509Certificate): CertificateSummary {
  // The runtime returns undefined for an empty name.
  const { serialNumber, issuer = "" } = certificate as Partial<X509Certificate>;
  return {
    serial: normalize(serialNumber!.replace("-", "")),
    issuer: hash(issuer, 16),
    name:
      commonNameOf(certificate)
        ?.replace(/[^ -~]/g, "?")
        .slice(0, MAX_NAME_CHARACTERS) ?? null,
    expiresMs: Math.max(0, certificate.validToDate.getTime()) || null,
  };
}

/** Some CAs issue longer serial numbers than RFC 5280 allows. Only their last digits count. */
function normalize(digits: string): string {
  const significant = BigInt(`0x${digits.slice(-MAX_SERIAL_DIGITS)}`)
    .toString(16)
    .toUpperCase();
  return significant.length % 2 === 0 ? significant : `0${significant}`;
}

function hash(text: string, digits: number): string {
  return createHash("sha256").update(text).digest("hex").slice(0, digits).toUpperCase();
}
