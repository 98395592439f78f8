/** Lets a server issue its own certificate, with the CA of the cluster key. */

import type { ClusterKey } from "../../network/transport/key.ts";
import {
  authoritySecrets,
  CredentialsError,
  type CredentialSource,
  type ServerCredentials,
} from "./credentials.ts";

/**
 * Creates a source that issues a new certificate whenever the key or the hosts have changed.
 *
 * @param currentHosts - Returns the names and IP addresses by which clients reach the server.
 */
export function issuedCredentials(
  currentKey: () => Promise<ClusterKey> | ClusterKey,
  currentHosts: () => readonly string[],
): CredentialSource {
  let last: { inputs: unknown; credentials: ServerCredentials } | null = null;
  return async () => {
    const [secret, previousSecret] = authoritySecrets(await currentKey());
    // Without a secret, also stop using the current certificate. The key file may have been
    // replaced in a key rotation, which revokes the CA that was derived from the old key.
    if (secret === undefined)
      throw new CredentialsError(
        "cannot issue a TLS certificate, because the key file has no cluster secret\nA client key is not enough. Use the key file of the nodes, or give --tls-cert, --tls-key and --tls-ca.",
        true,
      );
    const hosts = currentHosts();
    const inputs = [secret, previousSecret, hosts];
    if (last !== null && Bun.deepEquals(inputs, last.inputs)) return last.credentials;
    const { Authority } = await import("./authority.ts");
    const previous = previousSecret === undefined ? null : await Authority.derive(previousSecret);
    const issued = await (await Authority.derive(secret)).issueServer(hosts, previous);
    const credentials = { ...issued, isIssued: true };
    last = { inputs, credentials };
    return credentials;
  };
}
