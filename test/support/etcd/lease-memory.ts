/**
 * Prints the bytes of heap that one lease takes on a new leader that is writing a snapshot. It is a
 * program of its own, so that the heap has no objects of other tests.
 */

import { heapStats } from "bun:jsc";
import type { Clock } from "../../../src/base/os/clock.ts";
import { TICK_MS } from "../../../src/kv/leases/lease-timers.ts";
import { Lessor } from "../../../src/kv/leases/lessor.ts";
import type { StoreReplica } from "../../../src/kv/replica/replica.ts";
import { StoreFixture } from "./store-fixture.ts";

const COUNT = 125_000;

function heapBytes(): number {
  Bun.gc(true);
  return heapStats().heapSize;
}

const fixture = new StoreFixture();
const { store } = fixture;
const emptyBytes = heapBytes();
const caller = { name: "a-client-with-a-certificate.example.com", prefixes: [] };
for (let count = 0; count < COUNT; count++)
  fixture.apply({ type: "grant", id: 0n, ttl: 60, caller });
const clock = { monotonicMs: () => 0, wallMs: () => fixture.timeMs } as Clock;
const takeover = { term: 2, sinceIndex: fixture.index, availableAtMs: 0 };
const lessor = new Lessor(clock, { store } as StoreReplica, takeover);
while (lessor.tick() < TICK_MS);
const contents = store.contents();
const usedBytes = heapBytes() - emptyBytes;
// Use both objects after the measurement, so that it includes them.
lessor.close();
process.stdout.write(String(Math.round(usedBytes / contents.leases.length)));
