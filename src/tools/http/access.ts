/**
 * Decides which requests the gateway accepts. The monitoring paths are public. All other paths need
 * the bearer token if there is one, and otherwise are limited to programs that run on this machine
 * or have a client certificate. A limited certificate allows only the monitoring paths.
 */

import { isSameSecret } from "../../base/os/secrets.ts";
import { bearerToken, checkLocalRequest, checkTlsRequest } from "../../service/access.ts";
import type { CertifiedClient } from "../../service/tls/clients.ts";
import { Problem } from "./problem.ts";

/** The paths that need no authorization. Load balancers check `/` by default. */
export const PUBLIC_PATHS: readonly string[] = ["/livez", "/readyz", "/metrics", "/status", "/"];

const TOKEN_ADVICE =
  "To connect from another machine, start the HTTP gateway with --http-token-file and send the bearer token (see 'raft help http access-control').";

/** The settings that determine which requests the gateway accepts. */
export interface AccessPolicy {
  /** The bearer token, or null if there is none. */
  readonly token: string | null;
  /** The host name of this machine. */
  readonly hostname: string;
  /** True if every client has shown a valid certificate. */
  readonly hasTls?: boolean;
}

/**
 * Returns the error with which to reject a request from the IP address `remoteHost`, or null if the
 * request is allowed.
 */
export function checkAccess(
  path: string,
  headers: Headers,
  remoteHost: string,
  { token, hostname, hasTls = false }: AccessPolicy,
): Problem | null {
  if (PUBLIC_PATHS.includes(path)) return null;
  // A malicious web page cannot know the token, so the Host and Origin headers need no check.
  if (token !== null) return checkToken(bearerToken(headers), token);
  if (hasTls) {
    const denial = checkTlsRequest(headers);
    return denial === null ? null : new Problem(403, denial);
  }
  const denial = checkLocalRequest(headers, hostname, remoteHost);
  return denial === null ? null : new Problem(403, `${denial} ${TOKEN_ADVICE}`);
}

/** Returns the error for a request that a client's certificate does not allow, or else null. */
export function checkCertificate(path: string, client: CertifiedClient): Problem | null {
  // The log contains every key and value of the store.
  if (client.limits === null || PUBLIC_PATHS.includes(path)) return null;
  client.report("refused", "log", () => "was denied access to the log, because it is limited");
  return new Problem(
    403,
    "Permission denied, because the client certificate is limited. It allows only its keys in the key-value store, through the etcd port. The log needs a certificate without --prefix and --read-only.",
  );
}

function checkToken(presented: string | undefined, token: string): Problem | null {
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
