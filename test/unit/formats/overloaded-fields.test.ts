/**
 * Pins the meanings that src/formats/README.md lists under "Meanings inside other fields". Commit
 * c5072ebe (release 4.0.0) wrote each expected value, so never change one.
 */

import type { X509Certificate } from "node:crypto";
import { describe, expect, it, vi } from "vitest";
import type { KvClient, KvEntry } from "../../../src/client/kv/types.ts";
import { HTTP_HOLDER_PREFIX, renewLock } from "../../../src/client/lock/by-token.ts";
import { decodeCommand, encodeCommand } from "../../../src/formats/kv/commands.ts";
import {
  isKeptLease,
  isPutLeaseOf,
  mayBePutLease,
  putLeaseId,
} from "../../../src/formats/kv/put-leases.ts";
import { LARGE_PAGE_LIMIT, type StoreQuery } from "../../../src/formats/kv/queries.ts";
import { decodeQueries, encodeQueries } from "../../../src/formats/kv/query-codec.ts";
import { ORPHAN_DELAY_MS, OrphanLeases } from "../../../src/kv/leases/orphans.ts";
import { createSerial, lifetimeOf } from "../../../src/service/tls/serials.ts";
import { bytes, StoreFixture, succeeded } from "../../support/etcd/store-fixture.ts";
import { stub } from "../../support/stub.ts";

const toHex = (content: Uint8Array): string => Buffer.from(content).toString("hex");
const fromHex = (hex: string): Uint8Array => new Uint8Array(Buffer.from(hex, "hex"));

describe("the mark of a put in a lease ID", () => {
  const KEY = bytes("services/web/a");
  const RANDOM = 0x1f_edcb_a987_6543;

  it.each([
    { id: 0x5120d9dba9876543n, isKept: false },
    { id: 0x7120d9dba9876543n, isKept: true },
  ])("is written and recognized if isKept is $isKept", ({ id, isKept }) => {
    expect(putLeaseId(KEY, RANDOM, isKept).toString(16)).toBe(id.toString(16));
    expect([mayBePutLease(id), isPutLeaseOf(id, KEY), isKeptLease(id)]).toEqual([
      true,
      true,
      isKept,
    ]);
    expect(isPutLeaseOf(id, bytes("services/web/b"))).toBe(false);
  });
});

describe("the revocation of a lease by a caller without rights", () => {
  const COMMAND = "0e0000070007";

  function storeWithLease(): StoreFixture {
    const fixture = new StoreFixture();
    fixture.apply({ type: "grant", id: 7n, ttl: 60 });
    return fixture;
  }

  it("is what the leader writes for an orphan", () => {
    const orphans = new OrphanLeases(storeWithLease().store, () => false);
    orphans.add([7n], 0);
    expect(
      orphans
        .nextBatch(2 * ORPHAN_DELAY_MS)
        .map(encodeCommand)
        .map(toHex),
    ).toEqual([COMMAND]);
  });

  it("removes the lease only if it has no key", () => {
    const fixture = storeWithLease();
    fixture.put("a", "1", { lease: 7n });
    fixture.apply(decodeCommand(fromHex(COMMAND)));
    expect(fixture.list()).toEqual(["a=1"]);
    fixture.delete("a");
    expect(fixture.store.lease(7n)).not.toBeNull();
    fixture.apply(decodeCommand(fromHex(COMMAND)));
    expect(fixture.store.lease(7n)).toBeNull();
  });
});

describe("the limit that asks for a large page", () => {
  const QUERIES = "000161016200808080802000";

  it("is written", () => {
    const range = { key: bytes("a"), rangeEnd: bytes("b"), revision: 0, keysOnly: false };
    const queries = encodeQueries([{ type: "range", ...range, limit: LARGE_PAGE_LIMIT }]);
    expect(toHex(queries)).toBe(QUERIES);
  });

  it("gets a page of up to 1 MiB, which a limit of one less does not", () => {
    const fixture = new StoreFixture();
    for (let number = 10; number < 30; number++) fixture.put(`a${number}`, "x".repeat(100_000));
    const [query] = decodeQueries(fromHex(QUERIES)) as [StoreQuery<"range">];
    const keysInPage = (limit: number) =>
      succeeded(fixture.store.readPage({ ...query, limit })).kvs.length;
    expect([keysInPage(query.limit), keysInPage(query.limit - 1)]).toEqual([10, 3]);
  });
});

describe("the words in the value of an HTTP client's lock", () => {
  const VALUE = "an HTTP client of ana@lab-07";

  function renew(value: string): Promise<number | null> {
    const holder = stub<KvEntry>({ key: "locks/job/7", value, lease: "7", createRevision: 5 });
    const kv = stub<KvClient>({
      readRanges: vi.fn().mockResolvedValue({ results: [{ entries: [holder] }] }),
      renewLease: vi.fn().mockResolvedValue({ ttlMs: 10_000 }),
    });
    return renewLock(kv, { name: "job", token: 5 });
  }

  it("are written", () => expect(`${HTTP_HOLDER_PREFIX}ana@lab-07`).toBe(VALUE));

  it("let a gateway renew the lock", async () =>
    expect([await renew(VALUE), await renew("ana@lab-07")]).toEqual([10_000, null]));
});

describe("the lifetime in a serial number", () => {
  const SERIAL = "411FE0076A700ABABABABABABA79A0D8";
  const LIFETIME_MS = 90 * 86_400_000;

  it("is written", () =>
    expect(createSerial((count) => new Uint8Array(count).fill(0xab), LIFETIME_MS)).toBe(SERIAL));

  it("is read", () => {
    const dates = { validFromDate: new Date(0), validToDate: new Date(2e12) };
    expect(lifetimeOf(stub<X509Certificate>({ serialNumber: SERIAL, ...dates }))).toBe(LIFETIME_MS);
  });
});
