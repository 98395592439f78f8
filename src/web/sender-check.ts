/** Decides from which addresses the page may be used. The README has the threat model. */

import { checkLocalRequest, type RequestHeaders } from "../service/access.ts";
import { PAGE_ORIGIN_HEADER } from "./portable/api.ts";

/** Matches an origin that is safe to repeat in a command. */
const PLAIN_ORIGIN = /^https?:\/\/[\w.:-]{1,260}$/;

/**
 * Checks that a request comes from this machine, or through the proxy that the user has named. The
 * request needs the token in either case.
 *
 * @param hostname - The host name of this machine.
 * @param proxyOrigin - The value of `--proxy-origin`, such as "https://lab.example", or null.
 * @returns The text with which to reject the request, or null if the request is allowed.
 */
export function checkSender(
  headers: RequestHeaders,
  hostname: string,
  proxyOrigin: string | null,
): string | null {
  const host = headers.get("host");
  // Only browsers use this server, and they always send a Host header.
  if (host === null) return "The Host header is missing.";
  const origin = headers.get("origin") ?? headers.get(PAGE_ORIGIN_HEADER);
  const overrides = new Map([["origin", origin]]);
  if (proxyOrigin !== null && (origin === null || origin === proxyOrigin)) {
    // Hide what the named proxy explains. The checks against other sites and hosts still apply.
    for (const name of ["origin", "forwarded", "x-forwarded-for", "x-real-ip"])
      overrides.set(name, null);
    // A proxy may omit the port, as nginx does with `$host`.
    if (host.replace(/:\d*$/, "").toLowerCase() === new URL(proxyOrigin).hostname)
      overrides.set("host", null);
  }
  const get = (name: string) => (overrides.has(name) ? overrides : headers).get(name) ?? null;
  const denial = checkLocalRequest({ get }, hostname);
  if (denial === null) return null;
  const value = origin !== null && PLAIN_ORIGIN.test(origin) ? origin : "https://HOST[:PORT]";
  return `${denial}\nIf you use a reverse proxy that you trust, start raft again with this option:\n    --proxy-origin ${value}\n`;
}
