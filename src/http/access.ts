/**
 * Decides which requests the gateway accepts. The monitoring paths are public. All other paths need
 * the bearer token if there is one, and otherwise are limited to programs that run on this machine
 * or have a client certificate. With a key, and in a demo, the program's user matters too. A
 * limited certificate allows only the monitoring paths, and its own keys in the key-value store.
 */

import type { SocketOwner } from "../base/os/posix/socket-owner.ts";
import { isSameSecret } from "../base/os/secrets.ts";
import type { KeyRange, LockRequest } from "../formats/kv/messages.ts";
import { authorize } from "../service/tls/authorize.ts";
import { bearerToken, checkLocalRequest, checkTlsRequest } from "../service/access.ts";
import type { LocalUsers } from "../service/local-users.ts";
import type { CertifiedClient } from "../service/tls/clients.ts";
import { Problem } from "./problem.ts";
import type { HttpExchange } from "./transfer-budget.ts";

/** The paths that need no authorization. Load balancers check `/` by default. */
export const PUBLIC_PATHS: readonly string[] = ["/livez", "/readyz", "/metrics", "/status", "/"];

/** The paths that show only the status and the leader, which every local user may ask for. */
const STATUS_PATHS: readonly string[] = [...PUBLIC_PATHS, "/leader", "/cluster"];

const USER_ADVICE =
  "To serve another user, start the HTTP gateway with --http-token-file and send the bearer token (see 'raft help http access-control').";
const TOKEN_ADVICE =
  "To connect from another machine, start the HTTP gateway with --http-token-file and send the bearer token (see 'raft help http access-control').";

/** The settings that determine which requests the gateway accepts. */
export interface GatewayPolicy {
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
  { token, hostname, hasTls = false }: GatewayPolicy,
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

/**
 * Checks the account of a local client that has shown no credential.
 *
 * @param findOwners - Looks up the accounts that may have sent the request.
 * @throws {Problem} 403 if one of them may not use the path.
 */
export async function checkUser(
  method: string,
  path: string,
  users: LocalUsers,
  findOwners: () => Promise<readonly SocketOwner[]>,
): Promise<void> {
  if (STATUS_PATHS.includes(path) || !users.isRestricted) return;
  for (const owner of await findOwners()) {
    const denial = users.findDenial(owner, USER_ADVICE);
    if (denial === null) continue;
    if (await users.isOpenToAll(method === "POST" && path === "/log" ? "append" : "data")) return;
    throw new Problem(403, denial);
  }
}

/** Returns the error for a request that a client's certificate does not allow, or else null. */
export function checkCertificate(path: string, client: CertifiedClient): Problem | null {
  if (client.limits === null || PUBLIC_PATHS.includes(path)) return null;
  // The routes of the store and of its locks call `checkKeys`.
  if (path === "/kv" || path.startsWith("/kv/") || path.startsWith("/locks/")) return null;
  // The log contains every key and value of the store.
  client.report("refused", "log", () => "was denied access to the log, because it is limited");
  return new Problem(
    403,
    "Permission denied, because the client certificate is limited. It allows only its keys in the key-value store. The log needs a certificate without --prefix and --read-only.",
  );
}

/**
 * Applies the etcd port's rules for certificates to a request for keys, and logs it likewise.
 *
 * @param method - The call of etcd's API that has the same effect as the request.
 * @throws {Problem} 403 if the request exceeds the limits of the client's certificate.
 */
export function checkKeys(
  { certified }: HttpExchange,
  method: "KV/Range" | "KV/Put" | "KV/DeleteRange" | "Lock/Lock",
  keys: KeyRange | Pick<LockRequest, "name">,
): void {
  if (certified === undefined || authorize(certified, method, keys)) return;
  throw new Problem(
    403,
    "Permission denied, because the request exceeds the limits of the client certificate. The key or prefix must start with one of the certificate's prefixes, and a write needs a certificate without --read-only.",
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
