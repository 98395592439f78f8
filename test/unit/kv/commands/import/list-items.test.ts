/** Tests how `raft kv import` checks a list of keys, and divides it into transactions. */

import * as fc from "fast-check";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { parseKeyList } from "../../../../../src/kv/commands/import/list-items.ts";
import { toTransactions } from "../../../../../src/kv/commands/import/list-transactions.ts";
import { fieldJson } from "../../../../../src/client/json.ts";
import { printableJson } from "../../../../../src/base/text.ts";
import { toCommand, toTxn } from "../../../../../src/client/kv/conversions.ts";
import { fence } from "../../../../../src/client/kv/fencing.ts";
import type { HeldLock } from "../../../../../src/client/lock/keys.ts";
import { MAX_REQUEST_BYTES } from "../../../../../src/formats/kv/limits.ts";

const listOf = (...keys: unknown[]) => JSON.stringify({ keys });
const valuesOf = (...sizes: number[]) =>
  new Map(sizes.map((size, n) => [`k${n}`, "v".repeat(size)]));
const parse = (json: unknown) => Object.fromEntries(parseKeyList(JSON.stringify(json)).values);

/** Returns the operations of all transactions. */
function takeAll(values: ReadonlyMap<string, string>, lock: HeldLock | undefined) {
  const { count, remaining } = toTransactions(writesOf(values), lock);
  const all = Iterator.from(remaining).toArray();
  expect(all).toHaveLength(count);
  return all.map(({ success }) => success);
}

function writesOf(values: ReadonlyMap<string, string>) {
  return () => values.entries().map(([key, value]) => ({ key, value }));
}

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
        const { values } = parseKeyList(printableJson({ revision: 2, keys }));
        expect(takeAll(values, undefined)).toEqual([[{ put, value }]]);
      }),
    );
  });

  it("skips keys with a lease or a reserved prefix, and writes a repeated item once", () => {
    const { values, skipped } = parseKeyList(
      listOf(
        { key: "locks/a/7", value: "", lease: "7" },
        { key: "locks/b/8", value: "" },
        { keyBase64: btoa("snapshots/a/\xff"), value: "" },
        { key: "snapshots/a/head", value: "{}" },
        { key: "snapshots", value: "kept" },
        { key: "snapshots", value: "kept" },
      ),
    );
    expect([...values.keys()]).toEqual(["snapshots"]);
    expect(skipped).toEqual({ leased: 1, locks: 1, snapshots: 2 });
  });

  it("treats a field that is null as absent", () => {
    const none = { key: null, keyBase64: null, value: null, valueBase64: null, flags: null };
    const keys = [
      { ...none, key: "a", value: "blue", ttl: null },
      { ...none, keyBase64: btoa("b"), valueBase64: btoa("red") },
    ];
    expect(parse({ keys, kvs: null })).toEqual({ a: "blue", b: "red" });
  });

  it.each([
    ["0", 0],
    ['"0"', 0],
    ["9223372036854775807", 1],
    ["-1", 1],
    ['"694d7a"', 1],
  ])("counts the lease %s as %i leases", (id, leased) => {
    for (const list of ["keys", "kvs"]) {
      const text = `{"${list}":[{"key":"blue","value":"blue","lease":${id}}]}`;
      expect(parseKeyList(text).skipped.leased).toBe(leased);
    }
  });

  it("decodes values only if the items have Consul's flags", () => {
    const item = { key: "blue", value: btoa("red") };
    expect(parse({ keys: [item] })).toEqual({ blue: item.value });
    const items = [
      { ...item, flags: 0 },
      { key: "folder/", flags: 0, value: null },
    ];
    for (const json of [items, { keys: items }])
      expect(parse(json)).toEqual({ blue: "red", "folder/": "" });
    expect(parse([])).toEqual({});
  });

  it("recognizes the same key as text and in base64", () => {
    const keys = [
      { key: "grün", value: "1" },
      { keyBase64: Buffer.from("grün").toString("base64"), value: "2" },
    ];
    expect(() => parse({ keys })).toThrow('item 2 ("grün") repeats an earlier key');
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
    [{ key: "b", value: "", lease: false }, 'the lease of item 2 ("b") is not an ID'],
    [{ key: "b", value: "", flags: 0 }, 'item 1 ("a") has no number there'],
    ["b", "item 2 is not an object"],
  ])("refuses the item %j, and names it", (item, message) => {
    expect(() => parseKeyList(listOf({ key: "a", value: "1" }, item))).toThrow(message);
  });

  it.each([
    ['{"revision":2,"keys":[{"key":"a","value":""}\n{"error":"failed"}', "not valid JSON"],
    ['{"error":"no node responds\\nStart one."}', 'the error of a command: "no node responds"'],
    ['{"keys":[{"key":"a","value":"1",{"key":"b","value":"2"}]}', "not valid JSON"],
    ['{"color":"blue"}', 'no list named "keys"'],
    ['[{"key":"a","value":"blue"}]', "could be text or base64"],
    ['[{"key":"a","flags":0}]', "no item of Consul's list has a value"],
    ['[{"key":"a","flags":0,"value":"red"}]', "is not valid base64"],
    ['[{"key":"a","flags":0,"value":"","value":"blue"}]', 'item 1 repeats the field "value"'],
    ['{"kvs":[{"key":"YQ=="},{"key":"Yg==","value":""}]}', "as after --keys-only"],
    ['{"kvs":[{"key":"app/a","value":"blue"}]}', "the key of item 1 is not valid base64"],
    ['{"kvs":[],"keys":[]}', 'both "keys" and "kvs"'],
    ['{"header":{"revision":1}}', "etcd has returned no keys"],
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

  it.each([
    ['<<<<<<< HEAD\n"value": "secret"}]}', /line 3, column 1: .* merge conflict/],
    ['"value": "secret"\n=======\n}]}', /line 4, column 1: .* merge conflict/],
    ['"value": "secret" // secret\n}]}', /line 3, column 19: .* comments/],
    ['# secret\n"value": ""}]}', /line 3, column 1: .* comments/],
    ['"value": "secret",\r\n}]}', /line 3, column 18: .* extra comma/],
    ['"value": "secret"},\n]}', /line 3, column 19: .* extra comma/],
    ['"value": "secret"}\n{}]}', /line 3, column 19: a comma .* missing/],
    ['"value": secret}]}', /line 3, column 10: .* double quotes/],
    ['"value": "C:\\secret"}]}', /line 3, column 10: .* invalid escape/],
    ['"value": "secret\n"}]}', /line 3, column 10: .* no closing quote/],
    ['"value": "secret"}\n', /line 3, column 19: it ends before/],
    ['"value": "secret"}\n{"error":"failed"}', /line 3, column 19: it ends before/],
    ['"value": "secret"}]}\n{"keys": []}', /line 4, column 1: more text/],
  ])("names the line and the cause, but no value, if a list ends with %j", (end, message) => {
    const read = () => parseKeyList(`{"keys": [{\n"key": "a",\n${end}`);
    expect(read).toThrow(message);
    expect(read).not.toThrow("secret");
  });

  it("reports a syntax error for exactly the texts that JSON.parse refuses", async () => {
    const list = '{"keys":[{"key":"a\\u00e9\\n","value":"","version":-10.5e+3,"lease":null}]}';
    const insertion = fc.string({
      unit: fc.constantFrom(...'{}[]",:\\/*-+.0eu \t\n\0\v\xa0\u2028\ufeff'.split("")),
      maxLength: 2,
    });
    const messageOf = (read: () => unknown): string => {
      try {
        return (read(), "");
      } catch (error) {
        return String(error);
      }
    };
    await fc.assert(
      fc.property(fc.nat(list.length), fc.nat(2), insertion, (position, removed, inserted) => {
        const text = list.slice(0, position) + inserted + list.slice(position + removed);
        const isRefused = messageOf(() => parseKeyList(text)).includes("not valid JSON in line");
        expect(isRefused).toBe(messageOf(() => JSON.parse(text)) !== "");
      }),
      { numRuns: 5_000 },
    );
  });

  it("counts etcd's header as no further list", () => {
    const text = '{"header":{"revision":2},"kvs":[{"key":"YQ==","value":"YQ=="}],"count":1}';
    expect(parseKeyList(text).omissions.unreadField).toBeNull();
  });

  it("accepts a field twice with the same value, and repeated fields inside a value's text", () => {
    const value = '{"a":1,"a":2}';
    const text = `{"keys":[{"key":"a","key":"a","value":${JSON.stringify(value)}}]}`;
    expect(parseKeyList(text).values).toEqual(new Map([["a", value]]));
  });

  it("refuses JSON that is nested too deeply to check", () => {
    expect(() => parseKeyList("[".repeat(50_000) + "]".repeat(50_000))).toThrow("levels deep");
  });
});

describe("toTransactions", () => {
  const lengths = (sizes: number[]) =>
    takeAll(valuesOf(...sizes), undefined).map(({ length }) => length);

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
        const values = valuesOf(1_000, MAX_REQUEST_BYTES - 1_000 - spare);
        const transactions = takeAll(values, lock);
        const puts = transactions.flat();
        const encode = (success: typeof puts) => () =>
          toCommand({ type: "txn", request: fence(toTxn({ success }), lock) });
        const { length } = transactions;
        if (length === 1) expect(encode(puts)).not.toThrow();
        else expect(encode(puts)).toThrow();
        counts.add(length);
      }
      expect(counts).toEqual(new Set([1, 2]));
    },
  );

  it.each([
    [undefined, 128, 1, 1],
    [{ name: "deploy", token: 9 }, 127, 1, 1],
    [{ name: "deploy", token: 9 }, 128, 1, 2],
    [undefined, 100, 7_860, 2],
  ])(
    "leaves room for conditions, with the lock %j and %i keys of %i bytes",
    (lock, length, keyBytes, expected) => {
      const writes = Array.from({ length }, (_, n) => ({
        key: `${n}`.padStart(keyBytes, "k"),
        value: null,
        ifRevision: 7,
      }));
      const { count, remaining } = toTransactions(() => writes, lock);
      expect(count).toBe(expected);
      for (const transaction of Iterator.from(remaining))
        toCommand({ type: "txn", request: fence(toTxn(transaction), lock) });
    },
  );

  it("makes the bytes of a transaction only when it is taken", () => {
    const from = vi.spyOn(Buffer, "from");
    onTestFinished(() => from.mockRestore());
    const keys = Array.from({ length: 1_000 }, (_, n) => ({ key: `k${n}`, value: "v" }));
    const { remaining } = toTransactions(writesOf(parseKeyList(listOf(...keys)).values), undefined);
    expect(from).not.toHaveBeenCalled();
    remaining.next();
    expect(from).toHaveBeenCalledTimes(2 * 128);
  });

  it("refuses a key that exceeds a request by itself, before any transaction is taken", () => {
    const values = valuesOf(...Array(200).fill(1), MAX_REQUEST_BYTES, 1);
    expect(() => toTransactions(writesOf(values), undefined)).toThrow(
      'the key "k200" and its value',
    );
  });
});
