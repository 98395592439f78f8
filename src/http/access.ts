/**
 * Decides which requests the gateway accepts. The monitoring paths are public. All other paths need
 * the bearer token if there is one, and otherwise are limited to programs on this machine.
 */

import { isCrossOrigin, isLoopback, namesThisMachine } from "../base/hosts.ts";
import { isSameSecret } from "../os/secrets.ts";
import { Problem } from "./problem.ts";

/** The paths that need no authorization. Load balancers check `/` by default. */
const PUBLIC_PATHS: readonly string[] = ["/livez", "/readyz", "/metrics", "/status", "/"];

const TOKEN_ADVICE =
  "start the HTTP gateway with --http-token-file and send the bearer token (see 'raft help http')";

/** The settings that determine which requests the gateway accepts. */
export interface AccessPolicy {
  /** The bearer token, or null if there is none. */
  readonly token: string | null;
  /** The host name of this machine. */
  readonly hostname: string;
}

/**
 * Returns the error with which to reject a request from the IP address `remoteHost`, or null if the
 * request is allowed.
 */
export function checkAccess(
  path: string,
  headers: Headers,
  remoteHost: string,
  { token, hostname }: AccessPolicy,
): Problem | null {
  if (PUBLIC_PATHS.includes(path)) return null;
  // A malicious web page cannot know the token, so the Host and Origin headers need no check.
  if (token !== null) return checkToken(headers.get("authorization"), token);
  const host = headers.get("host");
  const origin = headers.get("origin");
  if (!isLoopback(remoteHost) || isForwardedForRemoteClient(headers)) {
    return new Problem(
      403,
      `Access is denied, because this HTTP gateway has no token and therefore accepts only clients on its own machine. To connect from another machine, ${TOKEN_ADVICE}.`,
    );
  }
  if (!namesThisMachine(host, hostname)) {
    return new Problem(
      403,
      `Access is denied, because the Host header does not name the gateway's machine. This check prevents DNS rebinding attacks by web pages. Use 127.0.0.1 or localhost in the URL, or ${TOKEN_ADVICE}.`,
    );
  }
  if (isCrossOrigin(origin, host)) {
    return new Problem(
      403,
      "Access is denied, because the Origin header shows that the request comes from a web page on another site. Cross-origin requests are not allowed.",
    );
  }
  return null;
}

function checkToken(authorization: string | null, token: string): Problem | null {
  const presented = /^bearer +(\S+)$/i.exec(authorization ?? "")?.[1];
  if (presented !== undefined && isSameSecret(presented, token)) return null;
  const [detail, error] =
    presented === undefined
      ? [
          "Authentication is required. Send the header 'Authorization: Bearer TOKEN', where TOKEN is the content of the file given to --http-token-file.",
          "",
        ]
      : [
          "The bearer token is not valid. It must match what the file given to --http-token-file contained when the HTTP gateway started.",
          ', error="invalid_token"',
        ];
  return new Problem(401, detail, {}, { "www-authenticate": `Bearer realm="raft"${error}` });
}

/**
 * Reports whether the headers of a reverse proxy name a client on another machine. These headers
 * can be forged, so they are used only to reject requests.
 */
function isForwardedForRemoteClient(headers: Headers): boolean {
  const forwarded = headers.get("forwarded")?.match(/(?<=\bfor=)[^;,]+/gi) ?? [];
  const proxied = ["x-forwarded-for", "x-real-ip"].flatMap(
    (name) => headers.get(name)?.split(",") ?? [],
  );
  const loopback = /^\s*"?\[?((::ffff:)?127\.|::1(\]|"|\s*$))/i;
  return [...forwarded, ...proxied].some((client) => !loopback.test(client));
}
