/** Tests the bounds on the results that a server retains for `client.kv`. */

import { describe, expect, it } from "vitest";
import {
  GENERATION_BYTES,
  GENERATION_RESULTS,
  RecentResults,
} from "../../../../src/etcd/server/recent-results.ts";
import { MISSING_KEY } from "../../../../src/etcd/store/key-space.ts";
import { systemClock } from "../../../../src/os/clock.ts";

const header = { clusterId: 0n, memberId: 0n, revision: 7, raftTerm: 0 };

describe("RecentResults", () => {
  it.each([
    ["number", GENERATION_RESULTS, null],
    ["size", 32, { ...MISSING_KEY, value: new Uint8Array(GENERATION_BYTES / 32) }],
  ])("retains at least one generation and at most two, by %s", (_, generation, prevKv) => {
    const results = new RecentResults(systemClock);
    for (let index = 1; index <= 2 * generation; index++) results.add(index, { header, prevKv });
    expect(results.get(1)).toBeDefined();
    results.add(2 * generation + 1, "noSpace");
    expect(results.get(generation)).toBeUndefined();
    expect(results.get(generation + 1)).toBeDefined();
  });
});
