/**
 * Derives a certificate authority (CA) from the cluster key, and issues certificates with it. Every
 * machine that has the key derives the same CA, so no CA key is stored or sent anywhere.
 *
 * Import this file lazily, because the X.509 library is large.
 */

// The X.509 library needs this polyfill while it loads.
import "reflect-metadata";
import * as x509 from "@peculiar/x509";
import { createECDH, createHash, KeyObject, type X509Certificate } from "node:crypto";
import { isIP } from "node:net";
import { systemEntropy } from "../../base/os/entropy.ts";
import { hkdf } from "../../network/transport/crypto.ts";
import type { Credentials } from "./credentials.ts";
import { type AccessLimits, formatLimitsUri } from "./limits.ts";
import { createSerial } from "./serials.ts";

const ALGORITHM = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" } as const;
/** The number of points on the curve P-256. A private key is a positive number below it. */
const CURVE_ORDER = 0xffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551n;
/** The HKDF label of the CA's key. Changing it would invalidate every client's certificate. */
const KEY_LABEL = "certificate authority";
/**
 * The start of every certificate's validity. It is the earliest time that a clock can show, so a
 * machine that boots in the past accepts the certificate. A later start would protect nothing,
 * because no certificate is issued in advance.
 */
const NOT_BEFORE = new Date(0);
/** The end of the validity that stands for "no expiration" (RFC 5280 §4.1.2.5). */
const NO_EXPIRATION = new Date("9999-12-31T23:59:59Z");

/** The fields of a certificate that do not depend on its issuer. */
interface Template {
  readonly name: string;
  readonly publicKey: CryptoKey;
  readonly notAfter: Date;
  /** The lifetime to state in the serial number, if any. */
  readonly lifetimeMs?: number | null;
  readonly extensions: readonly x509.Extension[];
}

/** The CA of one cluster secret. */
export class Authority {
  /**
   * The first 16 hexadecimal digits of the SHA-256 hash of the public key. A hash of the CA's
   * certificate would differ between machines, because ECDSA signatures are random.
   */
  readonly fingerprint: string;
  readonly #keys: CryptoKeyPair;

  private constructor(keys: CryptoKeyPair) {
    this.#keys = keys;
    const publicKey = KeyObject.from(keys.publicKey).export({ type: "spki", format: "der" });
    this.fingerprint = createHash("sha256").update(publicKey).digest("hex").slice(0, 16);
  }

  /** Derives the CA of a secret, which must come from `authoritySecrets`. */
  static async derive(secret: Uint8Array): Promise<Authority> {
    const seed = BigInt(`0x${hkdf(secret, KEY_LABEL).toHex()}`);
    const scalar = (seed % (CURVE_ORDER - 1n)) + 1n;
    const privateBytes = Buffer.from(scalar.toString(16).padStart(64, "0"), "hex");
    const curve = createECDH("prime256v1");
    curve.setPrivateKey(privateBytes);
    // The point is one byte for the format, followed by its two coordinates.
    const point = curve.getPublicKey();
    const [x, y] = [point.toString("base64url", 1, 33), point.toString("base64url", 33)];
    const publicJwk = { kty: "EC", crv: "P-256", x, y };
    const privateJwk = { ...publicJwk, d: privateBytes.toString("base64url") };
    return new Authority({
      publicKey: await crypto.subtle.importKey("jwk", publicJwk, ALGORITHM, true, ["verify"]),
      privateKey: await crypto.subtle.importKey("jwk", privateJwk, ALGORITHM, false, ["sign"]),
    });
  }

  /**
   * Issues a certificate with a new private key. It is valid for a client and not for a server.
   *
   * @param expiresMs - The end of its validity, as Unix time. It is rounded down to a second.
   * @param limits - Null for full access to the data.
   * @param lifetimeMs - The time from its issue to `expiresMs`, or null to leave that unstated.
   */
  issueClient(
    name: string,
    expiresMs: number,
    limits: AccessLimits | null,
    lifetimeMs: number | null = null,
  ): Promise<Credentials> {
    const uris = limits === null ? [] : [formatLimitsUri(limits)];
    return this.#issue({ name, notAfter: new Date(expiresMs), lifetimeMs }, [
      new x509.ExtendedKeyUsageExtension([x509.ExtendedKeyUsage.clientAuth]),
      ...uris.map((value) => new x509.SubjectAlternativeNameExtension([{ type: "url", value }])),
    ]);
  }

  /**
   * Issues a server's certificate with a new private key. It does not expire, so it is valid
   * whatever the clocks of the server and its clients show. An expiration would protect little,
   * because the key exists only in the memory of a process that also holds the cluster key.
   *
   * @param hosts - The host names and IP addresses by which clients reach the server.
   * @param previous - The CA of the previous key during a rotation, or else null. The server then
   *   trusts both CAs. Its chain includes this CA signed by the previous one, so that clients that
   *   know only the previous CA also accept it.
   */
  async issueServer(hosts: readonly string[], previous: Authority | null): Promise<Credentials> {
    const own = await this.#issue({ name: "raft server", notAfter: NO_EXPIRATION }, [
      new x509.ExtendedKeyUsageExtension([x509.ExtendedKeyUsage.serverAuth]),
      new x509.SubjectAlternativeNameExtension(
        hosts.map((value) => ({ type: isIP(value) === 0 ? "dns" : "ip", value })),
      ),
    ]);
    if (previous === null) return own;
    return {
      key: own.key,
      cert: own.cert + (await previous.#certify(this)),
      ca: own.ca + (await previous.#certify(previous)),
    };
  }

  /** Reports whether this CA has signed a certificate. */
  hasIssued(certificate: X509Certificate): boolean {
    return certificate.verify(KeyObject.from(this.#keys.publicKey));
  }

  /** The common name. It differs between keys, because clients look up an issuer by its name. */
  get #name(): string {
    return `raft CA ${this.fingerprint}`;
  }

  async #issue(
    fields: Omit<Template, "publicKey" | "extensions">,
    extensions: readonly x509.Extension[],
  ): Promise<Credentials> {
    const { publicKey, privateKey } = await crypto.subtle.generateKey(ALGORITHM, true, [
      "sign",
      "verify",
    ]);
    const cert = await this.#sign({
      ...fields,
      publicKey,
      extensions: [
        new x509.BasicConstraintsExtension(false, undefined, true),
        new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
        ...extensions,
      ],
    });
    // Java reads no other format than PKCS #8.
    const key = KeyObject.from(privateKey).export({ type: "pkcs8", format: "pem" });
    return { cert, key, ca: await this.#certify(this) };
  }

  /** Returns a CA certificate for `subject`, signed by this CA. */
  #certify(subject: Authority): Promise<string> {
    return this.#sign({
      name: subject.#name,
      publicKey: subject.#keys.publicKey,
      notAfter: NO_EXPIRATION,
      extensions: [
        new x509.BasicConstraintsExtension(true, undefined, true),
        new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign, true),
      ],
    });
  }

  async #sign({ name, extensions, lifetimeMs, ...fields }: Template): Promise<string> {
    const certificate = await x509.X509CertificateGenerator.create({
      ...fields,
      serialNumber: createSerial(systemEntropy, lifetimeMs),
      notBefore: NOT_BEFORE,
      subject: [{ CN: [name] }],
      issuer: [{ CN: [this.#name] }],
      signingKey: this.#keys.privateKey,
      signingAlgorithm: ALGORITHM,
      extensions: [
        ...extensions,
        // Strict verifiers, such as Python 3.13, require a certificate to identify both its own key
        // and its issuer's key.
        await x509.SubjectKeyIdentifierExtension.create(fields.publicKey),
        await x509.AuthorityKeyIdentifierExtension.create(this.#keys.publicKey),
      ],
    });
    return `${certificate.toString("pem")}\n`;
  }
}
