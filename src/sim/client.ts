/** TODO */

import type { Random } from "../base/random.ts";
import { RaftClient } from "../client/client.ts";
import { createEnvironment } from "../client/network.ts";
import type { ClientOptions } from "../client/options.ts";
import { SimNetwork } from "./network.ts";
import { SimProcess } from "./process.ts";
import { entropyOf } from "./random-streams.ts";
import { Scheduler } from "./scheduler.ts";

interface SimClientOptions {
  readonly scheduler: Scheduler;
  readonly network: SimNetwork;
  readonly random: Random;
  readonly host: string;
  readonly client: ClientOptions;
  /** After each of its events: promises must be let run. */
  readonly requestMicrotaskFlush: () => void;
}

/** A program that uses the cluster: a process with the production client in it, on a simulated
 *  wire. */
export class SimClient {
  readonly process: SimProcess;
  readonly host: string;
  readonly #options: SimClientOptions;

  constructor(options: SimClientOptions) {
    this.#options = options;
    this.host = options.host;
    this.process = new SimProcess(options.scheduler, 1, 0, options.requestMicrotaskFlush);
  }

  connect(): Promise<RaftClient> {
    const { network, random, host, client, requestMicrotaskFlush } = this.#options;
    requestMicrotaskFlush();
    return RaftClient.connect(
      client,
      createEnvironment(() => ({
        ...network.environmentFor(this.process, host, entropyOf(random)),
        clock: this.process.clock,
        maxDatagramBytes: () => 1_200,
      })),
    );
  }

  /** Waits in the world's time. */
  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.process.clock.after(ms, resolve));
  }

  /** Its process ends, whatever it was about. */
  kill(): void {
    this.process.alive = false;
    this.#options.network.closeSocketsOf(this.process);
  }
}
