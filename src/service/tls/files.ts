/** Reads and validates the certificate files that an operator supplies. */

import { createPrivateKey, X509Certificate } from "node:crypto";
import { messageOf } from "../../base/text.ts";
import { readSmallFile } from "../../base/os/file-system.ts";
import { decodeTextFile } from "../../base/os/text-file.ts";
import { type Credentials, CredentialsError } from "./credentials.ts";
import { quoteName } from "./diagnosis.ts";
import { KEY_TYPES } from "./rejections.ts";

const MAX_FILE_BYTES = 1 << 20;
/** The extended key usages "serverAuth" and "any" (RFC 5280 §4.2.1.12). */
const SERVER_USAGES: ReadonlySet<string> = new Set(["1.3.6.1.5.5.7.3.1", "2.5.29.37.0"]);
/** Matches one certificate, even a truncated one, which must be an error and not be skipped. */
const PEM_CERTIFICATE = /^-----BEGIN CERTIFICATE-----[^-]*(-----END CERTIFICATE-----)?/gm;

/** The absolute paths that `--tls-cert`, `--tls-key` and `--tls-ca` name. */
export type CredentialPaths = Readonly<Record<keyof Credentials, string>>;

/**
 * Creates a function that reads the files on each call. It compares their contents, and therefore
 * also notices a renamed file or a changed symbolic link.
 *
 * The function throws a {@link CredentialsError} if a file is unreadable or invalid, or if the key
 * belongs to another certificate.
 */
export function fileCredentials(paths: CredentialPaths): () => Credentials {
  let valid: Credentials | null = null;
  return () => {
    const files = { cert: read(paths, "cert"), key: read(paths, "key"), ca: read(paths, "ca") };
    if (!Bun.deepEquals(files, valid)) validate(files, paths);
    valid = files;
    return files;
  };
}

/**
 * Returns the text of a PEM file. Files that were joined with `cat` can each start with a byte
 * order mark, which would hide the next certificate.
 */
export function decodePem(bytes: Uint8Array): string {
  return decodeTextFile(bytes).replaceAll("\uFEFF", "");
}

/**
 * Parses all certificates in PEM text.
 *
 * @throws {Error} If there is none, or if one is invalid.
 */
export function parseCertificates(pem: string): readonly [X509Certificate, ...X509Certificate[]] {
  const [first, ...rest] = (pem.match(PEM_CERTIFICATE) ?? []).map(
    (text) => new X509Certificate(text),
  );
  if (first === undefined) throw new Error("there is no certificate");
  return [first, ...rest];
}

function read(paths: CredentialPaths, part: keyof Credentials): string {
  let file: ReturnType<typeof readSmallFile>;
  try {
    file = readSmallFile(paths[part], MAX_FILE_BYTES);
  } catch (error) {
    throw fileError(paths, part, messageOf(error));
  }
  if (file === null) throw fileError(paths, part, "the file does not exist");
  return decodePem(file.bytes);
}

function validate(files: Credentials, paths: CredentialPaths): void {
  const parse = <T>(part: keyof Credentials, parser: (pem: string) => T): T => {
    try {
      return parser(files[part]);
    } catch {
      const isEmpty = files[part].trim() === "";
      throw fileError(paths, part, isEmpty ? "the file is empty" : "its content is not valid");
    }
  };
  // Given an empty list of CAs, the runtime would trust every CA of its default trust store.
  const authorities = parse("ca", parseCertificates);
  const [certificate, ...issuers] = parse("cert", parseCertificates);
  checkKeyTypes(authorities, paths, "ca");
  checkKeyTypes([certificate], paths, "cert");
  // A certificate without a list of usages is valid for all of them.
  const usages = certificate.keyUsage as readonly string[] | undefined;
  if (usages?.some((usage) => SERVER_USAGES.has(usage)) === false)
    throw fileError(
      paths,
      "cert",
      "it is not valid for a server, as it lacks the usage serverAuth",
      "Use a server's certificate, or issue this one again with extendedKeyUsage=serverAuth.",
    );
  const key = parse("key", createPrivateKey);
  if (!certificate.checkPrivateKey(key)) {
    if (issuers.some((other) => other.checkPrivateKey(key)))
      throw fileError(
        paths,
        "cert",
        "the server's own certificate is not the first in the file",
        "Move it before the certificates of its CAs.",
      );
    throw fileError(
      paths,
      "key",
      `it is not the private key of the first certificate in ${paths.cert}`,
    );
  }
  checkRuntimeAccepts(files, paths);
}

/** Refuses a certificate whose key the runtime cannot read, such as an Ed448 or RSA-PSS key. */
function checkKeyTypes(
  certificates: readonly X509Certificate[],
  paths: CredentialPaths,
  part: keyof Credentials,
): void {
  for (const certificate of certificates) {
    try {
      void certificate.publicKey;
    } catch {
      const reason = `the type of the public key in ${quoteName(certificate.subject)} is not supported`;
      throw fileError(paths, part, reason, `Use only certificates with keys of type ${KEY_TYPES}.`);
    }
  }
}

/** Refuses a certificate that the runtime would not present. Only it can read the key usage. */
function checkRuntimeAccepts({ cert, key }: Credentials, paths: CredentialPaths): void {
  try {
    // Load the module only now, so that a command without certificate files does not need it.
    process.getBuiltinModule("node:tls").createSecureContext({ cert, key });
  } catch (error) {
    if (!messageOf(error).includes("KEY_USAGE_BIT"))
      throw fileError(paths, "cert", messageOf(error));
    const remedy = "Issue it again with keyUsage=digitalSignature.";
    throw fileError(paths, "cert", "its key usage lacks digitalSignature", remedy);
  }
}

function fileError(
  paths: CredentialPaths,
  part: keyof Credentials,
  reason: string,
  remedy?: string,
): CredentialsError {
  const content = {
    cert: "the server's certificate",
    key: "the server's private key, without a passphrase",
    ca: "the certificate of the CA that signs the clients' certificates",
  }[part];
  return new CredentialsError(
    `cannot use --tls-${part} ${paths[part]}: ${reason}\n${remedy ?? `It must be a PEM file with ${content}.`}`,
  );
}
