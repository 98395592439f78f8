/** Runs the key-value store next to a simulated node, as `raft up` does next to a real one. */

import { assert } from "../../base/assert.ts";
import type { EtcdServer } from "../../kv/etcd/server/server.ts";
import { RequestMeter } from "../../kv/request-meter.ts";
import { type RunnerEvent, StoreRunner, type StoreRunnerOptions } from "../../kv/runner.ts";
import type { StoreConnection } from "../../node/types.ts";
import { CURRENT_FORMAT, formatToVersion } from "../../formats/format.ts";
import type { SimClient } from "../simulator/client.ts";
import type { SimCluster } from "../simulator/cluster.ts";
import type { SimMachine } from "../simulator/machine.ts";
import type { SimProcess } from "../simulator/process.ts";
import { entropyOf } from "../simulator/random-streams.ts";

/** The value that replaces the bytes of a message once it has been handled. */
const POISON_BYTE = 0xdb;

/** The settings in which a simulated service may differ from one without an etcd port. */
export interface SimStoreOptions extends Partial<
  Pick<StoreRunnerOptions, "limits" | "snapshotLimits" | "onEvent">
> {
  readonly identity?: Partial<StoreRunnerOptions["identity"]>;
}

/** Makes the later node processes of a machine expect a store service. */
export function expectStoreService(machine: SimMachine): void {
  machine.overrides.services = { reports: () => [], handleStoreUsed() {} };
}

/**
 * One process of a store service, with a pipe to the node that now runs on its machine. A message
 * waits while its receiver is paused. The process ends with its node.
 */
export class SimStoreService {
  /** The process. It has no client and opens no socket. */
  readonly program: SimClient;
  readonly runner: StoreRunner;
  /** The server of etcd's methods, or null while the service does not serve the store. */
  etcd: EtcdServer | null = null;
  readonly #parent: SimProcess;
  readonly #connection: StoreConnection;

  /** Starts the process. The machine must be running a node. */
  constructor(cluster: SimCluster, machine: SimMachine, options: SimStoreOptions = {}) {
    const { host, node, process: parent } = machine;
    assert(node !== null && parent !== null, "a store service needs a running node");
    const program = cluster.addClient({}, host);
    const { clock } = program.process;
    program.process.jumpWallClock(parent.clock.wallMs() - clock.wallMs());
    this.program = program;
    this.#parent = parent;
    parent.onExit(() => program.kill());
    const toNode = createChannel(parent, (message) => {
      const defect = this.#connection.handleMessage(message);
      assert(defect === null, `a store service has sent an invalid message: ${defect}`);
    });
    const toService = createChannel(program.process, (it) => this.runner.handleMessage(it));
    this.#connection = node.connectStore(toService);
    this.runner = new StoreRunner({
      ...options,
      pipe: { send: toNode, isCongested: () => false },
      clock,
      entropy: entropyOf(cluster.randomStream(`store service ${cluster.clients.length}`)),
      meter: new RequestMeter(clock),
      identity: {
        name: `node-${machine.id}`,
        version: formatToVersion(CURRENT_FORMAT),
        loopbackId: host,
        incarnation: node.report().incarnation,
        clientUrls: () => [],
        ...options.identity,
      },
      onEvent: (event: RunnerEvent) => {
        if (event.type === "serving") this.etcd = event.etcd;
        if (event.type === "stopped") this.etcd = null;
        options.onEvent?.(event);
      },
      onProgress() {},
    });
  }

  /** Kills the process. Its node notices that after the messages that are already in the pipe. */
  kill(): void {
    this.program.kill();
    this.#parent.clock.defer(() => this.#connection.close());
  }
}

/**
 * Returns the function that passes a message to `receive` in another process, in order. A real pipe
 * only lends its bytes, so they are overwritten after the call to expose a view that is retained.
 */
function createChannel(
  receiver: SimProcess,
  receive: (message: Uint8Array) => void,
): (message: Uint8Array) => void {
  const queue: Uint8Array[] = [];
  return (message) => {
    if (!receiver.alive || queue.push(new Uint8Array(message)) > 1) return;
    receiver.clock.defer(() => {
      for (const next of queue.splice(0)) {
        receive(next);
        next.fill(POISON_BYTE);
      }
    });
  };
}
