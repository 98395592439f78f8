/** Frames as bytes: what was sent comes back, and nothing else passes. */

import { describe, expect, it } from "vitest";
import { pack, type MsgpackValue } from "../../../src/base/msgpack.ts";
import { decode, encode } from "../../../src/base/schema.ts";
import type { Frame } from "../../../src/protocol/frames.ts";
import { peerInfoSchema, type NodeHello } from "../../../src/protocol/hello.ts";
import {
  decodeRequest,
  decodeResponse,
  encodeRequest,
  encodeResponse,
} from "../../../src/protocol/request-codec.ts";
import { requests as requestKinds } from "../../../src/protocol/requests.ts";
import { responses as responseKinds } from "../../../src/protocol/responses.ts";
import {
  decodeBodyWithSchema,
  decodeBody,
  decodeLargeFrame,
  encodeFrame,
} from "../../../src/transport/codec.ts";
import { mutate, FuzzRandom } from "../../support/fuzz/bytes.ts";
import {
  rpcFrames,
  frames,
  requests,
  responses,
  randomHello,
} from "../../support/fuzz/sample-frames.ts";
import { noteIfSlow } from "../../support/speed.ts";
import { hex16, peerInfoOf } from "../../support/transport/sample-hellos.ts";

/** What the introduction of a node says. */
const HELLO = randomHello(new FuzzRandom(1), 4);

describe("a hello", () => {
  it.each([
    [16, null],
    [12, "d".repeat(128)],
  ])("of %d founders fits one datagram of 1,200 bytes", (count, told) => {
    const pairs = Array.from({ length: count }, (_, i) => ({ id: 984 + i, incarnation: hex16(i) }));
    const big = 2 ** 40;
    const parent = {
      clusterId: hex16(1),
      index: big,
      term: big,
      checksum: 0xffff_ffff,
      earlierIndexes: [],
    };
    const said: NodeHello = {
      id: 999,
      incarnation: hex16(1),
      bootId: hex16(2),
      bootCount: big,
      clusterId: hex16(3),
      bootstrapRecord: { cluster: "x".repeat(32), initialMembers: pairs, predecessor: parent },
      createdAtMs: big,
      lastIndex: big,
      isMember: true,
      initialVoters: pairs.map((p) => p.id),
      timings: { heartbeatMs: 5_000, electionMinMs: 60_000, electionMaxMs: 60_000 },
      connectedMembers: pairs,
      version: "1".repeat(32),
      addresses: pairs.slice(0, 4).map(() => ({ host: "255.255.255.255", port: 65_535 })),
      receiveWindowBytes: 0xffff_ffff,
      userHost: "x".repeat(64),
      uptimeMs: big,
      dataDir: "d".repeat(128),
      successors: [],
    };
    const encoded = encodeFrame({
      type: "peerInfo",
      sequence: big,
      peerInfo: peerInfoOf(said),
    });
    expect(pack([0xffff_ffff, 0xffff_ffff, encoded]).length).toBeLessThan(1_200 - 84);
    const read = decode(peerInfoSchema, encode(peerInfoSchema, peerInfoOf(said)));
    expect(read).toEqual(peerInfoOf({ ...said, dataDir: told }));
  });
});

function datagramOf(type: string): Uint8Array {
  const frame = frames.find((one) => one.type === "raft" && one.message.type === type)!;
  return pack([1, 2, encodeFrame(frame)]);
}

/** There is code by hand for an append, its answer, and datagrams of nothing else. */
it.each([
  ["append", encodeRequest(requests[0]!), decodeRequest, (b) => decode(requestKinds, b)],
  ["answer", encodeResponse(responses[0]!), decodeResponse, (b) => decode(responseKinds, b)],
  ["datagram", pack([1, 2, ...rpcFrames.map(encodeFrame)]), decodeBody, decodeBodyWithSchema],
  ["append frame", datagramOf("append"), decodeBody, decodeBodyWithSchema],
  ["appendReply", datagramOf("appendReply"), decodeBody, decodeBodyWithSchema],
] satisfies [string, Uint8Array, ...((bytes: Uint8Array) => unknown)[]][])(
  "an %s that is changed or cut anywhere is read by hand as by its schema",
  (_, whole, byHand, bySchema) => {
    const rolls = new FuzzRandom(1);
    let read = 0;
    for (let round = 0; round < 3_000; round++) {
      const bytes = Uint8Array.from(whole.subarray(0, whole.length - rolls.pick([0, 0, 0, 1, 2])));
      if (round > 0) mutate(rolls, bytes, 0, Math.min(60, bytes.length));
      const value = byHand(bytes);
      expect(value).toEqual(bySchema(bytes));
      if (typeof value !== "string") read++;
    }
    expect(read).toBeGreaterThan(100);
  },
);

it.each(["d\nd", "d".repeat(129), "\u202ed"])(
  "a directory that cannot be shown is none, and the hello stands: %j",
  (directory) => {
    const dialing = peerInfoOf({ ...HELLO, dataDir: null });
    const [bootId, window, fields] = peerInfoSchema.write(dialing) as MsgpackValue[];
    const odd = [...(fields as MsgpackValue[]).slice(0, -2), directory, []];
    expect(decode(peerInfoSchema, pack([bootId!, window!, odd]))).toEqual(dialing);
  },
);

describe("hostile bytes", () => {
  const manyOf = (times: number, ...unit: number[]) =>
    Uint8Array.from({ length: times * unit.length }, (_, i) => unit[i % unit.length]!);
  const bodyOf = (frame: Uint8Array) => Uint8Array.of(0x93, 1, 0xc0, ...frame);
  /** Behind the fields of a hello, as a later version would say more. */
  const laterOf = (field: Uint8Array) => {
    const window = { receiveWindowBytes: 2 ** 31 };
    const dialing = encode(peerInfoSchema, peerInfoOf({ ...HELLO, ...window }));
    dialing[26] = 18;
    return Uint8Array.of(...dialing, ...field);
  };

  it.each([
    ["an array of 65,535 in three bytes", Uint8Array.of(0xdc, 0xff, 0xff)],
    ["an array of 4,294,967,295", Uint8Array.of(0xdd, 0xff, 0xff, 0xff, 0xff)],
    ["a byte string of 4 GiB", Uint8Array.of(0xc6, 0xff, 0xff, 0xff, 0xff)],
    ["a text of 64 KiB in four bytes", Uint8Array.of(0xda, 0xff, 0xff, 0x41)],
    ["a map", Uint8Array.of(0x81, 0xa1, 0x61, 1)],
    ["a map of 4 Gi pairs", Uint8Array.of(0xdf, 0xff, 0xff, 0xff, 0xff)],
    ["a record definition", Uint8Array.of(0xd4, 0x72, 0x40)],
    ["a date", Uint8Array.of(0xd6, 0xff, 0, 0, 0, 0)],
    ["a regular expression", Uint8Array.of(0xc7, 3, 0x78, 0x92, 0xa0, 0xa0)],
    ["an error", Uint8Array.of(0xc7, 1, 0x65, 0xc0)],
    ["a typed array", Uint8Array.of(0xc7, 2, 0x74, 1, 2)],
    ["bundled strings", Uint8Array.of(0xd6, 0x62, 0, 0, 0, 1)],
    ["a 64-bit integer", Uint8Array.of(0xcf, 1, 2, 3, 4, 5, 6, 7, 8)],
    ["a negative integer", Uint8Array.of(0xff)],
    ["a never-used type", Uint8Array.of(0xc1)],
    ["20,000 arrays of 65,535", manyOf(20_000, 0xdc, 0xff, 0xff)],
    ["60,000 nested arrays", Uint8Array.of(...manyOf(60_000, 0x91), 0xc0)],
    [
      "70,000 empty arrays in an array",
      Uint8Array.of(0x92, ...manyOf(2, 0xdc, 0x88, 0xb8, ...manyOf(35_000, 0x90))),
    ],
  ])("%s are refused with a reason, at once, as a frame and as a later field", (_, value) => {
    const later = laterOf(value);
    const startMs = performance.now();
    expect(decodeBody(bodyOf(value))).toBeTypeOf("string");
    expect(decodeLargeFrame(value)).toBeTypeOf("string");
    expect(decode(peerInfoSchema, later)).toBeTypeOf("string");
    noteIfSlow("rejecting a hostile frame (ms)", performance.now() - startMs, 1_000);
  });

  it.each([
    ["a number", Uint8Array.of(7)],
    ["a list of texts", Uint8Array.of(0x92, 0xa1, 0x41, 0xa1, 0x42)],
  ])("%s as a later field of a hello are passed over", (_, value) => {
    expect(decode(peerInfoSchema, laterOf(value))).toBeTypeOf("object");
  });

  it.each([
    ["bytes after the end", Uint8Array.of(0x92, 1, 0xc0, 0xc0), "unexpected trailing bytes"],
    ["nothing", new Uint8Array(0), "unreadable"],
    ["a number alone", Uint8Array.of(1), "not an array"],
    ["a list of one", Uint8Array.of(0x91, 1), "invalid body"],
    ["a list of one, and a null", Uint8Array.of(0x91, 1, 0xc0), "unexpected trailing bytes"],
  ])("%s is no body", (_, body, reason) => {
    expect(decodeBody(body)).toBe(reason);
  });

  it.each<[string, MsgpackValue, string]>([
    ["an unknown code", [99], "unknown type"],
    ["a missing field", [2, 1, 2], "wrong length"],
    ["a field too many", [2, 1, 2, 3, 4], "wrong length"],
    ["an index that is no integer", [2, 1.5, 2, 3], "index: integer out of range"],
    ["an index of 2^53", [2, 2 ** 53, 2, 3], "index: integer out of range"],
    ["an index that is not a number", [2, Number.NaN, 2, 3], "index: integer out of range"],
    ["a chain of 2^32", [2, 1, 2, 2 ** 32], "checksum: integer out of range"],
    ["a text for an index", [2, "1", 2, 3], "index: integer out of range"],
    ["an incarnation of 15 bytes", [5, new Uint8Array(15), 1, [1, []]], "clusterId: not 16 bytes"],
    [
      "17 members",
      [5, new Uint8Array(16), 1, [1, Array.from({ length: 17 }, () => [1, new Uint8Array(16), 0])]],
      "configuration: members: not a list of the allowed length",
    ],
    [
      "a node 1,000",
      [5, new Uint8Array(16), 1, [1, [[1_000, new Uint8Array(16), 0]]]],
      "configuration: members: id: integer out of range",
    ],
    [
      "a role that is none",
      [5, new Uint8Array(16), 1, [1, [[1, new Uint8Array(16), 3]]]],
      "configuration: members: role: not one of the allowed values",
    ],
    ["a number for a flag", [1, 2, 1, 1, 1, 1, 1], "isLeadershipTransfer: not a boolean"],
    ["a long reason", [8, "x".repeat(257)], "reason: not a string of the allowed length"],
    ["a frame that is no array", 7, "not an array"],
    ["a hello of nobody", [9, 1, [new Uint8Array(15), 0, null]], "peerInfo: bootId: not 16 bytes"],
  ])("%s is refused with its reason", (_, wire, reason) => {
    expect(decodeBody(Uint8Array.from(pack([1, null, wire])))).toBe(reason);
  });

  it("one bad frame drops its whole datagram, and no frame of it is delivered", () => {
    const good: Frame = { type: "logChecksum", index: 1, term: 1, checksum: 1 };
    expect(decodeBody(Uint8Array.from(pack([1, null, encodeFrame(good), [99]])))).toBe(
      "unknown type",
    );
  });
});
