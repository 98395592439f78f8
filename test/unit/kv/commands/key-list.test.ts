/** Tests how `raft kv import` checks a list of keys, and divides it into transactions. */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { parseKeyList, toTransactions } from "../../../../src/kv/commands/key-list.ts";
import { fieldJson } from "../../../../src/client/json.ts";
import { printableJson } from "../../../../src/base/text.ts";
import { toCommand, toTxn } from "../../../../src/client/kv/conversions.ts";
import { fence } from "../../../../src/client/kv/fencing.ts";
import { MAX_REQUEST_BYTES } from "../../../../src/formats/kv/limits.ts";

const listOf = (...keys: unknown[]) => JSON.stringify({ keys });
const putsOf = (...sizes: number[]) =>
  sizes.map((size, n) => ({ put: Buffer.from(`k${n}`), value: Buffer.alloc(size) }));

describe("parseKeyList", () => {
  it("returns the bytes of any key and value that `kv list --json` prints", async () => {
    const text = fc.string({ unit: "binary" }).map((each) => Buffer.from(each));
    const bytes = fc.oneof(
      text,
      fc.uint8Array().map((each) => Buffer.from(each)),
    );
    await fc.assert(
      fc.property(bytes, bytes, (put, value) => {
        fc.pre(put.length > 0);
        const keys = [{ ...fieldJson("key", put), ...fieldJson("value", value), lease: null }];
        expect(parseKeyList(printableJson({ revision: 2, keys })).puts).toEqual([{ put, value }]);
      }),
    );
  });

  it("skips keys with a lease or below snapshots/, and writes a repeated item once", () => {
    const { puts, skipped } = parseKeyList(
      listOf(
        { key: "locks/a/7", value: "", lease: "7" },
        { keyBase64: btoa("snapshots/a/\xff"), value: "" },
        { key: "snapshots/a/head", value: "{}" },
        { key: "snapshots", value: "kept" },
        { key: "snapshots", value: "kept" },
      ),
    );
    expect(puts.map(({ put }) => put.toString())).toEqual(["snapshots"]);
    expect(skipped).toEqual({ leased: 1, snapshots: 2 });
  });

  it.each([
    [{ key: "b", revision: 3 }, 'item 2 ("b") has no value'],
    [{ key: "b", value: null }, 'item 2 ("b") has no value'],
    [{ key: "b", lease: "7" }, 'item 2 ("b") has no value'],
    [{ value: "b" }, "item 2 has no key"],
    [{ key: "", value: "" }, "the key of item 2 is empty"],
    [{ key: "b", value: 8080 }, 'the value of item 2 ("b") is not a string'],
    [{ key: "b", value: "", ttl: 30 }, 'item 2 ("b") has the unknown field "ttl"'],
    [{ key: "b", value: "", valueBase64: "" }, 'has both "value" and "valueBase64"'],
    [{ key: "b", valueBase64: "plain text!" }, "is not valid base64"],
    [{ key: "b", value: "\ud800" }, "is not valid Unicode"],
    [{ keyBase64: btoa("a"), value: "2" }, 'item 2 ("a") repeats an earlier key'],
    ["b", "item 2 is not an object"],
  ])("refuses the item %j, and names it", (item, message) => {
    expect(() => parseKeyList(listOf({ key: "a", value: "1" }, item))).toThrow(message);
  });

  it.each([
    ['{"revision":2,"keys":[{"key":"a","value":""}\n{"error":"failed"}', "not valid JSON"],
    ['{"error":"no node responds\\nStart one."}', 'the error of a command: "no node responds"'],
    ['{"color":"blue"}', 'no list named "keys"'],
    ["[]", 'no list named "keys"'],
    [
      '{"keys":[{"key":"a","value":"1","value":"2"}]}',
      'item 1 repeats the field "value" in line 1',
    ],
    [
      '{"keys":[{"key":"a","value":""},{"key":"b","value":"",\n"k\\u0065y":"c","value":""}]}',
      'item 2 repeats the field "key" in line 2',
    ],
    ['{"keys":[{"key":"a","value":"","lease":"7","lease":null}]}', 'repeats the field "lease"'],
    ['{"keys":[{"key":"a","value":""}],"keys":[]}', 'the JSON repeats the field "keys"'],
  ])("refuses the text %j", (text, message) => {
    expect(() => parseKeyList(text)).toThrow(message);
  });

  it("accepts a field twice with the same value, and repeated fields inside a value's text", () => {
    const value = '{"a":1,"a":2}';
    const text = `{"keys":[{"key":"a","key":"a","value":${JSON.stringify(value)}}]}`;
    expect(parseKeyList(text).puts).toEqual([{ put: Buffer.from("a"), value: Buffer.from(value) }]);
  });

  it("refuses JSON that is nested too deeply to check", () => {
    expect(() => parseKeyList("[".repeat(50_000) + "]".repeat(50_000))).toThrow("levels deep");
  });
});

describe("toTransactions", () => {
  const lengths = (sizes: number[]) =>
    toTransactions(putsOf(...sizes), undefined).map(({ length }) => length);

  it("uses one transaction for up to 128 keys", () => {
    expect(lengths([])).toEqual([]);
    expect(lengths(Array(128).fill(12_000))).toEqual([128]);
    expect(lengths(Array(129).fill(1))).toEqual([128, 1]);
  });

  it.each([undefined, { name: "deploy", token: 9 }])(
    "divides exactly the transactions that exceed a request, with the lock %j",
    (lock) => {
      const counts = new Set<number>();
      for (let spare = 0; spare < 200; spare += 3) {
        const puts = putsOf(1_000, MAX_REQUEST_BYTES - 1_000 - spare);
        const encode = (success: typeof puts) => () =>
          toCommand({ type: "txn", request: fence(toTxn({ success }), lock) });
        const { length } = toTransactions(puts, lock);
        if (length === 1) expect(encode(puts)).not.toThrow();
        else expect(encode(puts)).toThrow();
        counts.add(length);
      }
      expect(counts).toEqual(new Set([1, 2]));
    },
  );

  it("refuses a key that exceeds a request by itself", () => {
    expect(() => lengths([1, MAX_REQUEST_BYTES, 1])).toThrow('the key "k1" and its value');
  });
});
