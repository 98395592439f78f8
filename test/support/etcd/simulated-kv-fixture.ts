/**
 * Provides a simulated cluster whose nodes have store services, for scripted tests of `client.kv`.
 */

import { decode } from "../../../src/base/schema.ts";
import type { NodeId } from "../../../src/base/types.ts";
import type { RaftError } from "../../../src/client/errors.ts";
import type { KvClient, KvSelector, KvWatchOptions } from "../../../src/client/kv/types.ts";
import type { SizeLimits } from "../../../src/formats/kv/limits.ts";
import {
  FEED_WINDOW_BYTES,
  nodeMessages,
  serviceMessages,
} from "../../../src/formats/kv/pipe-messages.ts";
import type { SimMachine } from "../../../src/teaching/simulator/machine.ts";
import type { Invariant } from "../simulator/invariants/invariant.ts";
import type { JournalFixture, Program } from "../simulator/journal-fixture.ts";
import { SimulatedEtcdFixture, type SimulatedServer } from "./simulated-etcd-fixture.ts";

/** Three nodes and a client. The test decides when the services start. */
export class SimulatedKvFixture {
  readonly etcd: SimulatedEtcdFixture;
  readonly sim: JournalFixture;
  readonly program: Program;
  readonly kv: KvClient;
  readonly services = new Map<NodeId, SimulatedServer>();
  /** For each request for replies or results that a node has sent to its service, the node's ID. */
  readonly relayedBy: NodeId[] = [];
  /** The deliveries of the acknowledgments that `stallFeeds` withholds, by machine. */
  readonly #withheldAcks = new Map<SimMachine, (() => void)[]>();

  private constructor(etcd: SimulatedEtcdFixture, program: Program) {
    this.etcd = etcd;
    this.sim = etcd.sim;
    this.program = program;
    this.kv = program.client.kv;
  }

  /** Starts a cluster whose store is unused, and has no services. */
  static async withoutStore(invariants?: readonly Invariant[]): Promise<SimulatedKvFixture> {
    const etcd = await SimulatedEtcdFixture.start(invariants);
    const fixture = new SimulatedKvFixture(etcd, await etcd.sim.connect());
    await fixture.sim.wait(fixture.program.client.status());
    await fixture.sim.runFor(2_000);
    return fixture;
  }

  /** Starts a cluster in which every node serves the store. */
  static async start(limits: Partial<SizeLimits> = {}): Promise<SimulatedKvFixture> {
    const fixture = await SimulatedKvFixture.withoutStore();
    fixture.etcd.limits = { ...fixture.etcd.limits, ...limits };
    await fixture.startServices();
    return fixture;
  }

  /** The ID of the node that has relayed the latest request. */
  get servingId(): NodeId {
    return this.relayedBy.at(-1)!;
  }

  /** Starts or replaces the services of some nodes. */
  async startServices(ids: readonly NodeId[] = [1, 2, 3]): Promise<void> {
    const machines = ids.map((id) => this.sim.scenario.machine(id));
    for (const machine of machines) await this.startService(machine);
  }

  /** Starts or replaces the service of a machine, and waits until it serves. */
  async startService(machine: SimMachine): Promise<void> {
    await this.sim.until("the node runs", () => machine.node !== null);
    const node = machine.node!;
    const connectStore = node.connectStore.bind(node);
    const observed: typeof connectStore = (send) => {
      const connection = connectStore((bytes) => {
        const message = decode(nodeMessages, bytes);
        if (typeof message === "string") throw new Error(message);
        if (["queries", "results"].includes(message.type)) this.relayedBy.push(machine.id);
        send(bytes);
      });
      const handleMessage = (bytes: Uint8Array): string | null => {
        const withheld = this.#withheldAcks.get(machine);
        const message = withheld && decode(serviceMessages, bytes);
        if (typeof message !== "object" || message.type !== "ack")
          return connection.handleMessage(bytes);
        const ack = new Uint8Array(bytes);
        withheld!.push(() => connection.handleMessage(ack));
        return null;
      };
      return { ...connection, handleMessage };
    };
    Object.assign(node, { connectStore: observed });
    this.services.set(machine.id, await this.etcd.startServer(machine));
    Object.assign(node, { connectStore });
  }

  /**
   * Keeps the services of some machines behind the log until `resumeFeeds`, as a long backlog of
   * commands would. They still respond to their nodes. Writes the key "backlog".
   */
  async stallFeeds(machines: readonly SimMachine[]): Promise<void> {
    for (const machine of machines) this.#withheldAcks.set(machine, []);
    const value = "x".repeat(FEED_WINDOW_BYTES / 8);
    for (let count = 0; count < 14; count++) this.kv.put("backlog", value).catch(() => {});
    await this.sim.runFor(500);
  }

  /** Lets the services catch up that `stallFeeds` has kept behind. */
  resumeFeeds(): void {
    for (const [machine, acks] of this.#withheldAcks)
      for (const deliver of acks) machine.process!.clock.defer(deliver);
    this.#withheldAcks.clear();
  }

  /** Starts a watch, and collects its events as "revision key=value" and its notices as codes. */
  async watch(keys: KvSelector, options: KvWatchOptions = {}, kv = this.kv) {
    const events: string[] = [];
    const notices: string[] = [];
    let hasStarted = false;
    const onStart = (): void => void (hasStarted = true);
    const onUnavailable = (reason: RaftError | null) =>
      void notices.push(reason?.code ?? "resumed");
    const ended = (async () => {
      for await (const event of kv.watch(keys, { ...options, onStart, onUnavailable }))
        events.push(
          `${event.revision} ${event.key}${event.type === "put" ? `=${event.value}` : ""}`,
        );
    })();
    ended.catch(() => {});
    await this.sim.until("the watch starts", () => hasStarted);
    const receive = async (count: number): Promise<string[]> => {
      await this.sim.until(`${count} events arrive`, () => events.length >= count);
      return events;
    };
    return { events, notices, ended, receive };
  }
}
