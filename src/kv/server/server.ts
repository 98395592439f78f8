/** Defines `StoreServer`, the part of a service that `client.kv` and etcd's clients both need. */

import type { LogIndex, Term } from "../../base/types.ts";
import type { Clock } from "../../base/os/clock.ts";
import { MAX_REQUEST_BYTES, MAX_TXN_OPERATIONS, OVERHEAD_BYTES } from "../../formats/kv/limits.ts";
import type { Revision } from "../../formats/kv/messages.ts";
import type { NodeMessage } from "../../formats/kv/pipe-messages.ts";
import type { StoreUsage } from "../../formats/status-report.ts";
import { StoreLeases } from "../leases/leases.ts";
import type { StoreReplica } from "../replica/replica.ts";
import type { RequestMeter } from "../request-meter.ts";
import type { Store, StoreChange } from "../store/store.ts";
import { LargeResults } from "./large-results.ts";
import { LeaderMonitor } from "./leader-monitor.ts";
import { NativeQueries } from "./native-queries.ts";
import type { RecentResults } from "./recent-results.ts";
import { Reclaimer } from "./reclaimer.ts";
import { TurnBudget } from "./turn-budget.ts";
import { WatchPolls } from "./watch-polls.ts";

/** The most by which one request can enlarge the store. */
const MAX_GROWTH_BYTES = MAX_REQUEST_BYTES + MAX_TXN_OPERATIONS * OVERHEAD_BYTES;

/** The dependencies of `StoreServer`. */
export interface StoreServerDependencies {
  /** A replica that is loaded, and whose store has the cluster's ID. */
  readonly replica: StoreReplica;
  /** The results of the replica's commands, including those that it has replayed. */
  readonly results: RecentResults;
  /** The term in which this replica has given a new store its first cluster ID, or null. */
  readonly firstTerm: Term | null;
  readonly clock: Clock;
  /** Counts the native requests and the lease renewals. The listener counts all other requests. */
  readonly meter: RequestMeter;
  /** Called for each read, because thousands of them can run without a pause. */
  readonly onProgress: () => void;
  /** Called repeatedly while no leader is reachable. */
  readonly onLeaderLost: () => void;
}

/** Serves the queries of `client.kv` from one replica, and runs the store's timers. */
export class StoreServer {
  readonly replica: StoreReplica;
  readonly store: Store;
  readonly leases: StoreLeases;
  readonly leaderMonitor: LeaderMonitor;
  readonly #polls: WatchPolls;
  readonly #native: NativeQueries;
  readonly #largeResults: LargeResults;
  readonly #reclaimer: Reclaimer;

  constructor(deps: StoreServerDependencies) {
    const { replica, results, clock, meter, onProgress } = deps;
    const { store } = replica;
    const budget = new TurnBudget(clock);
    const polls = new WatchPolls(store, clock, budget);
    const leases = new StoreLeases(clock, replica, deps.firstTerm);
    this.replica = replica;
    this.store = store;
    this.leases = leases;
    this.leaderMonitor = new LeaderMonitor(replica, clock, deps.onLeaderLost);
    this.#polls = polls;
    this.#reclaimer = new Reclaimer(store, clock);
    this.#largeResults = new LargeResults(clock);
    this.#native = new NativeQueries({
      largeResults: this.#largeResults,
      meter,
      replica,
      store,
      results,
      polls,
      budget,
      leases,
      onProgress,
    });
  }

  /** Returns the size of the store and the number of native watches, in constant time. */
  usage(): Omit<StoreUsage, "memoryLimitBytes"> {
    const usage = this.store.usage();
    // A store hardly ever reaches its quota, because it rejects the write that would exceed it.
    const isRefusingWrites = usage.dataBytes + MAX_GROWTH_BYTES > usage.quotaBytes;
    return { ...usage, isRefusingWrites, watches: this.#polls.size };
  }

  /** See {@link NativeQueries.handleBatch}. */
  handleQueries(queries: Omit<NodeMessage<"queries">, "type" | "id">): Promise<Uint8Array | null> {
    return this.#native.handleBatch(queries);
  }

  /** See {@link NativeQueries.encodeResults}. */
  encodeResults(index: LogIndex, count: number): Uint8Array | null {
    return this.#native.encodeResults(index, count);
  }

  /** See {@link LargeResults.handleCompacting}. */
  handleCompacting(revision: Revision): void {
    this.#largeResults.handleCompacting(revision);
  }

  /** Acts on the effects of a command that the replica has just applied. */
  handleChange(change: StoreChange): void {
    const { events, revisionBeforeImport } = change;
    this.#reclaimer.maybeStart();
    this.leases.handleChange(change);
    this.#polls.publish(events);
    if (revisionBeforeImport !== null) this.#polls.handleImport(revisionBeforeImport);
  }

  /** Stops all timers. */
  close(): void {
    this.leases.close();
    this.leaderMonitor.close();
    this.#reclaimer.close();
  }
}
