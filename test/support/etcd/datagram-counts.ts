/** Counts the datagrams that a request to the key-value store causes in a simulated cluster. */

import type { SimulatedKvFixture } from "./simulated-kv-fixture.ts";

/** The number of calls before the measurement, and the number of calls that it covers. */
const CALLS = 100;

/** Returns the rounded number of datagrams on each link for one of many consecutive calls. */
export async function countDatagrams(
  { sim, program }: SimulatedKvFixture,
  call: () => Promise<unknown>,
): Promise<Record<string, number>> {
  for (let i = 0; i < CALLS; i++) await sim.wait(call());
  const roles = new Map([
    [program.simClient.host, "client"],
    [sim.scenario.leader()!.host, "leader"],
  ]);
  const totals = new Map<string, number>();
  sim.scenario.cluster.network.recorder = (from, to) => {
    const link = [from, to].map(({ host }) => roles.get(host) ?? "follower").join(" > ");
    totals.set(link, (totals.get(link) ?? 0) + 1);
  };
  for (let i = 0; i < CALLS; i++) await sim.wait(call());
  const counts = [...totals].map(([link, total]) => [link, Math.round(total / CALLS)] as const);
  return Object.fromEntries(counts.filter(([, count]) => count > 0));
}
