/** Tests the checks that the store repeats when it applies a command of a limited client. */

import { describe, expect, it } from "vitest";
import { op, putRequest, StoreFixture, txnRequest } from "../../../support/etcd/store-fixture.ts";

const APP = { name: "app", prefixes: ["app/"] };

describe("a command with a caller", () => {
  it("is denied a revocation if a foreign key was attached after the server's check", () => {
    const fixture = new StoreFixture();
    fixture.apply({ type: "grant", id: 1n, ttl: 60, caller: APP });
    fixture.put("app/a", "", { lease: 1n });
    const revoke = { type: "revoke", id: 1n, caller: APP } as const;
    expect(fixture.store.permits(revoke)).toBe(true);
    fixture.put("other", "", { lease: 1n });
    expect(fixture.apply(revoke)).toBe("permissionDenied");
    expect(fixture.list()).toEqual(["app/a=", "other="]);
    fixture.delete("other");
    fixture.apply(revoke);
    expect(fixture.list()).toEqual([]);
  });

  it("is denied a lease that another client has granted after the server's check", () => {
    const fixture = new StoreFixture();
    const put = {
      type: "put",
      request: putRequest("app/a", "", { lease: 1n }),
      caller: APP,
    } as const;
    const request = txnRequest([], [op.txn([op.put("app/a", "", { lease: 1n })])]);
    expect(fixture.store.permits(put)).toBe(true);
    fixture.apply({ type: "grant", id: 1n, ttl: 60 });
    expect(fixture.apply(put)).toBe("permissionDenied");
    expect(fixture.apply({ type: "txn", request, caller: APP })).toBe("permissionDenied");
  });

  it("owns its lease after a renewal and a snapshot", () => {
    const fixture = new StoreFixture();
    fixture.apply({ type: "grant", id: 1n, ttl: 60, caller: APP });
    fixture.apply({ type: "renew", id: 1n });
    fixture.reload();
    expect(fixture.store.lease(1n)?.owner).toBe("app");
  });
});
