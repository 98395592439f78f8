/** Connects the page of `raft ui` to the cluster that the command's options select. */

import type { NodeId } from "../../base/types.ts";
import type { RaftClient } from "../../client/client.ts";
import { DEFAULT_SEND_TIMEOUT_MS } from "../../client/timeouts.ts";
import { sleep } from "../../base/os/clock.ts";
import type { ParentLink } from "../../service/child.ts";
import { type ActionDependencies, performAction } from "../actions.ts";
import type {
  Action,
  ActionResult,
  ClusterUpdate,
  EntriesRequest,
  EntriesResponse,
  LiveUpdate,
} from "../portable/api.ts";
import { Collector } from "../collector.ts";
import { serveKeys } from "../keys.ts";
import type { KeysRequest, KeysResponse } from "../portable/keys-api.ts";
import type { LiveSource } from "../server.ts";
import type { ArgumentReader } from "../../cli/args/argument-reader.ts";
import { readTarget } from "../../cli/cluster/target.ts";
import {
  type CommandClient,
  withClient,
  type ClientOption,
} from "../../cli/cluster/with-client.ts";
import type { CommandContext } from "../../cli/command.ts";
import { CommandError } from "../../cli/exit-codes.ts";
import { createPageFormatter } from "./formatter.ts";
import { withRestartAdvice } from "./restart-advice.ts";

/** The interval at which the default cluster is chosen again, until a cluster has responded. */
const CLUSTER_CHOICE_INTERVAL_MS = 1_000;

/** The response to a request that was meant for a cluster that has been replaced. */
const PREVIOUS_CLUSTER = {
  outcome: "failed",
  message: "Nothing was changed, because the page was showing a previous cluster.",
} as const;

/** The settings of {@link LiveCluster.run}. */
interface WatchOptions {
  /** The ID of the only cluster to show. By default, the page follows the cluster's name. */
  readonly clusterId: string | undefined;
  /** See {@link LiveUpdate.servingNode}. */
  readonly servingNode: NodeId | null;
  /** True to poll the cluster only after a page has connected. */
  readonly isOnDemand: boolean;
  /** Ends the run. */
  readonly signal: AbortSignal;
}

/**
 * The web UI's connection to the cluster that it shows. `constants` holds the fields that are the
 * same in every update that is sent to the browser.
 */
interface Connection extends ActionDependencies {
  readonly client: RaftClient;
  readonly constants: Omit<LiveUpdate, keyof ClusterUpdate | "localNodes">;
}

/**
 * The data and actions of the selected cluster. The selection can change until a node responds,
 * because the user may start `raft ui` first and `raft up --local` second. After that, the name is
 * fixed, and each new cluster with that name gets a new client and a new collector.
 */
export class LiveCluster implements LiveSource {
  readonly #args: ArgumentReader<ClientOption>;
  readonly #context: CommandContext;
  readonly #demo: ParentLink | undefined;
  #localNodes: LiveUpdate["localNodes"] = [];
  /** True while a request for `#localNodes` is pending. */
  #isListing = false;
  #connection = Promise.withResolvers<Connection>();
  #generation = 0;
  /** The name of the cluster, once a cluster of that name has been replaced. */
  #fixedName: string | null = null;

  /** @param demo - The connection to `raft up --local`, if that serves the page. */
  constructor(args: ArgumentReader<ClientOption>, context: CommandContext, demo?: ParentLink) {
    this.#args = args;
    this.#context = context;
    this.#demo = demo;
  }

  async update(cursor: number): Promise<LiveUpdate> {
    const { collector, constants } = await this.#connection.promise;
    // Do not wait for the list, because the user may have suspended the parent with Ctrl-Z.
    void this.#refreshLocalNodes();
    const update = await collector.update(cursor);
    // A node that was removed from the cluster needs no restart.
    const localNodes = this.#localNodes.filter(
      ({ id }) => update.nodes.length === 0 || update.nodes.some((node) => node.id === id),
    );
    const health = withRestartAdvice({ ...update, localNodes });
    return { ...update, ...constants, localNodes, health };
  }

  async perform(action: Action, generation: number | null): Promise<ActionResult> {
    const connection = await this.#connection.promise;
    if (generation === null || generation === connection.constants.generation)
      return performAction(action, { ...connection, demo: this.#demo });
    return PREVIOUS_CLUSTER;
  }

  async entries(request: EntriesRequest, generation: number): Promise<EntriesResponse> {
    const { collector, constants } = await this.#connection.promise;
    return generation === constants.generation ? collector.readEntries(request) : PREVIOUS_CLUSTER;
  }

  async keys(request: KeysRequest, generation: number): Promise<KeysResponse> {
    const { client, formatter, constants } = await this.#connection.promise;
    if (generation !== constants.generation) return PREVIOUS_CLUSTER;
    return serveKeys(request, client.kv, formatter.formatError);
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
    while (!options.signal.aborted) {
      const candidateClusters = this.#fixedName === null ? undefined : [this.#fixedName];
      await withClient(this.#args, this.#context, collect, { ...clientOptions, candidateClusters });
    }
  }

  /** Runs a collector until the signal is aborted or the page must show another cluster. */
  async #collect(commandClient: CommandClient, options: WatchOptions): Promise<0> {
    const { client, cluster, suggestions } = commandClient;
    const { isOnDemand, servingNode } = options;
    const { clock } = this.#context;
    const formatter = createPageFormatter(commandClient, this.#context);
    const collector = new Collector(cluster, client, formatter.formatHealth, clock);
    const uiCommand = this.#demo === undefined ? suggestions.command("ui") : null;
    const constants = { generation: this.#generation++, servingNode, uiCommand };
    this.#connection.resolve({ client, collector, formatter, clock, constants });
    const replaced = new AbortController();
    // If the client was given a cluster ID, the next client would get the same one.
    if (client.clusterId === null) void collector.replaced.then(() => replaced.abort());
    if (!isOnDemand) void collector.start();
    const signal = AbortSignal.any([options.signal, replaced.signal]);
    const waitForEnd = async (): Promise<void> => {
      while (!signal.aborted) {
        const isFinal = isOnDemand || this.#fixedName !== null || client.clusterId !== null;
        if (!isFinal && collector.status === null && this.#isAnotherSelected(cluster)) return;
        await sleep(clock, isFinal ? Infinity : CLUSTER_CHOICE_INTERVAL_MS, signal);
      }
    };
    await Promise.race([waitForEnd(), collector.failed]).finally(() => collector.close());
    if (replaced.signal.aborted) this.#fixedName = cluster;
    if (!options.signal.aborted) this.#connection = Promise.withResolvers();
    return 0;
  }

  async #refreshLocalNodes(): Promise<void> {
    if (this.#demo === undefined || this.#isListing) return;
    this.#isListing = true;
    this.#localNodes = await this.#demo.listNodes();
    this.#isListing = false;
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
