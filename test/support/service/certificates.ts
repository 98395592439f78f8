/** Creates cluster keys and certificates for the tests of TLS. */

import { X509Certificate } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { Authority } from "../../../src/service/tls/authority.ts";
import type { Credentials } from "../../../src/service/tls/credentials.ts";
import type { CredentialPaths } from "../../../src/service/tls/files.ts";
import { type ClusterKey, generateKey } from "../../../src/transport/key.ts";

/** The key of a cluster. */
export const KEY_A = generateKey("lab", (count) => new Uint8Array(count).fill(1));
/** Another key for the same cluster name. */
export const KEY_B = generateKey("lab", (count) => new Uint8Array(count).fill(2));

/** Issues a client's files from any secret, as an attacker could. */
export async function clientOf(key: ClusterKey, nowMs = Date.now()): Promise<Credentials> {
  return (await Authority.derive(key.node!.secret)).issueClient("root", nowMs);
}

/** Issues the files of a server at 127.0.0.1. */
export async function serverOf(key: ClusterKey, nowMs = Date.now()): Promise<Credentials> {
  return (await Authority.derive(key.node!.secret)).issueServer(["127.0.0.1"], nowMs, null);
}

/** Returns credentials whose certificate names the right issuer, but has a wrong signature. */
export function forge(credentials: Credentials): Credentials {
  const bytes = Buffer.from(new X509Certificate(credentials.cert).raw);
  bytes[bytes.length - 1]! ^= 1;
  return { ...credentials, cert: new X509Certificate(bytes).toString() };
}

/** Writes the files cert.pem, key.pem and ca.pem. */
export function writeCredentials(directory: string, credentials: Credentials): CredentialPaths {
  const write = (part: keyof Credentials): string => {
    const path = join(directory, `${part}.pem`);
    writeFileSync(path, credentials[part]);
    return path;
  };
  return { cert: write("cert"), key: write("key"), ca: write("ca") };
}
