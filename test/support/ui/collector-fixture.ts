/** Runs the collector of `raft ui` against a simulated cluster, and reads it as a page does. */

import type { NodeId } from "../../../src/base/types.ts";
import type { RaftClient } from "../../../src/client/client.ts";
import { RaftError } from "../../../src/client/errors.ts";
import type { SimClient } from "../../../src/teaching/simulator/client.ts";
import type { TraceEvent } from "../../../src/formats/trace/events.ts";
import { performAction } from "../../../src/web/actions.ts";
import type {
  Action,
  ActionResult,
  ClusterUpdate,
  LiveNode,
} from "../../../src/web/portable/api.ts";
import { Collector } from "../../../src/web/collector.ts";
import type { ScenarioFixture } from "../simulator/scenario-fixture.ts";

/** The interval at which the fixture polls the collector, in simulated milliseconds. */
const POLL_INTERVAL_MS = 50;
/** The simulated time after which a wait fails. */
const WAIT_TIMEOUT_MS = 20_000;

/** A collector with its own simulated client, and one page that polls it. */
export class CollectorFixture {
  readonly scenario: ScenarioFixture;
  readonly client: RaftClient;
  readonly collector: Collector;
  /** The collector's address on the simulated network. */
  readonly host: string;
  /** All events that the page has received. */
  readonly events: TraceEvent[] = [];
  readonly #clock: SimClient["process"]["clock"];
  #cursor = 0;

  private constructor(scenario: ScenarioFixture, machine: SimClient, client: RaftClient) {
    this.scenario = scenario;
    this.client = client;
    this.host = machine.host;
    this.#clock = machine.process.clock;
    const formatHealth = async (status: unknown) => {
      const level = status instanceof RaftError ? "unreachable" : "healthy";
      return { level, summary: "", details: [], problems: [] } as const;
    };
    this.collector = new Collector("test", client, formatHealth, this.#clock);
    this.collector.failed.catch((error: unknown) => scenario.violations.push(String(error)));
  }

  /**
   * Connects a collector to the cluster. The collector starts with the first `poll`.
   *
   * @param host - The collector's machine. The default is a new one, from which an unauthenticated
   *   cluster accepts no administrative request.
   */
  static async connect(scenario: ScenarioFixture, host?: string): Promise<CollectorFixture> {
    const machine = scenario.cluster.addClient({ timeoutMs: 2_000 }, host);
    const client = await scenario.waitFor("a client", machine.connect());
    return new CollectorFixture(scenario, machine, client);
  }

  /** The time on the collector's clock. */
  get nowMs(): number {
    return this.#clock.monotonicMs();
  }

  /** Fetches one update, and adds its events to `events`. */
  async poll(): Promise<ClusterUpdate> {
    const update = await this.scenario.waitFor("an update", this.collector.update(this.#cursor));
    this.#cursor = update.cursor;
    this.events.push(...update.events);
    return update;
  }

  /** Polls until an update satisfies `isDone`, and returns that update. */
  async until(
    description: string,
    isDone: (update: ClusterUpdate) => boolean,
  ): Promise<ClusterUpdate> {
    for (const deadlineMs = this.nowMs + WAIT_TIMEOUT_MS; this.nowMs < deadlineMs;) {
      const update = await this.poll();
      if (isDone(update)) return update;
      await this.scenario.runFor(POLL_INTERVAL_MS / this.scenario.cluster.electionTimeoutMs);
    }
    throw new Error(`timed out while waiting for: ${description}`);
  }

  /** Polls until node `id` satisfies `isDone`, and returns that node. */
  async untilNode(id: NodeId, isDone: (node: LiveNode) => boolean): Promise<LiveNode> {
    const find = ({ nodes }: ClusterUpdate) => nodes.find((node) => node.id === id && isDone(node));
    return find(
      await this.until(`node ${id}: ${String(isDone)}`, (update) => find(update) !== undefined),
    )!;
  }

  /** Keeps polling for `durationMs`, and returns the last update. */
  runFor(durationMs: number): Promise<ClusterUpdate> {
    const endMs = this.nowMs + durationMs;
    return this.until("the time to pass", () => this.nowMs >= endMs);
  }

  /** Performs an action. The message of a failure is the code of its error. */
  perform(action: Action): Promise<ActionResult> {
    const formatter = {
      formatError: ({ code }: RaftError) => code,
      formatRestartAdvice: (id: NodeId) => `restart ${id}`,
    };
    const { client, collector } = this;
    const result = performAction(action, { client, collector, formatter, clock: this.#clock });
    return this.scenario.waitFor("the action", result);
  }

  /** Returns the received events of node `id` and about it. */
  eventsOf(id: NodeId): readonly TraceEvent[] {
    return this.events.filter((event) => "node" in event && event.node === id);
  }

  /** Returns the events that begin and end the processes and the downtimes of node `id`. */
  lifeOf(id: NodeId): readonly string[] {
    return this.eventsOf(id).flatMap((event) => {
      if (event.type === "down") return event.cause;
      return event.type === "start" || event.type === "up" ? event.type : [];
    });
  }

  /** Cuts the link between the collector and node `id`. `network.healAll` restores it. */
  disconnect(id: NodeId): void {
    const { host } = this.scenario.machine(id);
    this.scenario.cluster.network.cut(this.host, host);
    this.scenario.cluster.network.cut(host, this.host);
  }
}
