/** Tests the quota of a store, and commands in two parts. */

import { describe, expect, it } from "vitest";
import { MAX_PENDING_PARTS, PART_TIMEOUT_MS } from "../../../../src/etcd/store/pending-parts.ts";
import { encodeCommand, type StoreCommand } from "../../../../src/protocol/kv/commands.ts";
import { putRequest, StoreFixture } from "../../../support/etcd/store-fixture.ts";

describe("the quota", () => {
  it("is 512 MB in a new store", () => {
    expect(new StoreFixture().store.quotaBytes).toBe(512e6);
  });

  it("cannot fall below the data, and survives a snapshot", () => {
    const fixture = new StoreFixture();
    fixture.put("a");
    fixture.apply({ type: "setQuota", quotaBytes: 101 });
    expect(fixture.apply({ type: "setQuota", quotaBytes: 100 })).toBe("noSpace");
    fixture.reload();
    expect([fixture.store.quotaBytes, fixture.put("b")]).toEqual([101, "noSpace"]);
  });
});

describe("a command in two parts", () => {
  function split(digest: bigint, command: StoreCommand) {
    const encoded = encodeCommand(command);
    return {
      first: { type: "firstPart", digest, bytes: encoded.subarray(0, -1) },
      last: { type: "lastPart", digest, bytes: encoded.subarray(-1) },
    } as const;
  }
  const a = split(-(2n ** 63n), { type: "put", request: putRequest("a", "1") });
  const b = split(2n, { type: "put", request: putRequest("b", "2") });

  it("takes effect once, at its last part, despite other parts and a snapshot in between", () => {
    const fixture = new StoreFixture();
    for (const part of [a.first, b.first, b.first]) fixture.apply(part);
    fixture.reload();
    expect(fixture.list()).toEqual([]);
    for (const part of [b.last, a.last, b.last]) fixture.apply(part);
    expect(fixture.apply(a.last)).toBe("tooManyRequests");
    expect([fixture.list(), fixture.store.revision]).toEqual([["a=1", "b=2"], 4]);
  });

  it.each([PART_TIMEOUT_MS, -PART_TIMEOUT_MS])("is dropped after %d ms", (elapsedMs) => {
    const fixture = new StoreFixture();
    fixture.apply(a.first);
    fixture.timeMs += elapsedMs;
    fixture.put("other");
    expect(fixture.apply(a.last)).toBe("tooManyRequests");
  });

  it("is dropped if too many newer ones are pending", () => {
    const fixture = new StoreFixture();
    fixture.apply(a.first);
    for (let count = 0; count < MAX_PENDING_PARTS; count++) fixture.apply(b.first);
    expect(fixture.apply(a.last)).toBe("tooManyRequests");
  });

  it("cannot change the quota, because no node has checked the sender's key", () => {
    const fixture = new StoreFixture();
    const { first, last } = split(1n, { type: "setQuota", quotaBytes: 2e9 });
    fixture.apply(first);
    expect([fixture.apply(last), fixture.store.quotaBytes]).toEqual(["requestTooLarge", 512e6]);
  });
});
