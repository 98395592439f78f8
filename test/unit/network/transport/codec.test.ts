/** Tests the frame codec: size limits and the rejection of malformed input. */

import { describe, expect, it } from "vitest";
import { pack, type MsgpackValue } from "../../../../src/base/msgpack.ts";
import { decode, encode } from "../../../../src/base/schema.ts";
import type { Frame } from "../../../../src/formats/frames.ts";
import { peerInfoSchema, type NodeHello } from "../../../../src/formats/hello.ts";
import { MAX_EARLIER_GAPS } from "../../../../src/formats/schemas.ts";
import {
  decodeBody,
  decodeLargeFrame,
  encodeFrame,
} from "../../../../src/network/transport/codec.ts";
import { FuzzRandom } from "../../../support/fuzz/bytes.ts";
import { randomHello } from "../../../support/fuzz/sample-frames.ts";
import { noteIfSlow } from "../../../support/speed.ts";
import { hex16, peerInfoOf } from "../../../support/transport/sample-hellos.ts";

/** A valid hello of node 4. */
const HELLO = randomHello(new FuzzRandom(1), 4);

describe("encoding of a node's metadata in a handshake", () => {
  it.each([
    [16, null],
    [12, "d".repeat(128)],
    [1, "d".repeat(128)],
  ])(
    "fits into a 1,200-byte datagram even if every field has its largest value (%d initial members)",
    (count, expectedDataDir) => {
      const members = Array.from({ length: count }, (_, i) => ({
        id: 984 + i,
        incarnation: hex16(i),
      }));
      const big = 2 ** 40;
      const predecessor = {
        clusterId: hex16(1),
        index: big,
        term: big,
        checksum: 0xffff_ffff,
        gapEnd: big,
        clockMs: big,
        firstIndex: big,
        earlierGaps: Array.from({ length: MAX_EARLIER_GAPS }, () => ({ from: big, to: big })),
      };
      const hello: NodeHello = {
        id: 999,
        incarnation: hex16(1),
        bootId: hex16(2),
        bootCount: big,
        clusterId: hex16(3),
        bootstrapRecord: {
          cluster: "x".repeat(32),
          initialMembers: members,
          // A restored or recovered cluster has a single initial member.
          predecessor: count === 1 ? predecessor : null,
        },
        createdAtMs: big,
        lastIndex: big,
        hasJoined: true,
        initialVoters: members.map((p) => p.id),
        timings: { heartbeatMs: 5_000, electionMinMs: 60_000, electionMaxMs: 60_000 },
        connectedMembers: members,
        version: "1".repeat(32),
        addresses: Array.from({ length: 4 }, () => ({ host: "255.255.255.255", port: 65_535 })),
        receiveWindowBytes: 0xffff_ffff,
        userHost: "x".repeat(64),
        uptimeMs: big,
        dataDir: "d".repeat(128),
        successors: [],
        mtuBytes: 1_200,
      };
      const inIpv6 = [1, 2, 3, 4].map((last) => ({ host: `2001:db8::${last}`, port: 65_535 }));
      for (const [addresses, listed, dataDir] of [
        [hello.addresses, hello.addresses, expectedDataDir],
        [inIpv6, inIpv6.slice(0, 3), count === 1 ? null : expectedDataDir],
      ] as const) {
        const peerInfo = peerInfoOf({ ...hello, addresses });
        const encoded = encodeFrame({ type: "peerInfo", sequence: big, peerInfo });
        expect(pack([0xffff_ffff, 0xffff_ffff, encoded]).length).toBeLessThanOrEqual(1_200 - 84);
        expect(decode(peerInfoSchema, encode(peerInfoSchema, peerInfo))).toEqual(
          peerInfoOf({ ...hello, addresses: listed, dataDir }),
        );
      }
    },
  );
});

describe("decoding of a node's metadata in a handshake", () => {
  it.each(["d\nd", "d".repeat(129), "\u202ed"])(
    "replaces an unprintable or overlong data directory path with null (path: %j)",
    (directory) => {
      const peerInfo = peerInfoOf({ ...HELLO, dataDir: null });
      const [bootId, window, fields] = peerInfoSchema.write(peerInfo) as MsgpackValue[];
      const invalidFields = [...(fields as MsgpackValue[]).slice(0, -3), directory, [], null];
      expect(decode(peerInfoSchema, pack([bootId!, window!, invalidFields]))).toEqual(peerInfo);
    },
  );
});

describe("frame decoding of malformed input", () => {
  const repeatBytes = (times: number, ...unit: number[]) =>
    Uint8Array.from({ length: times * unit.length }, (_, i) => unit[i % unit.length]!);
  const bodyOf = (frame: Uint8Array) => Uint8Array.of(0x93, 1, 0xc0, ...frame);
  /**
   * Returns encoded peer info whose hello ends with an extra field, as a newer version might send.
   */
  const withExtraField = (field: Uint8Array) => {
    const limits = { receiveWindowBytes: 2 ** 31, mtuBytes: 1_200 };
    const peerInfo = encode(peerInfoSchema, peerInfoOf({ ...HELLO, ...limits }));
    peerInfo[26] = 19;
    return Uint8Array.of(...peerInfo, ...field);
  };

  it.each([
    ["an array header that claims 65,535 elements", Uint8Array.of(0xdc, 0xff, 0xff)],
    ["an array header that claims 2^32 - 1 elements", Uint8Array.of(0xdd, 0xff, 0xff, 0xff, 0xff)],
    ["a byte string header that claims 4 GiB", Uint8Array.of(0xc6, 0xff, 0xff, 0xff, 0xff)],
    ["a string header that claims 64 KiB", Uint8Array.of(0xda, 0xff, 0xff, 0x41)],
    ["a map", Uint8Array.of(0x81, 0xa1, 0x61, 1)],
    ["a map header that claims 2^32 - 1 pairs", Uint8Array.of(0xdf, 0xff, 0xff, 0xff, 0xff)],
    ["a record definition", Uint8Array.of(0xd4, 0x72, 0x40)],
    ["a date", Uint8Array.of(0xd6, 0xff, 0, 0, 0, 0)],
    ["a regular expression", Uint8Array.of(0xc7, 3, 0x78, 0x92, 0xa0, 0xa0)],
    ["an error", Uint8Array.of(0xc7, 1, 0x65, 0xc0)],
    ["a typed array", Uint8Array.of(0xc7, 2, 0x74, 1, 2)],
    ["bundled strings", Uint8Array.of(0xd6, 0x62, 0, 0, 0, 1)],
    ["a 64-bit integer", Uint8Array.of(0xcf, 1, 2, 3, 4, 5, 6, 7, 8)],
    ["a negative integer", Uint8Array.of(0xff)],
    ["a never-used type", Uint8Array.of(0xc1)],
    ["20,000 array headers that each claim 65,535 elements", repeatBytes(20_000, 0xdc, 0xff, 0xff)],
    ["60,000 nested arrays", Uint8Array.of(...repeatBytes(60_000, 0x91), 0xc0)],
    [
      "70,000 empty arrays in an array",
      Uint8Array.of(0x92, ...repeatBytes(2, 0xdc, 0x88, 0xb8, ...repeatBytes(35_000, 0x90))),
    ],
  ])("rejects MessagePack values that are unsupported or too large: %s", (_, value) => {
    const extendedHello = withExtraField(value);
    const startMs = performance.now();
    expect(decodeBody(bodyOf(value))).toBeTypeOf("string");
    expect(decodeLargeFrame(value)).toBeTypeOf("string");
    expect(decode(peerInfoSchema, extendedHello)).toBeTypeOf("string");
    noteIfSlow("rejecting a hostile frame (ms)", performance.now() - startMs, 1_000);
  });

  it.each([
    ["a number", Uint8Array.of(7)],
    ["a list of strings", Uint8Array.of(0x92, 0xa1, 0x41, 0xa1, 0x42)],
  ])("ignores an unknown handshake field from a newer release (field: %s)", (_, value) => {
    expect(decode(peerInfoSchema, withExtraField(value))).toBeTypeOf("object");
  });

  it.each([
    ["trailing bytes", Uint8Array.of(0x92, 1, 0xc0, 0xc0), "unexpected trailing bytes"],
    ["no bytes", new Uint8Array(0), "unreadable"],
    ["only a number", Uint8Array.of(1), "not an array"],
    ["only a one-element array", Uint8Array.of(0x91, 1), "invalid body"],
    [
      "a one-element array followed by a null",
      Uint8Array.of(0x91, 1, 0xc0),
      "unexpected trailing bytes",
    ],
  ])("rejects a datagram body with the wrong structure (it has %s)", (_, body, reason) => {
    expect(decodeBody(body)).toBe(reason);
  });

  it.each<[string, MsgpackValue, string]>([
    ["an unknown type code", [99], "unknown type"],
    ["a missing field", [2, 1, 2], "wrong length"],
    ["an extra field", [2, 1, 2, 3, 4], "wrong length"],
    ["a fractional index", [2, 1.5, 2, 3], "index: integer out of range"],
    ["an index of 2^53", [2, 2 ** 53, 2, 3], "index: integer out of range"],
    ["an index of NaN", [2, Number.NaN, 2, 3], "index: integer out of range"],
    ["a checksum of 2^32", [2, 1, 2, 2 ** 32], "checksum: integer out of range"],
    ["a string as its index", [2, "1", 2, 3], "index: integer out of range"],
    ["a cluster ID of 15 bytes", [5, new Uint8Array(15), 1, [1, []]], "clusterId: not 16 bytes"],
    [
      "17 members",
      [5, new Uint8Array(16), 1, [1, Array.from({ length: 17 }, () => [1, new Uint8Array(16), 0])]],
      "configuration: members: not a list of the allowed length",
    ],
    [
      "a node ID of 1,000",
      [5, new Uint8Array(16), 1, [1, [[1_000, new Uint8Array(16), 0]]]],
      "configuration: members: id: integer out of range",
    ],
    [
      "an unknown member role",
      [5, new Uint8Array(16), 1, [1, [[1, new Uint8Array(16), 3]]]],
      "configuration: members: role: not one of the allowed values",
    ],
    [
      "a number in place of a boolean",
      [1, 2, 1, 1, 1, 1, 1],
      "isLeadershipTransfer: not a boolean",
    ],
    [
      "an overlong shutdown reason",
      [8, "x".repeat(257)],
      "reason: not a string of the allowed length",
    ],
    ["a number in place of the field array", 7, "not an array"],
    [
      "a boot ID of 15 bytes",
      [9, 1, [new Uint8Array(15), 0, null]],
      "peerInfo: bootId: not 16 bytes",
    ],
  ])("rejects an invalid frame and returns the reason (the frame has %s)", (_, wire, reason) => {
    expect(decodeBody(Uint8Array.from(pack([1, null, wire])))).toBe(reason);
  });

  it("rejects the whole datagram if one of its frames is invalid", () => {
    const good: Frame = { type: "logChecksum", index: 1, term: 1, checksum: 1 };
    expect(decodeBody(Uint8Array.from(pack([1, null, encodeFrame(good), [99]])))).toBe(
      "unknown type",
    );
  });
});
