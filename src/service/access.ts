/**
 * The access checks that all services share. Listening on the loopback interface is not enough to
 * keep other machines out, because a reverse proxy or a browser can act for them.
 */

import { isIpv4, isLoopback } from "../base/hosts.ts";

const LOOPBACK_ONLY =
  "Access is denied, because this server accepts requests only from a loopback address";
const PROXY_DENIAL = `${LOOPBACK_ONLY}, and a proxy has forwarded this one from another address.`;
const CROSS_SITE_DENIAL =
  "Access is denied, because the request comes from a web page on another site. Cross-origin requests are not allowed.";

/** The headers in which a reverse proxy lists the addresses of clients, separated by commas. */
const ADDRESS_LIST_HEADERS = ["x-forwarded-for", "x-real-ip"];
const PROXY_HEADERS = ["forwarded", ...ADDRESS_LIST_HEADERS];

/** The headers of a request, by their lowercase names. An absent header is null. */
export type RequestHeaders = Pick<Headers, "get">;

/** Adapts the headers of `node:http` and `node:http2`. */
export function toRequestHeaders(headers: NodeJS.Dict<string | string[]>): RequestHeaders {
  return { get: (name) => headers[name]?.toString() ?? null };
}

/**
 * Checks that a request comes from a program on this machine, or from the service's own page.
 *
 * @param hostname - The host name of this machine.
 * @param remoteHost - The client's IP address. A service on the loopback interface can omit it.
 * @returns The text with which to reject the request, or null if the request is allowed.
 */
export function checkLocalRequest(
  headers: RequestHeaders,
  hostname: string,
  remoteHost = "127.0.0.1",
): string | null {
  const loopback = isIpv4(remoteHost) ? "127.0.0.1" : "[::1]";
  if (!isLoopback(remoteHost))
    return `${LOOPBACK_ONLY}, and this one comes from ${remoteHost}. On the server's own machine, use ${loopback} in the URL. The server must listen on that address, or on all addresses.`;
  if (isForwardedForRemoteClient(headers)) return PROXY_DENIAL;
  if (!namesThisMachine(headers.get("host"), hostname))
    return `Access is denied, because the Host header does not name the server's machine. This check prevents DNS rebinding attacks by web pages. Use ${loopback} or localhost in the URL.`;
  return isFromAnotherSite(headers, "http") ? CROSS_SITE_DENIAL : null;
}

/** Returns the text with which to reject a request, or null if the request is allowed. */
export type AccessCheck = (headers: RequestHeaders) => string | null;

/**
 * Creates the check for an API that has no web page and accepts only POST. Browsers add the Origin
 * header to every POST, also after DNS rebinding, so other programs may use any host name.
 *
 * @param host - The address on which the API listens.
 */
export function allowOnlyPrograms(host: string): AccessCheck {
  return (headers) => {
    if (isLoopback(host) && isForwardedForRemoteClient(headers)) return PROXY_DENIAL;
    if (headers.get("origin") === null && headers.get("sec-fetch-site") === null) return null;
    return "Access is denied, because the request has an Origin or Sec-Fetch-Site header. Web pages may not use this server.";
  };
}

/**
 * Checks a request over mutual TLS. A browser presents its certificate for any page, so pages on
 * other sites must still be rejected. The Host header needs no check against DNS rebinding, because
 * the attacker's host name is not in the server's certificate.
 *
 * @returns The text with which to reject the request, or null if the request is allowed.
 */
export function checkTlsRequest(headers: RequestHeaders): string | null {
  return isFromAnotherSite(headers, "https") ? CROSS_SITE_DENIAL : null;
}

/** Returns the bearer token of a request (RFC 6750 §2.1), or undefined if it has none. */
export function bearerToken(headers: RequestHeaders): string | undefined {
  return /^bearer +(\S+)$/i.exec(headers.get("authorization") ?? "")?.[1];
}

/**
 * Reports whether the Host header of a request names this machine.
 *
 * The check prevents DNS rebinding, in which a malicious web page makes its own domain resolve to
 * this machine so that the browser lets the page read the response. The attack cannot use an IP
 * address or this machine's own names, because the attacker's name server does not resolve those.
 * The port is not checked, because SSH may forward a service to a different port.
 *
 * @param host - The Host header, or null if the client omitted it, which is accepted.
 * @param hostname - The host name of this machine.
 */
export function namesThisMachine(host: string | null, hostname: string): boolean {
  const name = (host ?? "localhost").replace(/:\d*$/, "").toLowerCase();
  const fullName = hostname.toLowerCase();
  const shortName = fullName.split(".")[0] ?? fullName;
  return (
    isIpv4(name) ||
    name.startsWith("[") ||
    ["localhost", fullName, shortName, `${shortName}.local`].includes(name)
  );
}

/** Reports whether a browser has sent the request for a web page on another site. */
function isFromAnotherSite(headers: RequestHeaders, scheme: "http" | "https"): boolean {
  // Browsers add the Origin header to every cross-origin POST.
  const origin = headers.get("origin");
  if (origin !== null && origin !== `${scheme}://${headers.get("host")}`) return true;
  // Another page may link to a service, but may not embed or fetch it.
  const site = headers.get("sec-fetch-site");
  const isForeign = site === "cross-site" || site === "same-site";
  return isForeign && headers.get("sec-fetch-dest") !== "document";
}

/**
 * Reports whether the headers of a reverse proxy name a client on another machine. These headers
 * can be forged, so they are used only to reject requests.
 */
function isForwardedForRemoteClient(headers: RequestHeaders): boolean {
  if (PROXY_HEADERS.every((name) => headers.get(name) === null)) return false;
  const forwarded = headers.get("forwarded")?.match(/(?<=\bfor=)[^;,]+/gi) ?? [];
  const proxied = ADDRESS_LIST_HEADERS.flatMap((name) => headers.get(name)?.split(",") ?? []);
  const loopback = /^\s*"?\[?((::ffff:)?127\.|::1(\]|"|\s*$))/i;
  return [...forwarded, ...proxied].some((client) => !loopback.test(client));
}
