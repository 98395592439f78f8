/** Runs the production client library in a simulated process. */

import type { Random } from "../../base/random.ts";
import { RaftClient } from "../../client/client.ts";
import { createEnvironment } from "../../client/network.ts";
import type { ClientOptions } from "../../client/options.ts";
import type { SimNetwork } from "./network.ts";
import { SimProcess, START_WALL_MS } from "./process.ts";
import { entropyOf } from "./random-streams.ts";
import type { Scheduler } from "./scheduler.ts";

interface SimClientOptions {
  readonly scheduler: Scheduler;
  readonly network: SimNetwork;
  readonly random: Random;
  readonly host: string;
  readonly client: ClientOptions;
  /** Asks the cluster to run pending promise callbacks before the next simulated event. */
  readonly requestMicrotaskFlush: () => void;
}

/** A simulated client process that runs a real `RaftClient` on the simulated network and clock. */
export class SimClient {
  readonly process: SimProcess;
  readonly host: string;
  readonly #options: SimClientOptions;

  constructor(options: SimClientOptions) {
    this.#options = options;
    this.host = options.host;
    this.process = new SimProcess(
      options.scheduler,
      1,
      START_WALL_MS,
      options.requestMicrotaskFlush,
    );
  }

  /** Creates a `RaftClient` inside this simulated process. */
  connect(): Promise<RaftClient> {
    const { network, random, host, client, requestMicrotaskFlush } = this.#options;
    requestMicrotaskFlush();
    const environment = createEnvironment(() => ({
      ...network.environmentFor(this.process, host, entropyOf(random)),
      clock: this.process.clock,
      maxDatagramBytes: () => 1_200,
    }));
    return RaftClient.connectWith(client, environment);
  }

  /** Resolves after `ms` milliseconds on the simulated clock, or never if the process is killed. */
  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.process.clock.after(ms, resolve));
  }

  /** Kills the client process immediately. Its pending calls never resolve. */
  kill(): void {
    this.process.exit();
    this.#options.network.closeSocketsOf(this.process);
  }
}
