/** Tests the checks that keep `raft kv import --sync` inside its prefix. */

import { describe, expect, it } from "vitest";
import { toKeyString } from "../../../../../src/formats/kv/keys.ts";
import {
  type Change,
  checkDeletions,
  checkListForPrefix,
} from "../../../../../src/kv/commands/import/difference.ts";
import {
  type CheckedList,
  parseKeyList,
} from "../../../../../src/kv/commands/import/list-items.ts";

function listOf(prefix: string | null, ...keys: string[]): CheckedList {
  return parseKeyList(JSON.stringify({ prefix, keys: keys.map((key) => ({ key, value: "" })) }));
}

function deletionOf(text: string): Change {
  const key = toKeyString(Buffer.from(text));
  return { type: "delete", key, value: null, previous: "", ifRevision: 1 };
}

describe("checkListForPrefix", () => {
  it.each(["app", "app/v2", "café", "cafe\u0301", "設定", "𠮷"])(
    "accepts the prefix %j only if the list states it",
    (prefix) => {
      const check = (stated: string | null) => () =>
        checkListForPrefix(listOf(stated, `${prefix}/a`), prefix);
      for (const stated of [null, "", `${prefix}/`]) expect(check(stated)).toThrow("separator");
      expect(check(prefix)).not.toThrow();
    },
  );

  it.each(["app/", "app.", "app:", "app-", "app_", ""])("accepts the prefix %j", (prefix) => {
    expect(() => checkListForPrefix(listOf(null, `${prefix}a`), prefix)).not.toThrow();
  });
});

describe("checkDeletions", () => {
  const key = "prod/café/a";
  const consul = { keys: [{ key, flags: 0, value: "" }] };
  const etcd = { kvs: [{ key: Buffer.from(key).toString("base64"), value: btoa("1") }] };

  it.each([
    ["raft", { keys: [{ key, value: "" }] }],
    ["Consul", consul],
    ["etcd", etcd],
  ])("allows only deletions inside the prefix that a list of %s states", (_, json) => {
    const list = parseKeyList(JSON.stringify({ ...json, prefix: "prod/café/" }));
    const inside = deletionOf("prod/café/old");
    expect(() => checkDeletions(list, "prod/", [inside])).not.toThrow();
    expect(() => checkDeletions(list, "prod/", [inside, deletionOf("prod/pay/a")])).toThrow(
      'is for the prefix "prod/café/", but --sync "prod/" would delete "prod/pay/a"',
    );
  });

  it.each([
    ["states no prefix", listOf(null, "prod/shop/a")],
    ["has renamed keys", listOf("staging/", "prod/shop/a")],
    ["has a further key outside its prefix", listOf("prod/shop/", "prod/shop/a", "prod/pay/a")],
  ])("allows any deletion if the list %s", (_, list) => {
    expect(() => checkDeletions(list, "prod/", [deletionOf("prod/old")])).not.toThrow();
  });
});
