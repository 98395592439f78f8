/** Tests the work that observers add to a write. The simulator tests the rest of the services. */

import { describe, expect, it, vi } from "vitest";
import type { EtcdApi } from "../../../../../src/kv/etcd/api.ts";
import { ConcurrencyServices } from "../../../../../src/kv/etcd/server/concurrency.ts";
import { DEFAULT_CALL } from "../../../../../src/kv/etcd/server/failures.ts";
import type { RangeResponse } from "../../../../../src/formats/kv/messages.ts";
import { poolUserOf } from "../../../../../src/service/pool.ts";
import { FakeTime } from "../../../../support/client/fake-time.ts";
import { bytes, StoreFixture } from "../../../../support/etcd/store-fixture.ts";

describe("the observers of a limited name", () => {
  it("cost writes nothing beyond their share of a turn, and then report the latest", async () => {
    const time = new FakeTime();
    const fixture = new StoreFixture();
    const { store } = fixture;
    const range: EtcdApi["range"] = async (request) => store.range(request) as RangeResponse;
    const services = new ConcurrencyServices({ range } as EtcdApi, store, time.clock);
    const limits = { prefixes: [""], isReadOnly: true };
    const call = { ...DEFAULT_CALL, user: poolUserOf({ name: "monitor", limits }, "", () => {}) };
    const proclaim = (value: string): void => {
      fixture.put("e/1", value);
      services.publish(fixture.change.events);
    };
    proclaim("first");
    const seen = Array<string>(500).fill("");
    const observe = async (at: number): Promise<void> => {
      for await (const { kv } of services.observe({ name: bytes("e") }, call))
        seen[at] = Buffer.from(kv.value).toString();
    };
    for (const at of seen.keys()) void observe(at);
    const expectAllToSee = async (value: string): Promise<void> => {
      await vi.waitFor(async () => {
        await time.run(10);
        expect(new Set(seen)).toEqual(new Set([value]));
      });
    };
    await expectAllToSee("first");

    for (let count = 0; count < 100; count++) proclaim(String(count));
    const reads = vi.spyOn(store, "range");
    proclaim("unobserved");
    expect(reads.mock.calls.length).toBe(0);
    expect(services.isWatching).toBe(false);
    await expectAllToSee("unobserved");
    proclaim("last");
    await expectAllToSee("last");
  });
});
