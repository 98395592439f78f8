/** Tests the rules for limited certificates that need no state. */

import { describe, expect, it } from "vitest";
import { authorize } from "../../../../src/service/tls/authorize.ts";
import { decodeJson } from "../../../../src/kv/etcd/transport/codecs.ts";
import { type Method, METHODS } from "../../../../src/kv/etcd/transport/methods.ts";
import type { CertifiedClient } from "../../../../src/service/tls/clients.ts";
import type { AccessLimits } from "../../../../src/service/tls/limits.ts";
import {
  bytes,
  op,
  rangeRequest,
  StoreFixture,
  succeeded,
  txnRequest,
} from "../../../support/etcd/store-fixture.ts";

function clientWith(limits: AccessLimits | null): CertifiedClient & { lines: string[] } {
  const lines: string[] = [];
  const report: CertifiedClient["report"] = (outcome, kind, describe) =>
    void lines.push(`${outcome} ${kind}: ${describe()}`);
  return { name: "app", limits, lines, report };
}

/** Lists the methods that a client may call with an empty request. */
function allowedMethods(limits: AccessLimits): string[] {
  return Object.values<Method>(METHODS)
    .filter(({ qualifiedName, request }) =>
      authorize(clientWith(limits), qualifiedName, decodeJson(request, "{}")),
    )
    .map(({ name }) => name);
}

describe("authorize", () => {
  it("allows only the methods without keys if the keys are outside the prefixes", () => {
    expect(allowedMethods({ prefixes: ["a"], isReadOnly: false }).join(" ")).toBe(
      "Txn Watch LeaseGrant LeaseRevoke LeaseKeepAlive LeaseTimeToLive LeaseLeases MemberList Status Alarm AuthStatus UserList RoleList Check Watch",
    );
  });

  it("allows a read-only client no method that changes anything", () => {
    expect(allowedMethods({ prefixes: [""], isReadOnly: true }).join(" ")).toBe(
      "Range RangeStream Txn Watch LeaseTimeToLive LeaseLeases MemberList Status Alarm Leader Observe AuthStatus UserList RoleList Check Watch",
    );
  });

  it("denies a method that has no rule, but only to a limited client", () => {
    expect(authorize(clientWith({ prefixes: [""], isReadOnly: false }), "KV/Future", {})).toBe(
      false,
    );
    expect(authorize(clientWith(null), "KV/Future", {})).toBe(true);
  });

  it("denies changing an alarm, and observing an election outside the prefixes", () => {
    const client = clientWith({ prefixes: ["app/"], isReadOnly: false });
    expect(authorize(client, "Maintenance/Alarm", { action: 2 })).toBe(false);
    const mayObserve = (name: string) =>
      authorize(client, "Election/Observe", { name: bytes(name) });
    expect(["app", "app/x", "ap", "apple", ""].map(mayObserve)).toEqual([
      true,
      true,
      false,
      false,
      false,
    ]);
  });

  it("allows a range across adjacent prefixes, but not across a gap", () => {
    const client = clientWith({ prefixes: ["b", "a", "d"], isReadOnly: true });
    expect(authorize(client, "KV/Range", rangeRequest("a", "c"))).toBe(true);
    expect(authorize(client, "KV/Range", rangeRequest("a", "e"))).toBe(false);
    expect(client.lines).toEqual([
      "refused KV/Range: was denied a call of KV/Range, because it may not read keys from a before e",
    ]);
  });

  it("logs the deletions in any branch, and no values", () => {
    const client = clientWith(null);
    authorize(
      client,
      "KV/Txn",
      txnRequest([op.put("k", "secret"), op.delete("a")], [op.txn([op.delete("b", "c")])]),
    );
    authorize(client, "Lock/Unlock", { key: bytes("d") });
    expect(client.lines).toEqual([
      "destructive range: asked to delete a and prefix b",
      "destructive key: asked to delete d",
    ]);
  });

  it("keeps a limited client from choosing the ID of a lease that the store has granted", () => {
    const { id } = succeeded(new StoreFixture().apply({ type: "grant", id: 0n, ttl: 5 }));
    const client = clientWith({ prefixes: ["a"], isReadOnly: false });
    const mayChoose = (each: bigint) => authorize(client, "Lease/LeaseGrant", { id: each });
    expect([0n, 7n, id].map(mayChoose)).toEqual([true, true, false]);
  });
});
