/** Lets a server issue and renew its own certificate, with the CA of the cluster key. */

import type { Clock } from "../../os/clock.ts";
import type { ClusterKey } from "../../transport/key.ts";
import {
  authoritySecrets,
  BACKDATE_MS,
  type Credentials,
  CredentialsError,
  type CredentialSource,
  SERVER_LIFETIME_MS,
} from "./credentials.ts";

/** The age at which a server replaces its certificate. */
const RENEWAL_AGE_MS = SERVER_LIFETIME_MS / 3;
/** The time by which the clock may precede the issue of a certificate before it is replaced. */
const MAX_CLOCK_SETBACK_MS = BACKDATE_MS / 24;

/**
 * Creates a source that issues a new certificate whenever the key or the hosts have changed, the
 * certificate is 30 days old, or the clock has been set back.
 *
 * @param currentHosts - Returns the names and IP addresses by which clients reach the server.
 */
export function issuedCredentials(
  currentKey: () => ClusterKey,
  currentHosts: () => readonly string[],
  clock: Clock,
): CredentialSource {
  let last: { inputs: unknown; issuedMs: number; credentials: Credentials } | null = null;
  return async () => {
    const [secret, previousSecret] = authoritySecrets(currentKey());
    // Without a secret, also stop using the current certificate. The key file may have been
    // replaced in a key rotation, which revokes the CA that was derived from the old key.
    if (secret === undefined)
      throw new CredentialsError(
        "cannot issue a TLS certificate, because the key file has no cluster secret\nA client key is not enough. Use the key file of the nodes, or give --tls-cert, --tls-key and --tls-ca.",
        true,
      );
    const hosts = currentHosts();
    const inputs = [secret, previousSecret, hosts];
    const nowMs = clock.wallMs();
    if (last !== null && Bun.deepEquals(inputs, last.inputs)) {
      const ageMs = nowMs - last.issuedMs;
      if (ageMs > -MAX_CLOCK_SETBACK_MS && ageMs < RENEWAL_AGE_MS) return last.credentials;
    }
    const { Authority } = await import("./authority.ts");
    const previous = previousSecret === undefined ? null : await Authority.derive(previousSecret);
    const credentials = await (await Authority.derive(secret)).issueServer(hosts, nowMs, previous);
    last = { inputs, issuedMs: nowMs, credentials };
    return credentials;
  };
}
