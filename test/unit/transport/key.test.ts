/** Tests the derivation of cluster keys and session keys, and the validation of cluster names. */

import { describe, expect, it } from "vitest";
import { toHex } from "../../../src/transport/bytes.ts";
import { deriveSessionKeys, keyPairFrom, sharedSecret } from "../../../src/transport/crypto.ts";
import { parseKeyFile, formatKeyFile } from "../../../src/transport/key-file.ts";
import {
  toClientKey,
  validateClusterName,
  hasKeyTag,
  keyTagOf,
  generateKey,
  unauthenticatedKey,
  withPreviousKey,
} from "../../../src/transport/key.ts";
import { seededEntropy } from "../../support/transport/seeded-entropy.ts";

const key = generateKey("lab", seededEntropy(1));
const text = formatKeyFile(key);

describe("key file", () => {
  it("has three lines of text that parse back to the same key", () => {
    expect(text).toMatch(/^raft key 1\ncluster lab\nsecret [0-9a-f]{64}\n$/);
    expect(parseKeyFile(text)).toEqual({ ok: true, key });
  });

  it("contains neither the cluster secret nor the node key if it is for a client", () => {
    const clientFile = formatKeyFile(toClientKey(key));
    expect(clientFile).toMatch(
      /^raft key 1\ncluster lab\nclient [0-9a-f]{64}\nnodes [0-9a-f]{64}\n$/,
    );
    expect(parseKeyFile(clientFile)).toEqual({ ok: true, key: toClientKey(key) });
    for (const secret of [key.node!.secret, key.node!.key])
      expect(clientFile).not.toContain(toHex(secret));
  });

  it("stores the previous key, or that the cluster had none, during a key rotation", () => {
    const other = generateKey("lab", seededEntropy(2));
    for (const previous of [other, unauthenticatedKey("lab")]) {
      const both = withPreviousKey(key, previous);
      expect(parseKeyFile(formatKeyFile(both))).toEqual({ ok: true, key: both });
      expect(both.auth).toBe(previous.auth);
      // Beacons carry a tag that identifies the sender's key. During a rotation, processes with the
      // previous key or with both keys must recognize that tag. A client key file omits the
      // previous key.
      expect([previous, both].map((value) => hasKeyTag(value, keyTagOf(both)))).toEqual([
        true,
        true,
      ]);
      expect(hasKeyTag(both, keyTagOf(key))).toBe(true);
      expect(formatKeyFile(toClientKey(both))).toBe(formatKeyFile(toClientKey(key)));
    }
  });

  it("may contain comments, blank lines and Windows line endings", () => {
    const edited = `# made by ana\n\n${text}`.replaceAll("\n", "\r\n");
    expect(parseKeyFile(edited)).toEqual({ ok: true, key });
  });

  it.each([
    ["", "the file is empty"],
    ["hello\n", 'the first line is not "raft key 1", so this is not a key file'],
    [
      "raft key 2\ncluster lab\n",
      'the file has the format "raft key 2", but this version of raft supports only "raft key 1"',
    ],
    ["raft key 1\nsecret 00\n", 'the second line must be "cluster NAME"'],
    [
      text.replace("lab", "a b"),
      '"a b" is not a valid cluster name; use 1 to 32 letters, digits, ".", "_" or "-", and start with a letter or digit',
    ],
    [text.slice(0, -2), 'the third line must be "secret" followed by 64 hexadecimal digits'],
    [
      `${text}more\n`,
      'only one line may follow the secret: "former" followed by the previous key (64 hexadecimal digits, or "open")',
    ],
    ["x".repeat(5_000), "the file is longer than 4096 characters, so it is not a key file"],
  ])("is rejected with an explanation if its content is %j", (wrong, reason) => {
    expect(parseKeyFile(wrong)).toEqual({ ok: false, reason });
  });
});

describe("key derivation", () => {
  it("derives the key of an unauthenticated cluster from the cluster name alone", () => {
    expect(formatKeyFile(unauthenticatedKey("raft"))).toBe(
      formatKeyFile(unauthenticatedKey("raft")),
    );
    expect(unauthenticatedKey("raft").auth).toBe("open");
    for (const other of ["g4", "Raft", "raft."])
      expect(toHex(unauthenticatedKey("raft").client)).not.toBe(
        toHex(unauthenticatedKey(other).client),
      );
  });

  it("produces different session keys if any one input changes", () => {
    const inputs = [1, 2, 3, 4, 5].map((byte) => new Uint8Array(32).fill(byte));
    const keysOf = ([role, value, other, responderKey, cleartext]: readonly Uint8Array[]) =>
      deriveSessionKeys(role!, [value!, other!], [responderKey!, cleartext!]);
    const changed = inputs.map((_, i) => inputs.with(i, new Uint8Array(32).fill(9)));
    const all = [inputs, ...changed].flatMap(keysOf).map((value) => toHex(value.export()));
    expect(new Set(all).size).toBe(12);
  });

  it("returns no shared secret for an all-zero or other low-order public key", () => {
    const value = new Uint8Array(32).with(0, 1);
    for (const point of [new Uint8Array(32), value])
      expect(sharedSecret(keyPairFrom(new Uint8Array(32).fill(7)), point)).toBeNull();
  });

  it("accepts valid cluster names and explains why others are invalid", () => {
    for (const good of ["raft-1.a_B", "x", "x".repeat(32)])
      expect(validateClusterName(good)).toBeNull();
    for (const bad of ["", "-x", "a b", "x".repeat(33), "é", "raft\n"])
      expect(validateClusterName(bad)).toContain("is not a valid cluster name");
  });
});
