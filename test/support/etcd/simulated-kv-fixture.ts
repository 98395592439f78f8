/** Provides a simulated cluster whose nodes have store services, for scripted tests of
 *  `client.kv`. */

import type { NodeId } from "../../../src/base/types.ts";
import type { RaftError } from "../../../src/client/errors.ts";
import type { KvClient, KvSelector, KvWatchOptions } from "../../../src/client/kv/types.ts";
import type { SizeLimits } from "../../../src/protocol/kv/limits.ts";
import type { SimMachine } from "../../../src/sim/machine.ts";
import type { Invariant } from "../simulator/invariants/invariant.ts";
import type { JournalFixture, Program } from "../simulator/journal-fixture.ts";
import { attachStoreService } from "../../../src/testing/store-pipe.ts";
import { SimulatedEtcdFixture, type SimulatedServer } from "./simulated-etcd-fixture.ts";

/** Three nodes and a client. The test decides when the services start. */
export class SimulatedKvFixture {
  readonly etcd: SimulatedEtcdFixture;
  readonly sim: JournalFixture;
  readonly program: Program;
  readonly kv: KvClient;
  readonly services = new Map<NodeId, SimulatedServer>();
  /** For each request that a node has relayed, the ID of that node. */
  readonly relayedBy: NodeId[] = [];

  private constructor(etcd: SimulatedEtcdFixture, program: Program) {
    this.etcd = etcd;
    this.sim = etcd.sim;
    this.program = program;
    this.kv = program.client.kv;
  }

  /** Starts a cluster that has no store. */
  static async withoutStore(invariants?: readonly Invariant[]): Promise<SimulatedKvFixture> {
    const etcd = await SimulatedEtcdFixture.start(invariants);
    const fixture = new SimulatedKvFixture(etcd, await etcd.sim.connect());
    for (const machine of etcd.sim.scenario.cluster.machines.values()) fixture.attach(machine);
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

  /** Restarts the node of a machine with a pipe to its entry in `services`. */
  attach(machine: SimMachine): void {
    attachStoreService(machine, () => {
      this.relayedBy.push(machine.id);
      const server = this.services.get(machine.id);
      return server && { api: server.api, process: server.simClient.process };
    });
    machine.kill();
    machine.start();
  }

  /** Starts or replaces the services of some nodes, which creates the store if necessary. */
  async startServices(ids: readonly NodeId[] = [1, 2, 3]): Promise<void> {
    for (const id of ids) {
      this.services.get(id)?.simClient.kill();
      this.services.set(id, await this.etcd.startServer());
    }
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
