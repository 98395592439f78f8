/**
 * Writes the limits of a client into its certificate, and reads them back. They are a URI among the
 * subject's alternative names, which every TLS library accepts and `openssl x509 -text` shows:
 *
 *     raft:limits?prefix=/app/&prefix=/shared/&read-only
 */

import type { KeyString } from "../../formats/kv/keys.ts";

/** What the holder of a limited certificate may do in the key-value store. */
export interface AccessLimits {
  /** The prefixes of the keys that the client may use. The empty prefix stands for all keys. */
  readonly prefixes: readonly KeyString[];
  readonly isReadOnly: boolean;
}

const URI_START = "raft:limits?";
const READ_ONLY = "read-only";
/** Matches an alternative name that is probably meant to be limits, even if it has a mistake. */
const RESEMBLES_LIMITS = /^URI:"?\s*raft:|raft\W?limits|limits\?|[?&](prefix=|read-?only)/i;
/** The limits of a certificate whose URI is invalid, for example because of a typing mistake. */
const NO_ACCESS: AccessLimits = { prefixes: [], isReadOnly: true };

/** Returns the URI for limits that have at least one prefix. */
export function formatLimitsUri({ prefixes, isReadOnly }: AccessLimits): string {
  const escape = (byte: string): string => `%${byte.charCodeAt(0).toString(16).padStart(2, "0")}`;
  const parameters = prefixes.includes("")
    ? []
    : prefixes.map((prefix) => `prefix=${prefix.replace(/[^\w./~-]/g, escape)}`);
  return URI_START + [...parameters, ...(isReadOnly ? [READ_ONLY] : [])].join("&");
}

/**
 * Returns the limits of a certificate, or null if it has none. If a name looks like limits but is
 * invalid, or if there are several, the result allows nothing.
 *
 * @param alternativeNames - The `subjectAltName` of an `X509Certificate`.
 */
export function parseLimits(alternativeNames = ""): AccessLimits | null {
  // The runtime separates the names with ", ", and puts those with special characters in quotes.
  const names = alternativeNames.split(", ").filter((name) => RESEMBLES_LIMITS.test(name));
  if (names.length === 0) return null;
  if (names.length > 1 || !names[0]!.startsWith(`URI:${URI_START}`)) return NO_ACCESS;
  const parameters = names[0]!.slice(`URI:${URI_START}`.length).split("&");
  const prefixes: KeyString[] = [];
  for (const parameter of parameters.filter((each) => each !== READ_ONLY)) {
    const encoded = /^prefix=((?:[!-$'-~]|%[\da-fA-F]{2})+)$/.exec(parameter)?.[1];
    if (encoded === undefined) return NO_ACCESS;
    prefixes.push(
      encoded.replace(/%(..)/g, (_, hex: string) => String.fromCharCode(parseInt(hex, 16))),
    );
  }
  return {
    prefixes: prefixes.length === 0 ? [""] : prefixes,
    isReadOnly: parameters.includes(READ_ONLY),
  };
}
