/** Tests replication over links that are slower than the clients. All times are simulated. */

import { describe, expect, it } from "vitest";
import { SMALL_LOG_LIMITS } from "../support/simulator/plan.ts";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

const BYTES_PER_MS = 1_000;
const SESSIONS = 48;
const ENTRIES_PER_SESSION = 16;
const ENTRY_BYTES = 900;

describe("a leader whose two followers share its link of 8 Mbit/s", () => {
  it("uses most of the bandwidth for new entries", async () => {
    const limits = {
      ...SMALL_LOG_LIMITS,
      minSegmentBytes: 1 << 20,
      maxSegmentBytes: 1 << 20,
      maxCacheBytes: 1 << 20,
      cachePageBytes: 1 << 16,
    };
    const fixture = await ScenarioFixture.bootstrapped({ limits });
    const { cluster } = fixture;
    const client = await fixture.connectClient();
    const quality = { ...cluster.network.quality, bytesPerMs: BYTES_PER_MS };
    for (const from of cluster.machines.values())
      for (const to of cluster.machines.values())
        cluster.network.setQuality(from.host, to.host, quality);

    const startMs = cluster.nowMs;
    const writers = Array.from({ length: SESSIONS }, async () => {
      const session = client.session();
      for (let i = 0; i < ENTRIES_PER_SESSION; i++) await session.send(new Uint8Array(ENTRY_BYTES));
    });
    await fixture.waitFor("all entries are committed", Promise.all(writers));
    const capacityBytes = (cluster.nowMs - startMs) * (BYTES_PER_MS / 2);
    expect((SESSIONS * ENTRIES_PER_SESSION * ENTRY_BYTES) / capacityBytes).toBeGreaterThan(0.6);
  });
});
