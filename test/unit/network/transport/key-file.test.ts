/** Tests the formatting and parsing of key files. */

import { describe, expect, it } from "vitest";
import { parseKeyFile, formatKeyFile } from "../../../../src/network/transport/key-file.ts";
import {
  toClientKey,
  hasKeyTag,
  keyTagOf,
  generateKey,
  unauthenticatedKey,
  withPreviousKey,
} from "../../../../src/network/transport/key.ts";
import { seededEntropy } from "../../../support/transport/seeded-entropy.ts";

const key = generateKey("lab", seededEntropy(1));
const text = formatKeyFile(key);

describe("key file", () => {
  it("has three lines of text that parse back to the same key", () => {
    expect(text).toMatch(/^raft key 1\ncluster lab\nsecret [0-9a-f]{64} [0-9a-f]{8}\n$/);
    expect(parseKeyFile(text)).toEqual({ ok: true, key });
  });

  it("omits the nodes' secrets when it is written for a client", () => {
    const clientFile = formatKeyFile(toClientKey(key));
    expect(clientFile).toMatch(
      /^raft key 1\ncluster lab\nclient [0-9a-f]{64}\nnodes [0-9a-f]{64}\n$/,
    );
    expect(parseKeyFile(clientFile)).toEqual({ ok: true, key: toClientKey(key) });
    for (const secret of [key.node!.secret, key.node!.key])
      expect(clientFile).not.toContain(secret.toHex());
  });

  it("also stores the previous key during a key rotation", () => {
    const other = generateKey("lab", seededEntropy(2));
    for (const previous of [other, unauthenticatedKey("lab")]) {
      const both = withPreviousKey(key, previous);
      expect(parseKeyFile(formatKeyFile(both))).toEqual({ ok: true, key: both });
      expect(both.auth).toBe(previous.auth);
      // Beacons carry a tag that identifies the sender's key. During a rotation, processes with the
      // previous key or with both keys must recognize that tag. A client key file omits the
      // previous key.
      expect([previous, both].map((candidate) => hasKeyTag(candidate, keyTagOf(both)))).toEqual([
        true,
        true,
      ]);
      expect(hasKeyTag(both, keyTagOf(key))).toBe(true);
      expect(formatKeyFile(toClientKey(both))).toBe(formatKeyFile(toClientKey(key)));
    }
  });

  it("never gives other keys if it is truncated or a digit of a secret changes", () => {
    const both = withPreviousKey(key, generateKey("lab", seededEntropy(2)));
    const whole = formatKeyFile(both);
    for (let at = 0; at < whole.length; at++) {
      const changed = whole.slice(0, at) + (whole[at] === "0" ? "1" : "0") + whole.slice(at + 1);
      if (at >= whole.indexOf("previous")) expect(parseKeyFile(changed).ok, changed).toBe(false);
      const truncated = parseKeyFile(whole.slice(0, at));
      expect(truncated.ok ? truncated.key : both).toEqual(both);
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
    [
      text.slice(0, -2),
      'the line "secret" is missing or incomplete, so the file may be copied only in part',
    ],
    [`${text}more\n`, 'no line may follow the line "secret"'],
    ["x".repeat(5_000), "the file is longer than 4096 characters, so it is not a key file"],
  ])("is rejected with an explanation if it is malformed (content: %j)", (wrong, reason) => {
    expect(parseKeyFile(wrong)).toEqual({ ok: false, reason });
  });
});
