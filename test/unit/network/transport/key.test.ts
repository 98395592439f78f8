/** Tests the derivation of cluster keys and session keys, and the validation of cluster names. */

import { describe, expect, it } from "vitest";
import {
  deriveSessionKeys,
  keyPairFrom,
  sharedSecret,
} from "../../../../src/network/transport/crypto.ts";
import { formatKeyFile } from "../../../../src/network/transport/key-file.ts";
import { validateClusterName, unauthenticatedKey } from "../../../../src/network/transport/key.ts";

describe("key derivation", () => {
  it("derives the key of an unauthenticated cluster from the cluster name alone", () => {
    expect(formatKeyFile(unauthenticatedKey("raft"))).toBe(
      formatKeyFile(unauthenticatedKey("raft")),
    );
    expect(unauthenticatedKey("raft").auth).toBe("none");
    for (const other of ["g4", "Raft", "raft."])
      expect(unauthenticatedKey("raft").client.toHex()).not.toBe(
        unauthenticatedKey(other).client.toHex(),
      );
  });

  it("produces different session keys if any one input changes", () => {
    const inputs = [1, 2, 3, 4, 5].map((byte) => new Uint8Array(32).fill(byte));
    const keysOf = ([role, ee, es, responderKey, cleartext]: readonly Uint8Array[]) =>
      deriveSessionKeys(role!, [ee!, es!], [responderKey!, cleartext!]);
    const changed = inputs.map((_, i) => inputs.with(i, new Uint8Array(32).fill(9)));
    const all = [inputs, ...changed].flatMap(keysOf).map((key) => key.export().toHex());
    expect(new Set(all).size).toBe(12);
  });

  it("returns no shared secret for an all-zero or other low-order public key", () => {
    const lowOrderPoint = new Uint8Array(32).with(0, 1);
    for (const point of [new Uint8Array(32), lowOrderPoint])
      expect(sharedSecret(keyPairFrom(new Uint8Array(32).fill(7)), point)).toBeNull();
  });
});

describe("validateClusterName", () => {
  it("accepts a valid cluster name and returns the reason for an invalid one", () => {
    for (const good of ["raft-1.a_B", "x", "x".repeat(32)])
      expect(validateClusterName(good)).toBeNull();
    for (const bad of ["", "-x", "a b", "x".repeat(33), "é", "raft\n"])
      expect(validateClusterName(bad)).toContain("is not a valid cluster name");
  });
});
