/** Tests the quota of a store. */

import { describe, expect, it } from "vitest";
import { StoreFixture } from "../../../support/etcd/store-fixture.ts";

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
