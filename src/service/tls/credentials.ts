/** Defines the files of one party in mutual TLS, and which cluster secrets may have a CA. */

import { acceptedKeys, type ClusterKey, unauthenticatedKey } from "../../transport/key.ts";

const DAY_MS = 86_400_000;
/** The time for which a client's certificate is valid, which is ten years. */
export const CLIENT_LIFETIME_MS = 3_653 * DAY_MS;
/** The time for which a server's certificate is valid. */
export const SERVER_LIFETIME_MS = 90 * DAY_MS;
/** The time by which a certificate's validity starts early, because clocks differ. */
export const BACKDATE_MS = DAY_MS;

/** The PEM texts that one party needs for mutual TLS, named like the options of `node:tls`. */
export interface Credentials {
  /** The party's own certificate, followed by any intermediate certificates. */
  readonly cert: string;
  /** The private key of that certificate. */
  readonly key: string;
  /** The certificates of the CAs that the party trusts. */
  readonly ca: string;
}

/**
 * Returns the credentials that a server should use now, or null if it should serve plain text.
 *
 * @throws {CredentialsError} If there are no usable credentials.
 */
export type CredentialSource = () => Promise<Credentials | null> | Credentials;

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
