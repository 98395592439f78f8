/** Compares the browser adapter with the runtime modules that it replaces. */

import * as native from "node:crypto";
import * as zlib from "node:zlib";
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { keyPairFrom, sharedSecret } from "../../../../../src/network/transport/crypto.ts";
import * as adapter from "../../../../../src/web/worker/adapter/crypto.ts";
import { inspect } from "../../../../../src/web/worker/adapter/inspect.ts";
import { crc32 } from "../../../../../src/web/worker/adapter/zlib.ts";

const CIPHER = "aes-256-gcm";

/** Generates views at any alignment, as the parts of a datagram are. */
function bytes(minLength: number, maxLength = minLength): fc.Arbitrary<Uint8Array> {
  return fc
    .tuple(fc.uint8Array({ minLength, maxLength, size: "max" }), fc.nat(3))
    .map(([content, offset]) =>
      Uint8Array.of(...new Uint8Array(offset), ...content).subarray(offset),
    );
}

const data = fc.oneof(bytes(0, 200), fc.string({ unit: "grapheme" }));
const messages = fc.record({
  nonce: bytes(12),
  header: bytes(0, 100),
  body: fc.oneof(bytes(0, 40), bytes(0, 5_000)),
});
const hex = (value: Uint8Array): string => Buffer.from(value).toString("hex");

type Key = Parameters<typeof adapter.createCipheriv>[1];

function seal(
  cipher: native.CipherGCM | ReturnType<typeof adapter.createCipheriv>,
  header: Uint8Array,
  body: Uint8Array,
): Buffer {
  cipher.setAAD(header);
  return Buffer.concat([header, cipher.update(body), cipher.final(), cipher.getAuthTag()]);
}

function startOpening(key: Key, nonce: Uint8Array, sealed: Buffer, headerBytes: number) {
  const decipher = adapter.createDecipheriv(CIPHER, key, nonce);
  decipher.setAAD(sealed.subarray(0, headerBytes));
  decipher.setAuthTag(sealed.subarray(-16));
  return {
    body: decipher.update(sealed.subarray(headerBytes, -16)),
    finish: () => decipher.final(),
  };
}

describe("the browser adapter", () => {
  it("computes the CRC-32 of node:zlib", async () => {
    await fc.assert(
      fc.property(data, fc.nat(0xffff_ffff), (input, previous) => {
        expect(crc32(input)).toBe(zlib.crc32(input));
        expect(crc32(input, previous)).toBe(zlib.crc32(input, previous));
      }),
    );
  });

  it("computes the SHA-256 of node:crypto", async () => {
    await fc.assert(
      fc.property(data, (input) => {
        const expected = native.createHash("sha256").update(input).digest();
        expect(adapter.createHash("sha256").update(input).digest()).toEqual(expected);
        expect(adapter.createHash("sha256").update(input).digest("hex")).toBe(hex(expected));
      }),
    );
  });

  it("derives the keys of node:crypto, even if the caller has overwritten an earlier result", async () => {
    await fc.assert(
      fc.property(bytes(32, 96), data, data, (secret, salt, info) => {
        for (const length of [16, 64, 16]) {
          const expected = new Uint8Array(native.hkdfSync("sha256", secret, salt, info, length));
          const derived = adapter.hkdfSync("sha256", secret, salt, info, length);
          expect(hex(derived)).toBe(hex(expected));
          derived.fill(0);
        }
      }),
    );
  });

  it("computes the X25519 public keys and secrets of node:crypto", async () => {
    await fc.assert(
      fc.property(bytes(32), bytes(32), bytes(32), (own, first, second) => {
        const pair = keyPairFrom(own);
        const key = pair.privateKey.export({ format: "der", type: "pkcs8" });
        const privateKey = adapter.createPrivateKey({ key });
        const spki = native
          .createPublicKey(pair.privateKey)
          .export({ format: "der", type: "spki" });
        expect(hex(adapter.createPublicKey(privateKey).export())).toBe(hex(spki));
        for (const other of [first, second, first]) {
          const remote = keyPairFrom(other).publicKey;
          const publicKey = adapter.createPublicKey({ key: remote });
          const secret = adapter.diffieHellman({ privateKey, publicKey });
          expect(hex(secret)).toBe(hex(sharedSecret(pair, remote)!));
          secret.fill(0);
        }
      }),
      { numRuns: 10 },
    );
  });

  it("rejects a public key of low order", () => {
    const privateKey = adapter.createPrivateKey({ key: new Uint8Array(32).fill(7) });
    const publicKey = adapter.createPublicKey({ key: new Uint8Array(32) });
    expect(() => adapter.diffieHellman({ privateKey, publicKey })).toThrow(/invalid/);
  });

  it("encrypts and decrypts like node:crypto, with several messages per key", async () => {
    await fc.assert(
      fc.property(
        bytes(32),
        fc.boolean(),
        fc.array(messages, { maxLength: 3 }),
        (raw, isRaw, list) => {
          const key = isRaw ? raw : adapter.createSecretKey(raw);
          for (const { nonce, header, body } of list) {
            const expected = seal(native.createCipheriv(CIPHER, raw, nonce), header, body);
            const opened = startOpening(key, nonce, expected, header.length);
            expect(hex(opened.body) + hex(opened.finish())).toBe(hex(body));
            expect(hex(seal(adapter.createCipheriv(CIPHER, key, nonce), header, body))).toBe(
              hex(expected),
            );
          }
        },
      ),
    );
  });

  it("rejects a message with any flipped bit, but only in final()", async () => {
    await fc.assert(
      fc.property(bytes(32), messages, fc.nat(), (raw, { nonce, header, body }, bit) => {
        const key = adapter.createSecretKey(raw);
        const sealed = seal(adapter.createCipheriv(CIPHER, key, nonce), header, body);
        sealed[(bit >> 3) % sealed.length]! ^= 1 << (bit & 7);
        expect(startOpening(key, nonce, sealed, header.length).finish).toThrow("not authentic");
      }),
    );
  });

  it("fails instead of computing something else than the runtime would", () => {
    expect(() => adapter.createHash("sha1")).toThrow("lacks sha1");
    expect(() => adapter.randomBytes()).toThrow("from its seed");
    const cipher = adapter.createCipheriv(CIPHER, new Uint8Array(32), new Uint8Array(12));
    cipher.update(Uint8Array.of(1));
    expect(() => cipher.update(Uint8Array.of(2))).toThrow("in one piece");
  });

  it("formats values that JSON cannot express", () => {
    expect([{ a: 1 }, undefined, 2n].map(inspect)).toEqual(['{"a":1}', "undefined", "2"]);
  });
});
