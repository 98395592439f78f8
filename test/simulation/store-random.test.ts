/** Runs whole simulations in which the key-value store meets all kinds of faults. */

import { describe, expect, it } from "vitest";
import { STORE_EVENTS } from "../support/simulator/store-servers.ts";
import { runSeed, SwarmStats } from "../support/simulator/swarm.ts";

/** These seeds are fast, and include one of the few in which a trim overtakes a server. */
const FIRST_SEED = 47;
const MIN_SEEDS = Number(process.env["RAFT_SEEDS"] ?? 3);
/** The number of further seeds that may run until each event has occurred. */
const MAX_EXTRA_SEEDS = 20;
const OPTIONS = { nodes: 3, elections: 40, quiet: true, store: true };

describe("the key-value store under random faults", () => {
  it(
    "is linearizable, delivers each change to its watches, and expires only abandoned leases",
    { timeout: 600_000 },
    async () => {
      const stats = new SwarmStats();
      const missingEvents = () => STORE_EVENTS.filter((event) => !stats.storeEvents.has(event));
      while (stats.seeds < MIN_SEEDS + (missingEvents().length > 0 ? MAX_EXTRA_SEEDS : 0))
        expect(stats.add(await runSeed(FIRST_SEED + stats.seeds, OPTIONS))).toBeNull();
      expect(missingEvents()).toEqual([]);
    },
  );
});
