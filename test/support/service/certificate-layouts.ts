/** Uses the program `openssl` to make certificates in the many layouts that operators have. */

import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Credentials } from "../../../src/service/tls/credentials.ts";

/** The types of keys, with the arguments of `openssl genpkey -algorithm`. */
const KEY_TYPES = {
  "RSA 1024": "RSA -pkeyopt rsa_keygen_bits:1024",
  "RSA 2048": "RSA -pkeyopt rsa_keygen_bits:2048",
  "RSA 4096": "RSA -pkeyopt rsa_keygen_bits:4096",
  "RSA-PSS": "RSA-PSS -pkeyopt rsa_keygen_bits:2048",
  "P-256": "EC -pkeyopt ec_paramgen_curve:P-256",
  "P-384": "EC -pkeyopt ec_paramgen_curve:P-384",
  "P-521": "EC -pkeyopt ec_paramgen_curve:P-521",
  secp256k1: "EC -pkeyopt ec_paramgen_curve:secp256k1",
  Ed25519: "ED25519",
  Ed448: "ED448",
};
type KeyType = keyof typeof KEY_TYPES;
/** Two keys in PEM. */
type KeyPair = Readonly<Record<"privateKey" | "publicKey", string>>;

/** The contents of one certificate. */
export interface CertificateSpec {
  /** The default is P-256. */
  readonly key?: KeyType;
  /** The lines of the file of `openssl x509 -extfile`. Without any, the version is 1. */
  readonly extensions?: readonly string[];
  /** Further arguments of `openssl x509`, which select the signature or the dates. */
  readonly options?: string;
}

/** A certificate with the CAs above it, and their arrangement in files. */
export interface Layout extends CertificateSpec {
  /** The CAs from the root downward. The default is one ordinary CA. */
  readonly authorities?: readonly CertificateSpec[];
  /**
   * The certificates in the holder's file by depth, where 0 is the root. The default is the
   * holder's own, and then its intermediate CAs upward.
   */
  readonly sent?: readonly number[];
  /** The depths of the certificates that the other party trusts. The default is the root. */
  readonly trusted?: readonly number[];
  /** The holder's common name. The default is "holder", and the root's name is "ca 0". */
  readonly holderName?: string;
  /** Set if the root's certificate is replaced after it has signed the others. */
  readonly newRoot?: "same key" | "another key";
  /** The format of the holder's key file. The default is "pkcs8". */
  readonly keyFormat?: "pkcs1" | "sec1" | "sec1 with parameters";
}

/** Makes the files of layouts. It uses `directory` for the input of `openssl`. */
export class LayoutFactory {
  readonly #directory: string;
  readonly #keys = new Map<string, KeyPair>();

  constructor(directory: string) {
    this.#directory = directory;
  }

  /**
   * Returns the holder's certificates and key, and in `ca` what the other party must trust.
   *
   * @param suffix - The end of all names, which keeps the CAs of several layouts apart.
   */
  make(layout: Layout, suffix = ""): Credentials {
    const specs: readonly CertificateSpec[] = [...(layout.authorities ?? [CA]), layout];
    const last = specs.length - 1;
    const chain: string[] = [];
    const keys = specs.map(({ key = "P-256" }, depth) => this.#key(key, last - depth));
    for (const [depth, { extensions = [], options }] of specs.entries()) {
      const args = ["x509", "-new", "-days", "900", "-set_serial", String(depth + 1)];
      const name = depth === last ? (layout.holderName ?? "holder") : `ca ${depth}`;
      args.push("-subj", `/CN=${name}${suffix}`);
      if (extensions.length > 0) args.push("-extfile", this.#write("ext", extensions.join("\n")));
      if (depth === 0) args.push("-key", this.#write("key", keys[0]!.privateKey));
      else {
        args.push("-force_pubkey", this.#write("key", keys[depth]!.publicKey));
        args.push("-CA", this.#write("ca", chain[depth - 1]!));
        args.push("-CAkey", this.#write("ca-key", keys[depth - 1]!.privateKey));
      }
      chain.push(openssl([...args, ...(options?.split(" ") ?? [])]));
    }
    if (layout.newRoot !== undefined) {
      const key = layout.newRoot === "same key" ? keys[0]! : this.#key("P-256", -1);
      const args = ["x509", "-set_serial", "9", "-days", "900"];
      chain[0] = openssl([...args, "-key", this.#write("key", key.privateKey)], chain[0]);
    }
    const upward = [...chain.keys()].reverse().slice(0, Math.max(1, last));
    const select = (depths: readonly number[]) => depths.map((depth) => chain[depth]).join("");
    return {
      cert: select(layout.sent ?? upward),
      key: convertKey(keys[last]!.privateKey, layout.keyFormat),
      ca: select(layout.trusted ?? [0]),
    };
  }

  /** Returns a key pair. All chains share their keys, because RSA keys take long to make. */
  #key(type: KeyType, height: number): KeyPair {
    const name = `${type} ${height}`;
    if (!this.#keys.has(name)) this.#keys.set(name, generateKey(type));
    return this.#keys.get(name)!;
  }

  #write(name: string, text: string): string {
    const path = join(this.#directory, name);
    writeFileSync(path, text);
    return path;
  }
}

function openssl(args: readonly string[], input = ""): string {
  return execFileSync("openssl", args, { input, encoding: "utf8", stdio: "pipe" });
}

function generateKey(type: KeyType): KeyPair {
  const privateKey = openssl(["genpkey", "-algorithm", ...KEY_TYPES[type].split(" ")]);
  return { privateKey, publicKey: openssl(["pkey", "-pubout"], privateKey) };
}

function convertKey(pem: string, format: Layout["keyFormat"]): string {
  if (format === undefined) return pem;
  const key = openssl(["pkey", "-traditional"], pem);
  if (format !== "sec1 with parameters") return key;
  return openssl(["ecparam", "-name", "prime256v1"]) + key;
}

const IS_CA = "basicConstraints=critical,CA:TRUE";
const CA = { extensions: [IS_CA, "keyUsage=critical,keyCertSign,cRLSign"] };
const caWith = (...extensions: string[]) => ({ extensions: [IS_CA, ...extensions] });
const RSA_CA = { key: "RSA 2048", extensions: [IS_CA] } as const;
const NAMES = "subjectAltName=IP:127.0.0.1,DNS:app.example.com";
const BOTH = "extendedKeyUsage=serverAuth,clientAuth";
const leaf = (...extensions: string[]) => ({ extensions: [NAMES, ...extensions] });
const LEAF = leaf(BOTH);
const rsaLeaf = (...extensions: string[]) =>
  ({ ...leaf(...extensions), key: "RSA 2048", authorities: [RSA_CA] }) as const;
const signedBy = (key: KeyType, options?: string): Layout => ({
  ...LEAF,
  ...(options !== undefined && { options }),
  authorities: [{ ...CA, key }],
});
const UNKNOWN = "1.2.3.4=critical,ASN1:NULL";
const PSS = "-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen";

/** The layouts by name. Each can serve as the certificate of a client and as that of a server. */
export const LAYOUTS = {
  "Kubernetes' openssl recipe": rsaLeaf(
    "authorityKeyIdentifier=keyid,issuer:always",
    "basicConstraints=CA:FALSE",
    "keyUsage=keyEncipherment,dataEncipherment",
    BOTH,
  ),
  "easyrsa's client": rsaLeaf("keyUsage=digitalSignature", "extendedKeyUsage=clientAuth"),
  "easyrsa's server": rsaLeaf(
    "keyUsage=digitalSignature,keyEncipherment",
    "extendedKeyUsage=serverAuth",
  ),
  "cfssl's and kubeadm's peer": {
    ...rsaLeaf(
      "keyUsage=critical,digitalSignature,keyEncipherment",
      "basicConstraints=critical,CA:FALSE",
      BOTH,
    ),
    keyFormat: "pkcs1",
  },
  "an EC key for encipherment": leaf("keyUsage=keyEncipherment", BOTH),
  "an EC key for key agreement": leaf("keyUsage=keyAgreement", BOTH),
  "no usages": leaf(),
  anyExtendedKeyUsage: leaf("extendedKeyUsage=anyExtendedKeyUsage"),
  "only codeSigning": leaf("extendedKeyUsage=codeSigning"),
  "Netscape's type server": leaf("nsCertType=server"),
  "version 1": {},
  "no alternative name": { extensions: [BOTH] },
  "a holder that is a CA": leaf(IS_CA),
  "an unknown extension": leaf("1.2.3.4=ASN1:NULL"),
  "an unknown critical extension": leaf(UNKNOWN),
  "a critical policy": leaf("certificatePolicies=critical,1.2.3.4"),
  "critical CRL distribution points": leaf(
    "crlDistributionPoints=critical,URI:http://example.com/crl",
  ),
  expired: { ...LEAF, options: "-days -1" },
  "self-signed": { ...LEAF, authorities: [] },
  "self-signed as a CA": { ...leaf(IS_CA), authorities: [] },
  "self-signed, only for signatures": { ...leaf("keyUsage=digitalSignature"), authorities: [] },
  "self-signed, only for certificates": { ...leaf(...CA.extensions), authorities: [] },
  "trusted itself, without its CA": { ...LEAF, trusted: [1] },
  "a root of version 1": { ...LEAF, authorities: [{}] },
  "a root without basic constraints": {
    ...LEAF,
    authorities: [{ extensions: ["keyUsage=keyCertSign"] }],
  },
  "a root that is no CA": { ...LEAF, authorities: [{ extensions: ["basicConstraints=CA:FALSE"] }] },
  "a root without keyCertSign": { ...LEAF, authorities: [caWith("keyUsage=digitalSignature")] },
  "a root only for servers": { ...LEAF, authorities: [caWith("extendedKeyUsage=serverAuth")] },
  "a root with anyExtendedKeyUsage": {
    ...LEAF,
    authorities: [caWith("extendedKeyUsage=anyExtendedKeyUsage")],
  },
  "a root with an unknown critical extension": { ...LEAF, authorities: [caWith(UNKNOWN)] },
  "a renewed root": { ...LEAF, newRoot: "same key" },
  "a renewed root with another serial number": {
    ...leaf("authorityKeyIdentifier=keyid,issuer:always"),
    newRoot: "same key",
  },
  "the subject of its CA": { ...leaf("authorityKeyIdentifier=none"), holderName: "ca 0" },
  "a root that was created again": { ...LEAF, newRoot: "another key" },
  "a root signed with SHA-1": { ...LEAF, authorities: [{ ...RSA_CA, options: "-sha1" }] },
  "an intermediate that is sent": { ...LEAF, authorities: [CA, CA] },
  "an intermediate and the root that are sent": { ...LEAF, authorities: [CA, CA], sent: [2, 1, 0] },
  "an intermediate that is trusted with the root": {
    ...LEAF,
    authorities: [CA, CA],
    sent: [2],
    trusted: [0, 1],
  },
  "an intermediate that is trusted alone": {
    ...LEAF,
    authorities: [CA, CA],
    sent: [2],
    trusted: [1],
  },
  "an intermediate that is missing": { ...LEAF, authorities: [CA, CA], sent: [2] },
  "an intermediate before the holder": { ...LEAF, authorities: [CA, CA], sent: [1, 2] },
  "intermediates in the wrong order": { ...LEAF, authorities: [CA, CA, CA], sent: [3, 1, 2] },
  "an intermediate of version 1": { ...LEAF, authorities: [CA, {}] },
  "an intermediate without keyCertSign": {
    ...LEAF,
    authorities: [CA, caWith("keyUsage=digitalSignature")],
  },
  "an intermediate only for servers": {
    ...LEAF,
    authorities: [CA, caWith("extendedKeyUsage=serverAuth")],
  },
  "an expired intermediate": { ...LEAF, authorities: [CA, { ...CA, options: "-days -1" }] },
  "a path length that is kept": {
    ...LEAF,
    authorities: [{ extensions: [`${IS_CA},pathlen:1`] }, CA],
  },
  "a path length that is exceeded": {
    ...LEAF,
    authorities: [{ extensions: [`${IS_CA},pathlen:0`] }, CA],
  },
  "a DNS constraint that is kept": {
    ...LEAF,
    authorities: [caWith("nameConstraints=critical,permitted;DNS:example.com")],
  },
  "a DNS constraint that is violated": {
    ...LEAF,
    authorities: [caWith("nameConstraints=critical,permitted;DNS:example.org")],
  },
  "an IP constraint that is kept": {
    ...LEAF,
    authorities: [caWith("nameConstraints=critical,permitted;IP:127.0.0.0/255.0.0.0")],
  },
  "a constraint on the subject": {
    ...LEAF,
    authorities: [caWith("nameConstraints=permitted;dirName:name", "[name]", "O=other")],
  },
  "an RSA 1024 key": { ...LEAF, key: "RSA 1024" },
  "an RSA 4096 key": { ...LEAF, key: "RSA 4096" },
  "an RSA-PSS key": { ...LEAF, key: "RSA-PSS" },
  "a P-256 key in SEC 1": { ...LEAF, keyFormat: "sec1" },
  "a P-256 key after its parameters": { ...LEAF, keyFormat: "sec1 with parameters" },
  "a P-384 key": { ...LEAF, key: "P-384" },
  "a P-521 key": { ...LEAF, key: "P-521" },
  "a secp256k1 key": { ...LEAF, key: "secp256k1" },
  "an Ed25519 key": { ...LEAF, key: "Ed25519" },
  "an Ed448 key": { ...LEAF, key: "Ed448" },
  "a signature by RSA 1024": signedBy("RSA 1024"),
  "a signature by P-521": signedBy("P-521", "-sha512"),
  "a signature by Ed25519": signedBy("Ed25519"),
  "a signature by Ed448": signedBy("Ed448"),
  "a signature by an RSA-PSS key": signedBy("RSA-PSS"),
  "a PSS signature": signedBy("RSA 2048", `${PSS}:digest`),
  "a PSS signature with the longest salt": signedBy("RSA 2048", `${PSS}:max`),
  "a SHA-1 signature": signedBy("RSA 2048", "-sha1"),
  "an MD5 signature": signedBy("RSA 2048", "-md5"),
  "a SHA-3 signature": signedBy("RSA 2048", "-sha3-256"),
} satisfies Record<string, Layout>;
/** The name of one of the {@link LAYOUTS}. */
export type LayoutName = keyof typeof LAYOUTS;
