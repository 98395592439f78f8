/** Tests how a pool divides a resource among clients, and what it reports. */

import { describe, expect, it } from "vitest";
import { describeShortage, Pool, poolUserOf } from "../../../src/service/pool.ts";

const LIMITS = { prefixes: [""], isReadOnly: true };

function createPool() {
  const log: string[] = [];
  const userOf = (certified: Parameters<typeof poolUserOf>[0], address = "10.0.0.1") =>
    poolUserOf(certified, address, (shortage) => log.push(describeShortage(shortage)));
  return { pool: new Pool(100, "watches"), log, userOf };
}

describe("Pool", () => {
  it("gives a limited name a quarter, from whichever address it connects", () => {
    const { pool, log, userOf } = createPool();
    const shop = { name: "shop", limits: LIMITS };
    pool.add(userOf(shop), 24);
    expect(pool.hasRoom(userOf(shop, "10.0.0.2"), 1)).toBe(true);
    expect(pool.hasRoom(userOf(shop, "10.0.0.2"), 2)).toBe(false);
    expect(pool.hasRoom(userOf({ name: "db", limits: LIMITS }), 25)).toBe(true);
    expect(pool.hasRoom(userOf({ name: "shop", limits: null }), 76)).toBe(true);
    expect(log).toEqual([expect.stringContaining('"shop", which holds 24 of at most 25 watches')]);
  });

  it("names the largest user if it is full, and not the client that it refuses", () => {
    const { pool, log, userOf } = createPool();
    pool.add(userOf({ name: "root", limits: null }), 30);
    pool.add(userOf(null, "10.0.0.7"), 70);
    expect(pool.hasRoom(userOf({ name: "shop", limits: LIMITS }), 1)).toBe(false);
    expect(log[0]).toContain("100 watches. The largest user is the address 10.0.0.7, with 70");
  });

  it("takes no room from others for what a limited name holds beyond its share", () => {
    const { pool, userOf } = createPool();
    const shop = userOf({ name: "shop", limits: LIMITS });
    pool.add(shop, 500);
    expect(pool.hasRoom(userOf(null), 75)).toBe(true);
    pool.remove(shop, 490);
    expect(pool.used).toBe(10);
  });
});
