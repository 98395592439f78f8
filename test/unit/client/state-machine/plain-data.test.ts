/** Tests that commands and states either survive their encoding unchanged or are rejected. */

import { runInNewContext, runInThisContext } from "node:vm";
import * as fc from "fast-check";
import { describe, expect, it, vi } from "vitest";
import {
  decodeValue,
  encodeValue,
  NotPlainDataError,
} from "../../../../src/client/state-machine/plain-data.ts";
import {
  byteArrayIn,
  encodeStorePayload,
  PREFIX_BYTES,
} from "../../../../src/protocol/state-machines.ts";

function roundTrip(value: unknown): unknown {
  return decodeValue(new Uint8Array(encodeValue("value", value)));
}

const text = fc.string({ unit: "binary", size: "+1" }).filter((each) => !each.startsWith("\ufeff"));
const key = fc
  .oneof(text, fc.constantFrom("constructor", "toJSON", "length", "0", ""))
  .filter((each) => each !== "__proto__");
const { plainData } = fc.letrec((tie) => ({
  plainData: fc.oneof(
    { maxDepth: 4 },
    fc.oneof(
      fc.constantFrom(undefined, null, true, false),
      fc.double().filter((each) => !Object.is(each, -0)),
      fc.maxSafeInteger(),
      fc.bigInt(),
      text,
      fc.date({ noInvalidDate: true }),
      fc.uint8Array(),
      fc.uint8ClampedArray(),
      fc.int32Array(),
      fc.bigUint64Array(),
    ),
    fc.array(tie("plainData")),
    fc.array(fc.tuple(key, tie("plainData"))).map((entries) => Object.fromEntries(entries)),
    fc.array(fc.tuple(tie("plainData"), tie("plainData"))).map((entries) => new Map(entries)),
    fc.array(tie("plainData")).map((items) => new Set(items)),
    tie("plainData").map((shared) => [shared, { shared }]),
  ),
}));

describe("encodeValue", () => {
  it("encodes the objects of another realm like its own, including shared ones", () => {
    const source = `((shared) => [shared, new Map([[shared, new Set([new Date(5)])]])])(
      { bytes: Uint8Array.of(1), floats: Float64Array.of(0.5) })`;
    expect(encodeValue("value", runInNewContext(source))).toEqual(
      encodeValue("value", runInThisContext(source)),
    );
  });

  it.each(["new (class Map {})()", "new (class extends Set {})()", "Object.create({})", "/a/"])(
    "rejects %s from another realm",
    (source) => {
      expect(() => encodeValue("value", runInNewContext(source))).toThrow(NotPlainDataError);
    },
  );

  it("encodes any plain data so that it decodes to an equal value", () => {
    fc.assert(
      fc.property(plainData, (value) => {
        expect(roundTrip(value)).toEqual(value);
      }),
      { numRuns: 500 },
    );
  });

  it("preserves shared objects in a state that outgrows the encoder's buffer", () => {
    const accounts = Array.from({ length: 30_000 }, (_, id) => ({
      id,
      tags: new Set(["x".repeat(id % 90)]),
    }));
    const state = { accounts, byId: new Map(accounts.map((account) => [account.id, account])) };
    const copy = roundTrip(state) as typeof state;
    expect(
      copy.accounts.every((account, id) => account.id === id && copy.byId.get(id) === account),
    ).toBe(true);
    expect(copy.accounts.at(-1)).toEqual(accounts.at(-1));
  });

  it("visits a shared object once, and not once for each path that leads to it", () => {
    const shared = new Set([1]);
    const iterate = vi.spyOn(Set.prototype, Symbol.iterator);
    let block: object = { shared };
    for (let height = 0; height < 10; height++) block = { left: block, right: block };
    encodeValue("value", block);
    const visits = iterate.mock.contexts.filter((each) => each === shared).length;
    iterate.mockRestore();
    // The check and the encoder each iterate once.
    expect(visits).toBe(2);
  });

  it("leaves an earlier result unchanged when it encodes further values", () => {
    const first = encodeValue("value", { a: "first" });
    for (const length of [10, 2_000_000, 10, 100_000]) encodeValue("value", "x".repeat(length));
    expect(decodeValue(first)).toEqual({ a: "first" });
  });

  // Logs contain these bytes, so a new version of msgpackr must still write and read them.
  it.each([
    ["a number", 5, "05"],
    ["an object", { to: "b", amount: 5 }, "d4724092a2746fa6616d6f756e74a16205"],
    ["collections", [new Map([["a", 1]]), new Set([2])], "9281a16101d473009102"],
    [
      "other values",
      [undefined, 2n ** 70n, new Date(1e12), Uint8Array.of(1), Int32Array.of(1)],
      "95d40000d84200000000000000400000000000000000d6ff3b9aca00c702740101c705740501000000",
    ],
  ])("keeps the stored encoding of %s", (_, value, hex) => {
    expect(Buffer.from(encodeValue("value", value)).toString("hex")).toBe(hex);
    expect(decodeValue(new Uint8Array(Buffer.from(hex, "hex")))).toEqual(value);
  });

  const cyclic = { children: [] as unknown[] };
  cyclic.children.push(cyclic);
  let deep: unknown = 0;
  for (let depth = 0; depth < 100_000; depth++) deep = [deep];

  it.each([
    ["a function", { a: [() => 1] }, "value.a[0] is a function"],
    ["a symbol", new Set([Symbol("a")]), "value[0] is a symbol"],
    [
      "an instance of a class",
      new Map([["a b", new URL("http://a")]]),
      'value["a b"] is an instance of URL',
    ],
    ["a subclass of Map", new (class Index extends Map {})(), "value is an instance of Index"],
    [
      "an object without a prototype",
      Object.create(null),
      "value is an object without a prototype",
    ],
    [
      "a property named __proto__",
      JSON.parse('{"__proto__": 1}'),
      'value has a property named "__proto__"',
    ],
    [
      "a property named __keys__, which would corrupt later values",
      { a: 1, __keys__: 2 },
      'value has a property named "__keys__"',
    ],
    [
      "a getter",
      {
        cart: {
          get total() {
            return 1;
          },
        },
      },
      "value.cart.total is a getter or setter",
    ],
    [
      "a hole in an array",
      { slots: Object.assign([], { length: 3 }) },
      "value.slots[0] is a hole in an array",
    ],
    [
      "a Map that is used like an object",
      Object.assign(new Map(), { ana: 5 }),
      "value.ana is a property of a Map",
    ],
    [
      "an array that is used like an object",
      Object.assign([1], { ana: 5 }),
      "value.ana is a property of an array",
    ],
    [
      "half of a surrogate pair",
      ["😀".slice(0, 1)],
      "value[0] is a string with half of a surrogate pair",
    ],
    [
      "a leading byte order mark",
      "\ufeffa",
      "value is a string that starts with a byte order mark",
    ],
    ["a cycle", cyclic, "value.children[0] contains itself"],
    ["very deep nesting", deep, "is nested more than 256 levels deep"],
  ])("rejects %s, and says where it is", (_, value, message) => {
    expect(() => encodeValue("value", value)).toThrow(NotPlainDataError);
    expect(() => encodeValue("value", value)).toThrow(message);
  });
});

describe("decodeValue", () => {
  it("returns byte arrays that stay valid when the input buffer is reused", () => {
    const value = [Uint8Array.of(1, 2), Buffer.of(3, 4), Int32Array.of(5, 6), "x".repeat(300)];
    const input = new Uint8Array(encodeValue("value", value));
    const decoded = decodeValue(input);
    input.fill(0);
    expect(decoded).toEqual([Uint8Array.of(1, 2), Uint8Array.of(3, 4), value[2], value[3]]);
  });
});

describe("decodeValue with offsets", () => {
  const value = { key: "a", list: [1, 2, new Uint8Array([3])] };
  const encoded = encodeValue("value", value);
  const page = new Uint8Array([...encoded, ...encoded, ...encoded]);
  const start = encoded.length;

  it("decodes a value in the middle of a page", () => {
    expect(decodeValue(page, start, 2 * start)).toEqual(value);
  });

  it("does not complete a truncated value with the bytes that follow it", () => {
    for (let end = start; end < 2 * start; end++)
      expect(() => decodeValue(page, start, end)).toThrow(Error);
  });
});

describe("the encoder's memory", () => {
  it("does not keep the objects of a large state alive", async () => {
    const items = Array.from({ length: 2_000 }, () => ({ text: "x".repeat(1_000) }));
    const references = items.map((item) => new WeakRef(item));
    encodeValue("state", items);
    items.length = 0;
    const countSurvivors = (): number => {
      Bun.gc(true);
      return references.filter((item) => item.deref() !== undefined).length;
    };
    // The collector is conservative, so it may need several rounds and may miss a few objects.
    await expect.poll(countSurvivors, { timeout: 30_000 }).toBeLessThan(100);
  });
});

describe("a command of the key-value store", () => {
  it.each([0, 1, 254, 255, 65_534, 65_535])("has msgpackr's encoding with %i bytes", (length) => {
    const command = Uint8Array.from({ length }, (_, at) => at);
    const encoded = encodeValue("command", command);
    expect(Buffer.compare(encodeStorePayload(1, command).subarray(PREFIX_BYTES), encoded)).toBe(0);
    expect(Buffer.compare(byteArrayIn(encoded)!, command)).toBe(0);
  });

  it("is rejected if a byte is missing or extra", () => {
    const bytes = Uint8Array.of(...encodeValue("command", new Uint8Array(3)), 0);
    for (const end of [bytes.length - 2, bytes.length])
      expect(byteArrayIn(bytes.subarray(0, end))).toBeNull();
  });
});
