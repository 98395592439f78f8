/**
 * Measures what a store without clients adds to the CPU time of log appends. A cluster with a store
 * and one without take turns under the same load.
 */
import type { BenchCluster } from "../cluster.ts";
import { measureCosts, sum } from "../costs.ts";
import { LibraryLoad } from "../library-load.ts";
import { childPids } from "../process-use.ts";
import { measurement, type RunResult, type ScenarioContext } from "../scenario.ts";
import { startStore } from "./start-store.ts";

/** The load. A turn lasts half of `--seconds`. */
export const IDLE_STORE_SETTINGS = { outstanding: 1_000, size: 100, warmUpTurns: 3, turns: 6 };

/** Runs the scenario `kv-idle` once. */
export async function measureIdleStore(context: ScenarioContext): Promise<RunResult> {
  const { cluster } = await startStore(context);
  await (await cluster.client()).kv.put("key", "value");
  const withStore = await prepareSide(cluster);
  const without = await prepareSide(await context.startCluster());
  const { outstanding, warmUpTurns, turns } = IDLE_STORE_SETTINGS;
  const sides = [withStore, without];
  for (let turn = -warmUpTurns; turn < turns; turn++, sides.reverse())
    for (const side of sides) {
      const {
        load,
        cluster: { pids, hosts },
      } = side;
      const before = load.count;
      const { cpuSeconds } = await measureCosts([...pids, ...pids.flatMap(childPids)], hosts, () =>
        load.run(outstanding, context.seconds / 2, 0),
      );
      if (turn < 0) continue;
      side.entries += load.count - before;
      side.nodeSeconds += sum(cpuSeconds.slice(0, pids.length));
      side.serviceSeconds += sum(cpuSeconds.slice(pids.length));
    }
  const [withUs = NaN, withoutUs = NaN] = [withStore, without].map(
    (side) => (1e6 * (side.nodeSeconds + side.serviceSeconds)) / side.entries,
  );
  const servicePercent = (100 * withStore.serviceSeconds) / withStore.nodeSeconds;
  const measurements = [
    measurement("CPU added", 100 * (withUs / withoutUs - 1), "%"),
    measurement("CPU per entry with a store", withUs, "µs"),
    measurement("CPU per entry without a store", withoutUs, "µs"),
    measurement("CPU of the services / of the nodes", servicePercent, "%"),
  ];
  return {
    measurements,
    verified: (await withStore.load.verify()) + (await without.load.verify()),
  };
}

async function prepareSide(cluster: BenchCluster) {
  const load = new LibraryLoad([await cluster.client()], IDLE_STORE_SETTINGS.size);
  return { cluster, load, entries: 0, nodeSeconds: 0, serviceSeconds: 0 };
}
