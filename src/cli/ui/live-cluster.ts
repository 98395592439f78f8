/** Connects the page of `raft ui` to the cluster that the command's options select. */

import { sleep } from "../../os/clock.ts";
import { DEFAULT_SEND_TIMEOUT_MS } from "../../client/options.ts";
import { type ActionDependencies, performAction } from "../../ui/actions.ts";
import type { Action, ActionResult, LiveUpdate } from "../../ui/portable/api.ts";
import { Collector } from "../../ui/collector.ts";
import type { LiveSource } from "../../ui/server.ts";
import type { ArgumentReader } from "../args/argument-reader.ts";
import { readTarget } from "../cluster/target.ts";
import { type CommandClient, withClient } from "../cluster/with-client.ts";
import type { CommandContext } from "../command.ts";
import { CommandError } from "../exit-codes.ts";
import { createPageFormatter } from "./formatter.ts";

/** The interval at which the default cluster is chosen again, until a cluster has responded. */
const CLUSTER_CHOICE_INTERVAL_MS = 1_000;

/** The settings of {@link LiveCluster.run}. */
interface WatchOptions {
  /** The ID of the only cluster to show. By default, the first one that responds. */
  readonly clusterId: string | undefined;
  /** True to poll the cluster only after a page has connected. */
  readonly isOnDemand: boolean;
  /** Ends the run. */
  readonly signal: AbortSignal;
}

/**
 * The data and actions of the selected cluster. The selection can change until a node responds,
 * because the user may start `raft ui` first and `raft up --local` second.
 */
export class LiveCluster implements LiveSource {
  readonly #args: ArgumentReader;
  readonly #context: CommandContext;
  #connection = Promise.withResolvers<ActionDependencies>();

  constructor(args: ArgumentReader, context: CommandContext) {
    this.#args = args;
    this.#context = context;
  }

  async update(cursor: number): Promise<LiveUpdate> {
    return (await this.#connection.promise).collector.update(cursor);
  }

  async perform(action: Action): Promise<ActionResult> {
    return performAction(action, await this.#connection.promise);
  }

  /**
   * Keeps a client and a collector open until the signal is aborted.
   *
   * @throws {CommandError} If no client can be opened.
   */
  async run(options: WatchOptions): Promise<void> {
    const clientOptions = {
      defaultTimeoutMs: DEFAULT_SEND_TIMEOUT_MS,
      reportsLongWait: false,
      clusterId: options.clusterId,
    };
    const collect = (commandClient: CommandClient) => this.#collect(commandClient, options);
    while (!options.signal.aborted)
      await withClient(this.#args, this.#context, collect, clientOptions);
  }

  /** Runs a collector until the signal is aborted or another cluster becomes the default. */
  async #collect(commandClient: CommandClient, { isOnDemand, signal }: WatchOptions): Promise<0> {
    const { client, cluster } = commandClient;
    const { clock } = this.#context;
    const formatter = createPageFormatter(commandClient, this.#context);
    const collector = new Collector(cluster, client, formatter.formatHealth, clock);
    this.#connection.resolve({ client, collector, formatter, clock });
    if (!isOnDemand) void collector.start();
    const waitForEnd = async (): Promise<void> => {
      while (!signal.aborted) {
        const isFinal = isOnDemand || client.clusterId !== null;
        if (!isFinal && collector.status === null && this.#isAnotherSelected(cluster)) {
          this.#connection = Promise.withResolvers();
          return;
        }
        await sleep(clock, isFinal ? Infinity : CLUSTER_CHOICE_INTERVAL_MS, signal);
      }
    };
    await Promise.race([waitForEnd(), collector.failed]).finally(() => collector.close());
    return 0;
  }

  #isAnotherSelected(cluster: string): boolean {
    try {
      return readTarget(this.#args, this.#context).cluster !== cluster;
    } catch (error) {
      // Several clusters run on this machine now. The page lists them as discovered clusters.
      if (error instanceof CommandError) return false;
      throw error;
    }
  }
}
