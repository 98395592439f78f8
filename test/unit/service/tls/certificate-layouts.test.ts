/**
 * Tests what a TLS port says about each layout of certificates, with OpenSSL as the client.
 * e2e/etcd-certificates.test.ts compares the same layouts with etcd.
 */

import { afterAll, describe, expect, it } from "vitest";
import type { Credentials } from "../../../../src/service/tls/credentials.ts";
import { fileCredentials } from "../../../../src/service/tls/files.ts";
import { checkInstalled } from "../../../support/programs.ts";
import {
  LayoutFactory,
  type LayoutName,
  LAYOUTS,
} from "../../../support/service/certificate-layouts.ts";
import { certify, writeCredentials } from "../../../support/service/certificates.ts";
import { ADMITTED, tryHandshake } from "../../../support/service/terminator-fixture.ts";
import { temporaryDirectory } from "../../../support/temporary-directory.ts";

const skipReason = checkInstalled("openssl", "openssl");
if (skipReason !== null) console.warn(`skipped: certificate layouts (${skipReason})`);

// Only TLS 1.2 lets the server name a certificate with a wrong key usage.
const KEY_USAGE = /key usage of its certificate.* lacks digitalSignature\nIssue it again/;
const PURPOSE = /: the extended key usage of its certificate "CN=holder" lacks clientAuth\n/;
const EXTENSION = /"CN=holder", or one of its CAs, has a critical extension/;
const CONSTRAINT = /"CN=holder" does not meet the name constraints/;
const SIGNATURE = /cannot verify the type of signature that its certificate "CN=holder" has/;
const KEY_TYPE =
  /type of (its private key is not RSA|the public key in its certificate is not supported)/;
const CA_KEY_TYPE = /--tls-ca .* type of the public key in "CN=ca 0" is not supported/;
const aboutCa = (depth: number, defect: string) =>
  RegExp(`the CA "CN=ca ${depth}" above its certificate "CN=holder" ${defect}`);

/** The outcome for each layout that a client cannot use. */
const CLIENT_FAILURES: Partial<Record<LayoutName, RegExp>> = {
  "Kubernetes' openssl recipe": KEY_USAGE,
  "an EC key for encipherment": KEY_USAGE,
  "an EC key for key agreement": KEY_USAGE,
  "self-signed, only for certificates": KEY_USAGE,
  "easyrsa's server": PURPOSE,
  anyExtendedKeyUsage: PURPOSE,
  "only codeSigning": PURPOSE,
  "a root only for servers": aboutCa(0, "lacks clientAuth"),
  "a root with anyExtendedKeyUsage": aboutCa(0, "lacks clientAuth"),
  "an intermediate only for servers": aboutCa(1, "lacks clientAuth"),
  "a root that is no CA": aboutCa(0, "may not sign"),
  "a root without keyCertSign": aboutCa(0, "may not sign"),
  "an intermediate of version 1": aboutCa(1, "may not sign"),
  // The runtime hides such a certificate, as if the client had not sent it.
  "an intermediate without keyCertSign": /under "CN=ca 1", is not from a CA .*\n.* keyCertSign/,
  expired: /: its certificate "CN=holder" has expired/,
  "an expired intermediate": aboutCa(1, "has expired"),
  "an unknown critical extension": EXTENSION,
  "critical CRL distribution points": EXTENSION,
  "a root with an unknown critical extension": EXTENSION,
  "an intermediate that is missing": /under "CN=ca 1", is not from a CA .*\n.* append that CA/,
  "an intermediate before the holder": /^the client failed: [^]*key values mismatch/,
  "a path length that is exceeded": /more intermediate CAs above it/,
  "a DNS constraint that is violated": CONSTRAINT,
  "a constraint on the subject": CONSTRAINT,
  "a renewed root with another serial number": /authority key identifier of .*"CN=holder"/,
  "the subject of its CA": /"CN=ca 0" has the same subject as its CA/,
  "a root that was created again":
    /signature of .*"CN=holder" does not match the public key of the CA/,
  "an RSA-PSS key": KEY_TYPE,
  "a secp256k1 key": KEY_TYPE,
  "an Ed448 key": KEY_TYPE,
  "a signature by Ed448": CA_KEY_TYPE,
  "a signature by an RSA-PSS key": CA_KEY_TYPE,
  "a PSS signature with the longest salt": SIGNATURE,
  "an MD5 signature": SIGNATURE,
  "a SHA-3 signature": SIGNATURE,
};

/** The error for each layout that the server refuses as its own. Clients judge the others. */
const SERVER_FAILURES: Partial<Record<LayoutName, RegExp>> = {
  "easyrsa's client": /lacks the usage serverAuth\n.*extendedKeyUsage=serverAuth/,
  "only codeSigning": /lacks the usage serverAuth/,
  "an EC key for encipherment": /lacks digitalSignature\nIssue it again/,
  "an EC key for key agreement": /lacks digitalSignature/,
  "self-signed, only for certificates": /lacks digitalSignature/,
  "an intermediate before the holder": /is not the first in the file\nMove it/,
  "an RSA-PSS key": /type of the public key in "CN=holder" is not supported\n.*P-256/,
  "a secp256k1 key": /type of the public key/,
  "an Ed448 key": /type of the public key/,
};

describe.skipIf(skipReason !== null)("a TLS port", () => {
  const factory = new LayoutFactory(temporaryDirectory("layouts", afterAll));
  const write = (files: Credentials) => writeCredentials(temporaryDirectory("tls"), files);
  const connect = async (client: Credentials, ...flags: string[]): Promise<string> => {
    const server = await certify("server", { hosts: ["127.0.0.1"] });
    const { cert, key } = write(client);
    return tryHandshake(write({ ...server, ca: client.ca }), (port) => [
      ...(["openssl", "s_client", "-quiet", "-connect", `127.0.0.1:${port}`] as const),
      ...["-cert", cert, "-cert_chain", cert, "-key", key, "-cipher", "DEFAULT@SECLEVEL=0"],
      ...flags,
    ]);
  };

  it.each(Object.keys(LAYOUTS) as LayoutName[])("admits or explains: %s", async (name) => {
    const files = factory.make(LAYOUTS[name]);
    const expected = CLIENT_FAILURES[name] ?? RegExp(`^${ADMITTED}$`);
    for (const version of ["-tls1_2", "-tls1_3"])
      expect(await connect(files, version), version).toMatch(expected);

    const load = fileCredentials(write({ ...files, ca: (await certify("root")).cert }));
    if (name in SERVER_FAILURES) expect(load).toThrow(SERVER_FAILURES[name]);
    else expect(load).not.toThrow();
  });

  it.each([
    ["-tls1_1"],
    ["-tls1_2 -cipher AES128-SHA"],
    ["-groups X448"],
    ["-tls1_3 -sigalgs ed448"],
    ["-alpn imap"],
  ])("explains that it has nothing in common with a client that has %s", async (flags) => {
    const files = factory.make(LAYOUTS["no usages"]);
    expect(await connect(files, ...flags.split(" "))).toMatch(/no protocol version, cipher/);
  });

  it("makes the names in an attacker's certificate short and printable", async () => {
    const client = await certify(`$&\u001b[2J${"x".repeat(500)}`, { hosts: [] });
    const message = await connect({ ...client, ca: (await certify("root")).cert });
    expect(message).toMatch(/its certificate "CN=\$&\S{1,100}\.\.\.", issued under/);
    expect(message).not.toContain("\u001b");
  });
});
