/** Provides a simulated cluster with production sizes and timings, whose links can be slow. */

import { sleep } from "../../../src/base/os/clock.ts";
import { SNAPSHOT_LIMITS } from "../../../src/formats/snapshots.ts";
import { DEFAULT_CALL } from "../../../src/kv/etcd/server/failures.ts";
import { DEFAULT_TIMINGS } from "../../../src/node/types.ts";
import { LOG_LIMITS } from "../../../src/storage/types.ts";
import { HEALTHY_LINK, type LinkQuality } from "../../../src/teaching/simulator/network.ts";
import { SimulatedEtcdFixture, type SimulatedServer } from "../etcd/simulated-etcd-fixture.ts";
import { putRequest } from "../etcd/store-fixture.ts";
import { JournalFixture } from "./journal-fixture.ts";
import type { RunPlan } from "./plan.ts";

const PLAN: Partial<RunPlan> = {
  store: true,
  timings: DEFAULT_TIMINGS,
  limits: { ...LOG_LIMITS, minSegmentBytes: 4 << 20, maxSegmentBytes: 4 << 20 },
  // A large buffer does not limit the bursts of a sender.
  receiveBufferBytes: 8 << 20,
};

/** Returns a link of `mbit` Mbit/s. Linux's default queue holds about a second at 10 Mbit/s. */
export function slowLink(mbit: number, maxQueueMs = 1_000): LinkQuality {
  return { ...HEALTHY_LINK, bytesPerMs: mbit * 125, maxQueueMs };
}

/** Writers that each put one value at a time through etcd's API, and at least one. */
export interface PutLoad {
  /** The server of each writer, as a position in `SlowLinkFixture.servers`. */
  readonly writers: readonly number[];
  readonly valueBytes: number;
  readonly durationMs: number;
  /** The pause after each put. */
  readonly pauseMs?: number;
}

/** What happened in the whole cluster during some work. */
export interface Measurement {
  readonly elapsedMs: number;
  readonly elections: number;
  /** The size of all datagrams between different hosts, including those that were dropped. */
  readonly sentBytes: number;
}

/** A cluster with a store service on each node. It checks no invariants, which would be slow. */
export class SlowLinkFixture {
  readonly sim: JournalFixture;
  /** The servers, starting with that of the first leader. */
  readonly servers: readonly SimulatedServer[];

  private constructor(sim: JournalFixture, servers: readonly SimulatedServer[]) {
    this.sim = sim;
    this.servers = servers;
  }

  /** Starts the cluster, by default with three nodes and fast links. */
  static async start(
    plan: Partial<RunPlan> = {},
    snapshotLimits = SNAPSHOT_LIMITS,
  ): Promise<SlowLinkFixture> {
    const sim = await JournalFixture.start({ ...PLAN, ...plan }, []);
    const etcd = new SimulatedEtcdFixture(sim);
    etcd.snapshotLimits = snapshotLimits;
    const servers: SimulatedServer[] = [];
    for (const _ of sim.scenario.cluster.machines) servers.push(await etcd.startServer());
    await sim.runFor(500);
    return new SlowLinkFixture(sim, servers);
  }

  /** Sets the quality of all links, or of those between `host` and the nodes. */
  setLinks(quality: LinkQuality, host?: string): void {
    const { network } = this.sim.scenario.cluster;
    if (host === undefined) network.quality = quality;
    else
      for (const { machine } of this.servers) {
        network.setQuality(host, machine.host, quality);
        network.setQuality(machine.host, host, quality);
      }
  }

  /** Runs the cluster until `work` is done, for at most a minute of simulated time. */
  async measure(work: () => Promise<unknown>): Promise<Measurement> {
    const { scenario } = this.sim;
    const { cluster } = scenario;
    const term = (): number => Math.max(...scenario.replicas().map(({ core }) => core.term));
    const [startMs, firstTerm] = [cluster.nowMs, term()];
    let sentBytes = 0;
    cluster.network.recorder = (from, to, { length }) => {
      if (from.host !== to.host) sentBytes += length;
    };
    await this.sim.wait(work());
    return { elapsedMs: cluster.nowMs - startMs, elections: term() - firstTerm, sentBytes };
  }

  /** Runs a load, and also returns the number of successful and failed puts, and the slowest. */
  async put({ writers, valueBytes, durationMs, pauseMs = 0 }: PutLoad) {
    const { cluster } = this.sim.scenario;
    const endMs = cluster.nowMs + durationMs;
    const request = putRequest("key", "x".repeat(valueBytes));
    const counts = { puts: 0, failures: 0, slowestMs: 0 };
    const write = async ({ api, simClient }: SimulatedServer): Promise<void> => {
      do {
        const startMs = cluster.nowMs;
        await api.put(request, DEFAULT_CALL).then(
          () => counts.puts++,
          () => counts.failures++,
        );
        counts.slowestMs = Math.max(counts.slowestMs, cluster.nowMs - startMs);
        if (pauseMs > 0) await sleep(simClient.process.clock, pauseMs);
      } while (cluster.nowMs < endMs);
    };
    const all = () => Promise.all(writers.map((at) => write(this.servers[at]!)));
    return { ...(await this.measure(all)), ...counts };
  }
}
