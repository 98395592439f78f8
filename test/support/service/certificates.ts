/** Creates cluster keys and certificates for the tests of TLS. */

// The X.509 library needs this polyfill while it loads.
import "reflect-metadata";
import * as x509 from "@peculiar/x509";
import { KeyObject, X509Certificate } from "node:crypto";
import { writeFileSync } from "node:fs";
import { isIP } from "node:net";
import { join } from "node:path";
import { CLIENT_CERTIFICATE_LIFETIME_MS } from "../../../src/base/limits.ts";
import { Authority } from "../../../src/service/tls/authority.ts";
import type { Credentials } from "../../../src/service/tls/credentials.ts";
import type { CredentialPaths } from "../../../src/service/tls/files.ts";
import { type ClusterKey, generateKey } from "../../../src/network/transport/key.ts";

/** The key of a cluster. */
export const KEY_A = generateKey("lab", (count) => new Uint8Array(count).fill(1));
/** Another key for the same cluster name. */
export const KEY_B = generateKey("lab", (count) => new Uint8Array(count).fill(2));

/** Issues a client's files from any secret, as an attacker could. */
export async function clientOf(key: ClusterKey, nowMs = Date.now()): Promise<Credentials> {
  return (await Authority.derive(key.node!.secret)).issueClient(
    "root",
    nowMs + CLIENT_CERTIFICATE_LIFETIME_MS,
    null,
  );
}

/** Issues the files of a server at 127.0.0.1. */
export async function serverOf(key: ClusterKey): Promise<Credentials> {
  return (await Authority.derive(key.node!.secret)).issueServer(["127.0.0.1"], null);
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

const ALGORITHM = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" };
const DAY_MS = 86_400_000;

/** A certificate from an operator's own CA. Its `ca` is the certificate of the root. */
export interface OperatorCertificate extends Credentials {
  readonly name: string;
  readonly keys: CryptoKeyPair;
}

/** The choices for {@link certify}. */
export interface CertifyOptions {
  /** The CA that signs the certificate. The default is a self-signed certificate. */
  readonly issuer?: OperatorCertificate;
  /** The start and the end of the validity, in days from now. */
  readonly days?: readonly [from: number, to: number];
  /** The names and addresses of a server, or none for a client. The default makes a CA. */
  readonly hosts?: readonly string[];
  /** The keys of an earlier certificate that this one renews. */
  readonly keys?: CryptoKeyPair;
  readonly extensions?: readonly x509.Extension[];
}

/** Issues a certificate as an operator's own tools would. */
export async function certify(
  name: string,
  { issuer, days = [-1, 900], hosts, keys: earlierKeys, extensions = [] }: CertifyOptions = {},
): Promise<OperatorCertificate> {
  const keys =
    earlierKeys ?? (await crypto.subtle.generateKey(ALGORITHM, true, ["sign", "verify"]));
  const names = (hosts ?? []).map(
    (value) => ({ type: isIP(value) ? "ip" : "dns", value }) as const,
  );
  const certificate = await x509.X509CertificateGenerator.create({
    subject: `CN=${name}`,
    issuer: `CN=${issuer?.name ?? name}`,
    notBefore: new Date(Date.now() + days[0] * DAY_MS),
    notAfter: new Date(Date.now() + days[1] * DAY_MS),
    publicKey: keys.publicKey,
    signingKey: (issuer?.keys ?? keys).privateKey,
    signingAlgorithm: ALGORITHM,
    extensions: [
      new x509.BasicConstraintsExtension(hosts === undefined, undefined, true),
      ...(names.length === 0 ? [] : [new x509.SubjectAlternativeNameExtension(names)]),
      ...extensions,
    ],
  });
  const cert = `${certificate.toString("pem")}\n`;
  const key = KeyObject.from(keys.privateKey).export({ type: "pkcs8", format: "pem" });
  return { name, keys, cert, key, ca: issuer?.ca ?? cert };
}

/**
 * Returns a chain that no trusted CA has signed, and that is costly to check, because each name in
 * its lower half is compared with each name constraint in its upper half.
 *
 * @param length - The number of certificates, each of which has about 3.4 kB.
 */
export async function costlyChain(length: number): Promise<Pick<Credentials, "cert" | "key">> {
  const der = (tag: number, content: Buffer): Buffer<ArrayBuffer> =>
    Buffer.concat([Buffer.of(tag, 0x82, content.length >> 8, content.length & 255), content]);
  const repeat = (hex: string, count: number) => Buffer.from(hex.repeat(count), "hex");
  // These are 1,000 times DNS:a, and 600 times excluded;DNS:b.
  const names = new x509.Extension("2.5.29.17", false, der(0x30, repeat("820161", 1_000)));
  const excluded = der(0xa1, repeat("3003820162", 600));
  const constraints = new x509.Extension("2.5.29.30", false, der(0x30, excluded));
  const chain: OperatorCertificate[] = [];
  while (chain.length < length) {
    const [issuer] = chain;
    const extensions = [chain.length < length / 2 ? constraints : names];
    chain.unshift(await certify(`${chain.length}`, { ...(issuer && { issuer }), extensions }));
  }
  return { cert: chain.map(({ cert }) => cert).join(""), key: chain[0]!.key };
}
