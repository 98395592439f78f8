/** Defines the files of one party in mutual TLS, and which cluster secrets may have a CA. */

import { acceptedKeys, type ClusterKey, unauthenticatedKey } from "../../network/transport/key.ts";

/** The PEM texts that one party needs for mutual TLS, named like the options of `node:tls`. */
export interface Credentials {
  /** The party's own certificate, followed by any intermediate certificates. */
  readonly cert: string;
  /** The private key of that certificate. */
  readonly key: string;
  /** The certificates of the CAs that the party trusts. */
  readonly ca: string;
}

/** The credentials of a server. */
export interface ServerCredentials extends Credentials {
  /** True if the server has issued its certificate itself, so that nothing in it expires. */
  readonly isIssued?: boolean;
}

/**
 * Returns the credentials that a server should use now, or null if it should serve plain text.
 *
 * @throws {CredentialsError} If there are no usable credentials.
 */
export type CredentialSource = () => Promise<ServerCredentials | null> | ServerCredentials;

/** The lack of usable credentials. Its message is for the user, and ends with the remedy. */
export class CredentialsError extends Error {
  override readonly name = "CredentialsError";
  /** True if the server must also stop using the credentials that it already has. */
  readonly revokes: boolean;

  constructor(message: string, revokes = false) {
    super(message);
    this.revokes = revokes;
  }
}

/**
 * Returns the secrets from which CAs may be derived: that of the key, and then that of the previous
 * key during a rotation. A client key has no secret. The secret of a cluster without a key is left
 * out, because anyone can compute it from the cluster's name.
 */
export function authoritySecrets(key: ClusterKey): readonly Uint8Array[] {
  const publicSecret = unauthenticatedKey(key.cluster).node!.secret;
  // During the rotation to a first key, the new secret is random although `auth` is still "none".
  return acceptedKeys(key)
    .filter(({ auth, previous }) => auth === "key" || previous !== null)
    .flatMap(({ node }) => (node === null ? [] : [node.secret]))
    .filter((secret) => Buffer.compare(secret, publicSecret) !== 0);
}
