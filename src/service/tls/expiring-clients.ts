/** Warns of clients whose certificates expire soon. */

import type { X509Certificate } from "node:crypto";
import { EXPIRY_WARNING_MS } from "../../base/limits.ts";
import { printable } from "../../base/text.ts";
import type { WallMs } from "../../base/types.ts";
import { clientNameOf } from "./clients.ts";
import { lifetimeOf } from "./serials.ts";

/** The share of a short lifetime during which a certificate is reported. */
const WARNING_SHARE = 0.1;
/** The time between two log messages about a certificate, and for which an unused one is listed. */
const REMINDER_MS = 86_400_000;
/** The most certificates that a port tracks. Further ones are reported when there is room. */
const MAX_TRACKED = 1_000;
const MAX_NAME_CHARACTERS = 64;

/** A client's certificate, and the dates that are slow to read from it. */
export interface ClientCertificate {
  readonly certificate: X509Certificate;
  readonly expiresMs: WallMs;
  /** The time from which the certificate is reported. */
  readonly warnFromMs: WallMs;
}

/** A certificate that is in use and expires soon. */
export interface ExpiryWarning {
  readonly name: string;
  readonly serial: string;
  /** The IP address of a client that uses it. */
  readonly client: string;
  /** The end of its validity, in ISO 8601 format. */
  readonly expires: string;
  readonly message: string;
}

interface Tracked {
  readonly warning: ExpiryWarning;
  readonly expiresMs: WallMs;
  readonly loggedMs: WallMs;
  usedMs: WallMs;
  /** True if the latest client of that name had a certificate that lasts longer. */
  isReplaced: boolean;
}

/** Reads the dates of a client's certificate. */
export function toClientCertificate(certificate: X509Certificate): ClientCertificate {
  const expiresMs = certificate.validToDate.getTime();
  const shareMs = (lifetimeOf(certificate) ?? Infinity) * WARNING_SHARE;
  return { certificate, expiresMs, warnFromMs: expiresMs - Math.min(EXPIRY_WARNING_MS, shareMs) };
}

/** The certificates near their expiry with which clients have used one port. */
export class ExpiringClients {
  readonly #tracked = new Map<string, Tracked>();
  readonly #log: (warning: ExpiryWarning) => void;

  constructor(log: (warning: ExpiryWarning) => void) {
    this.#log = log;
  }

  /** Handles a new connection, whose certificate may be the renewal of a tracked one. */
  handleConnection(client: ClientCertificate, address: string, nowMs: WallMs): void {
    const name = this.#tracked.size > 0 ? clientNameOf(client.certificate) : null;
    for (const tracked of this.#tracked.values())
      if (tracked.warning.name === name && tracked.expiresMs < client.expiresMs)
        tracked.isReplaced = true;
    this.handleUse(client, address, nowMs);
  }

  /** Handles an open connection. Call it periodically, because one can last for months. */
  handleUse(client: ClientCertificate, address: string, nowMs: WallMs): void {
    const { certificate, expiresMs, warnFromMs } = client;
    if (nowMs < warnFromMs) return;
    const serial = certificate.serialNumber;
    const known = this.#tracked.get(serial);
    if (known !== undefined && nowMs - known.loggedMs < REMINDER_MS) {
      known.usedMs = nowMs;
      known.isReplaced = false;
      return;
    }
    if (known === undefined && this.#tracked.size >= MAX_TRACKED) return;
    const [name, expires] = [clientNameOf(certificate), new Date(expiresMs).toISOString()];
    const message = `the certificate "${printable(name).slice(0, MAX_NAME_CHARACTERS)}" (serial ${serial}) of the client at ${address} expires on ${expires.slice(0, 10)} at ${expires.slice(11, 16)} UTC`;
    const warning = { name, serial, client: address, expires, message };
    this.#tracked.set(serial, {
      warning,
      expiresMs,
      loggedMs: nowMs,
      usedMs: nowMs,
      isReplaced: false,
    });
    this.#log(warning);
  }

  /** Forgets the certificates that have expired or are no longer used. Call it periodically. */
  prune(nowMs: WallMs): void {
    for (const [serial, { expiresMs, usedMs }] of this.#tracked)
      if (nowMs > expiresMs || Math.abs(nowMs - usedMs) > REMINDER_MS) this.#tracked.delete(serial);
  }

  /** Returns the warning for the status, which names the most urgent certificate, or null. */
  describe(): string | null {
    const [first, ...others] = [...this.#tracked.values()]
      .filter(({ isReplaced }) => !isReplaced)
      .sort((a, b) => a.expiresMs - b.expiresMs);
    if (first === undefined) return null;
    const more = others.length === 0 ? "" : ` The server's log names ${others.length} more.`;
    return `${first.warning.message}\nGive that client a new certificate before then.${more}`;
  }
}
