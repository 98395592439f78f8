/**
 * Tests the encoding of commands and snapshots. The bytes in this file are in users' logs and
 * backups, so never change them.
 */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { encodeSnapshot, InvalidSnapshotError } from "../../../../src/kv/store/snapshot.ts";
import { type SnapshotBlock, writeBlocks } from "../../../../src/kv/store/snapshot-blocks.ts";
import { BinaryReader, BinaryWriter } from "../../../../src/formats/kv/binary.ts";
import {
  decodeCommand,
  encodeCommand,
  type StoreCommand,
} from "../../../../src/formats/kv/commands.ts";
import { validateTxn } from "../../../../src/formats/kv/validation.ts";
import {
  blocksOf,
  bytes,
  condition,
  deleteRequest,
  op,
  putRequest,
  rangeRequest,
  StoreFixture,
  succeeded,
  txnRequest,
} from "../../../support/etcd/store-fixture.ts";

const fromHex = (hex: string) => new Uint8Array(Buffer.from(hex.replaceAll(" ", ""), "hex"));
const inTxn = (...args: Parameters<typeof txnRequest>): StoreCommand => ({
  type: "txn",
  request: txnRequest(...args),
});

const GOLDEN_COMMANDS: [hex: string, command: StoreCommand][] = [
  [
    "01 0f 016b 0176 0007",
    { type: "put", request: putRequest("k", "v", { lease: 7n, prevKv: true }) },
  ],
  ["01 11 016b", { type: "put", request: putRequest("k", "", { ignoreValue: true }) }],
  ["01 21 016b", { type: "put", request: putRequest("k", "", { ignoreLease: true }) }],
  ["02 07 0161 0162", { type: "deleteRange", request: deleteRequest("a", "b", true) }],
  ["03 00 02 01010161 02010162 01 03000000", inTxn([op.put("a"), op.delete("b")], [op.txn([])])],
  [
    "03 01 bf07 0161 0162 01 02 03 04 05 0176 0006 00 00",
    inTxn(
      [],
      [],
      [
        condition("a", {
          ...{ rangeEnd: bytes("b"), result: 1, target: 2, version: 3 },
          ...{ createRevision: 4, modRevision: 5, value: bytes("v"), lease: 6n },
        }),
      ],
    ),
  ],
  [
    "03 00 01 04 bf79 0161 0162 09 08 01 02 03 04 05 06 00",
    inTxn([
      op.range("a", "b", {
        ...{ limit: 9, revision: 8, sortOrder: 1, sortTarget: 2, serializable: true },
        ...{ minModRevision: 3, maxModRevision: 4, minCreateRevision: 5, maxCreateRevision: 6 },
      }),
    ]),
  ],
  ["03 00 01 04 8102 0161 00", inTxn([op.range("a", "", { keysOnly: true })])],
  ["03 00 01 04 8104 0161 00", inTxn([op.range("a", "", { countOnly: true })])],
  [
    "0d 3f 02 07 03 09 41 0176",
    {
      type: "import",
      request: {
        step: 2,
        id: 7,
        sequence: 3,
        revision: 9,
        compactRevision: -1,
        data: bytes("v"),
      },
    },
  ],
  ["04 a80f", { type: "compact", revision: 1_000 }],
  ["05 0102 41 00", { type: "grant", id: 2n ** 32n + 2n, ttl: -1 }],
  ["05 0007 05 01", { type: "grant", id: 7n, ttl: 5, noGrace: true }],
  ["06 41 bfffffff1f", { type: "renew", id: -1n }],
  ["07 0007", { type: "revoke", id: 7n }],
  ["08 0007 8001", { type: "expire", id: 7n, renewalIndex: 64 }],
  ["09 8001 a80f 05", { type: "checkpoint", sinceIndex: 64, elapsedMs: 1_000, availableAtMs: 5 }],
  [
    "0a 0007 01 0175 016e 0176 016c 00",
    {
      type: "register",
      member: {
        id: 7n,
        clientUrls: ["u"],
        name: "n",
        version: "v",
        loopbackId: "l",
        incarnation: "",
      },
    },
  ],
  ["0b 09", { type: "unregister", registrationIndex: 9 }],
  ["0e 016e 01 0170 07 0007", { type: "revoke", id: 7n, caller: { name: "n", prefixes: ["p"] } }],
  ["0c a80f", { type: "setQuota", quotaBytes: 1_000 }],
];

/** The fields of a record whose key has one byte. The default is a current version of "a". */
const RECORD = {
  ...{ end: Infinity, create: 2, version: 1, mod: 2, lease: 0, historyBytes: 0, position: 0 },
  ...{ valueLength: 1, keyLength: 1, text: "a1" },
};

/** Builds a block of records as the README describes it. */
function recordsBlock(...records: Partial<typeof RECORD>[]): SnapshotBlock {
  const block = Buffer.alloc(64 * records.length);
  for (const [i, fields] of records.entries()) {
    const { end, create, version, mod, lease, text, ...rest } = { ...RECORD, ...fields };
    let offset = 64 * i;
    for (const value of [end, create, version, mod]) offset = block.writeDoubleLE(value, offset);
    offset = block.writeBigInt64LE(BigInt(lease), offset);
    for (const value of [rest.historyBytes, rest.position, rest.valueLength, rest.keyLength])
      offset = block.writeUint32LE(value, offset);
    block.write(text, offset);
  }
  return ["records", new Uint8Array(block)];
}
const TOMBSTONE = { end: 0, create: 0, version: 0, valueLength: 0, text: "b" };

const GOLDEN_HEADER = {
  revision: 5,
  compactRevision: 4,
  deletedRanges: { since: -1, ranges: [{ start: "b", end: "b\0", revision: 4 }] },
  members: [],
  quotaBytes: 512_000_000,
  history: { marks: [], markedMs: 0, importedBytes: 0 },
  imports: { staged: null, committedId: null, revisionOffset: 0 },
};
const headerBlock = (fields = {}): SnapshotBlock => [
  "header",
  bytes(JSON.stringify({ ...GOLDEN_HEADER, ...fields })),
];

const GOLDEN_SNAPSHOT: SnapshotBlock[] = [
  headerBlock(),
  ["leases", fromHex("0007 05 00 016e 0c 03 05 09")],
  recordsBlock(
    { end: 5, lease: 7 },
    { version: 2, mod: 5, lease: 7, historyBytes: 102, position: 1, text: "a3" },
  ),
  recordsBlock({ ...TOMBSTONE, mod: 4 }),
  ["end", bytes("")],
];

describe("the binary encoding", () => {
  it("preserves every safe integer, lease ID and byte array", async () => {
    const leaseId = fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n });
    const array = fc.uint8Array({ maxLength: 600, size: "max" });
    await fc.assert(
      fc.property(fc.maxSafeInteger(), array, leaseId, (integer, content, id) => {
        const writer = new BinaryWriter();
        writer.integer(integer);
        writer.bytes(content);
        writer.leaseId(id);
        const reader = new BinaryReader(writer.take());
        expect([reader.integer(), reader.bytes(), reader.leaseId()]).toEqual([
          integer,
          content,
          id,
        ]);
        expect(reader.isAtEnd).toBe(true);
      }),
    );
  });
});

describe("a command", () => {
  it.each(GOLDEN_COMMANDS)("has the bytes %s", (hex, command) => {
    expect(encodeCommand(command)).toEqual(fromHex(hex));
    expect(decodeCommand(fromHex(hex))).toEqual(command);
  });

  it("has golden bytes for every code that the decoder knows", () => {
    const isKnown = (code: number): boolean => {
      try {
        decodeCommand(Uint8Array.of(code));
        return true;
      } catch (error) {
        return !String(error).includes("unknown");
      }
    };
    const known = Array.from({ length: 64 }, (_, code) => code).filter(isKnown);
    expect(new Set(GOLDEN_COMMANDS.map(([hex]) => fromHex(hex)[0]))).toEqual(new Set(known));
  });

  it.each([
    ["an unknown code", fromHex("3f")],
    ["two callers", fromHex("0e 016e 00 0e 016e 00 07 0007")],
    ["an unknown operation", fromHex("03 00 01 05 00 00")],
    ["an unknown field", fromHex("02 09 0161")],
    ["a negative index", fromHex("08 0007 41")],
    ["extra bytes", fromHex("04 01 00")],
    ["a truncated integer", fromHex("04 81")],
    ["a truncated key", fromHex("01 01 02 61")],
  ])("stops the replica if it has %s", (_, command) => {
    const { store } = new StoreFixture();
    const apply = () => store.apply(decodeCommand(command), { index: 1, timeMs: 0 });
    expect(apply).toThrow(/unknown|negative|extra bytes|truncated/);
  });

  it("is no larger than a request that consists of tiny operations", () => {
    const inner = Array.from({ length: 64 }, () => op.range("a", "b", { limit: 1 }));
    const command = inTxn(Array.from({ length: 64 }, () => op.txn(inner)));
    // In Protocol Buffers, each range takes 4 bytes of framing and 8 for its fields.
    expect(encodeCommand(command).length).toBeLessThan(64 * 64 * 12);
  });

  it("can have the deepest nesting that is valid", () => {
    let request = txnRequest([op.put("a")]);
    for (let depth = 1; depth < 128; depth++) request = txnRequest([{ requestTxn: request }]);
    expect(validateTxn(request)).toBeNull();
    const fixture = new StoreFixture();
    fixture.apply({ type: "txn", request });
    expect(fixture.list()).toEqual(["a="]);
  });
});

describe("a snapshot", () => {
  it("has the bytes of format 4", () => {
    const fixture = new StoreFixture();
    fixture.index += 1;
    fixture.timeMs = 1;
    fixture.apply({ type: "grant", id: 7n, ttl: 5, caller: { name: "n", prefixes: [] } });
    fixture.timeMs = 9;
    fixture.apply({ type: "checkpoint", sinceIndex: 12, elapsedMs: 3, availableAtMs: 0 });
    fixture.put("a", "1", { lease: 7n });
    fixture.put("b", "2");
    fixture.delete("b");
    fixture.put("a", "3", { lease: 7n });
    fixture.apply({ type: "compact", revision: 4 });
    const parts = encodeSnapshot(fixture.store.contents());
    fixture.apply({ type: "revoke", id: 7n });
    expect(blocksOf(parts)).toEqual(GOLDEN_SNAPSHOT);

    fixture.restore(GOLDEN_SNAPSHOT);
    expect([fixture.list({ revision: 4 }), fixture.list()]).toEqual([["a=1"], ["a=3"]]);
    expect(fixture.store.leaseKeys(7n)).toEqual([bytes("a")]);
    expect(fixture.snapshot()).toEqual(GOLDEN_SNAPSHOT);
  });

  it("has a format, a kind, a length and a checksum before each block", () => {
    const parts = writeBlocks([
      ["leases", fromHex("aabb")],
      ["end", bytes("")],
    ]);
    expect([...parts]).toEqual(
      ["04 01 02000000 4b458c02", "aabb", "04 04 00000000 0eb5548e"].map(fromHex),
    );
  });

  it.each(["03", "05"])("is rejected if it has the format %s", (format) => {
    const load = () => new StoreFixture().load([fromHex(`${format} 00 00000000 00000000`)]);
    expect(load).toThrow(/its format is unknown/);
  });

  it("is rejected if a block has an unknown kind", () => {
    const blocks = GOLDEN_SNAPSHOT.toSpliced(-1, 0, ["alarms" as "end", fromHex("00")]);
    expect(() => new StoreFixture().restore(blocks)).toThrow(/unknown kind/);
  });

  it.each([
    ["a quota that is too high", { quotaBytes: 2 ** 70 }],
    ["a revision that is text", { revision: "5" }],
    ["a compaction in the future", { compactRevision: 99 }],
    ["a key from the future", { revision: 4 }],
    ["members that are not a list", { members: null }],
    ["a member without URLs", { members: [{ id: "1" }] }],
    ["no history marks", { history: {} }],
    ["deleted ranges that are numbers", { deletedRanges: { since: 0, ranges: [1] } }],
    ["no state of the imports", { imports: undefined }],
  ])("is rejected if it has %s", (_, fields) => {
    const blocks = GOLDEN_SNAPSHOT.with(0, headerBlock(fields));
    expect(() => new StoreFixture().restore(blocks)).toThrow(/invalid|beyond its revision/);
  });

  it("is rejected if a lease has the ID 0", () => {
    const blocks = GOLDEN_SNAPSHOT.with(1, ["leases", fromHex("00 00 05 00 00 01 00 00 00")]);
    expect(() => new StoreFixture().restore(blocks)).toThrow(/a lease is invalid/);
  });

  it.each<[string, ...Partial<typeof RECORD>[]]>([
    ["two current versions of a key", {}, { version: 2, mod: 3 }],
    ["keys out of order", { text: "b1" }, { text: "a1" }],
    ["a tombstone before the compaction revision", { ...TOMBSTONE, mod: 3 }],
    ["a tombstone in the index", { ...TOMBSTONE, mod: 5, end: Infinity }],
    ["a later version outside the index", { mod: 5, end: 0 }],
    ["a version that the compaction has discarded", { end: 4 }],
    ["a version that ends in the future", { end: 6 }],
    ["a key that was created after its version", { create: 3 }],
    ["a revision that is not a number", { mod: NaN }],
    ["a version number that is a fraction", { version: 1.5 }],
    ["revisions out of order", { mod: 5 }, { mod: 4, position: 1, text: "b1" }],
    ["two writes at one position", { mod: 4 }, { mod: 5, text: "b1" }],
    ["a position after the last write", { mod: 5, position: 1 }],
    ["an empty key", { keyLength: 0 }],
    ["a value that is longer than its block", { valueLength: 8 }],
    ["lengths whose sum overflows", { keyLength: 2 ** 32 - 1, valueLength: 2 }],
  ])("is rejected despite a correct checksum if it has %s", (_, ...records) => {
    const valid = GOLDEN_SNAPSHOT.toSpliced(2, 2, recordsBlock({}));
    new StoreFixture().restore(valid);
    const blocks = valid.with(2, recordsBlock(...records));
    expect(() => new StoreFixture().restore(blocks)).toThrow(InvalidSnapshotError);
  });

  it("splits many leases and versions into small blocks", () => {
    const fixture = new StoreFixture();
    for (let i = 0; i < 15_000; i++)
      fixture.store.apply(
        { type: "grant", id: 0n, ttl: 9e9 },
        { index: 2 ** 40 + i, timeMs: 2e12 },
      );
    for (const key of "abcdef") fixture.put(key, key.repeat(400_000));
    const leases = fixture.store.leases();
    const blocks = fixture.snapshot();
    expect(Math.max(...blocks.map(([, { length }]) => length))).toBeLessThan(1_100_000);
    fixture.reload();
    expect(fixture.store.leases()).toEqual(leases);
    expect(fixture.list()).toEqual(
      "abcdef".split("").map((key) => `${key}=${key.repeat(400_000)}`),
    );
  });
});

describe("the keys and values in the store", () => {
  it("do not keep the buffer of a command or a snapshot alive", () => {
    const fixture = new StoreFixture();
    const bufferSizes = () =>
      succeeded(fixture.store.range(rangeRequest("key"))).kvs.flatMap(({ key, value }) => [
        key.buffer.byteLength,
        value.buffer.byteLength,
      ]);
    const command = Buffer.from(
      encodeCommand({ type: "put", request: putRequest("key", "value") }),
    );
    fixture.store.apply(decodeCommand(command), { index: 1, timeMs: 0 });
    // The key and the value share one copy.
    expect(bufferSizes()).toEqual([8, 8]);
    fixture.put("other", "v".repeat(1_000));
    fixture.reload();
    expect(bufferSizes()).toEqual([8, 8]);
  });
});
