/** Starts the key-value store, and calls it or a real etcd with requests encoded in advance. */
import { randomBytes } from "node:crypto";
import type { Acknowledgment } from "../../../src/bench/types.ts";
import { EtcdEndpoint } from "../../support/etcd/etcd-fixture.ts";
import { GrpcClient } from "../../support/etcd/grpc-client.ts";
import { encodeField, encodeMessage, GrpcConnection } from "../against/grpc-connection.ts";
import type { BenchCluster } from "../cluster.ts";
import { freePorts } from "../free-ports.ts";
import type { ScenarioContext } from "../scenario.ts";

/** Starts three nodes with an etcd server each, and waits until the servers are ready. */
export async function startStore(
  context: ScenarioContext,
): Promise<{ cluster: BenchCluster; servers: readonly EtcdEndpoint[] }> {
  const etcdPorts = await freePorts(3);
  const cluster = await context.startCluster({ etcdPorts });
  const servers = etcdPorts.map((port, i) => new EtcdEndpoint(port, () => cluster.node(i + 1)));
  await Promise.all(servers.map((server) => server.ready()));
  return { cluster, servers };
}

/** The number of keys that a client uses in turn, and the length of their values. */
export interface DataSet {
  readonly keys: number;
  readonly valueBytes: number;
}

/** A client of one server, with one connection for each method. It closes when the run ends. */
export class StoreClient {
  /** The number of puts that have been sent. */
  puts = 0;
  /** A general client for the calls that are not measured. */
  readonly grpc: GrpcClient;
  readonly #putConnection: GrpcConnection;
  readonly #getConnection: GrpcConnection;
  readonly #putRequests: readonly Buffer[];
  readonly #getRequests: readonly Buffer[];
  #gets = 0;

  constructor(context: ScenarioContext, port: number, { keys, valueBytes }: DataSet) {
    const names = Array.from({ length: keys }, (_, i) => Buffer.from(`/key/${i}`));
    this.#putRequests = names.map((key) => encodeMessage(key, randomBytes(valueBytes)));
    this.#getRequests = names.map((key) => encodeMessage(key));
    this.grpc = new GrpcClient(port);
    this.#putConnection = new GrpcConnection(port, "KV/Put");
    this.#getConnection = new GrpcConnection(port, "KV/Range");
    for (const each of [this.grpc, this.#putConnection, this.#getConnection])
      context.defer(() => each.close());
  }

  /** Writes the next key. The result only satisfies the load generator. */
  readonly put = async (): Promise<Acknowledgment> => {
    const index = ++this.puts;
    await this.#putConnection.call(this.#putRequests[index % this.#putRequests.length]!);
    return { index };
  };

  /** Reads the next key linearizably. */
  readonly get = async (): Promise<Acknowledgment> => {
    const index = ++this.#gets;
    await this.#getConnection.call(this.#getRequests[index % this.#getRequests.length]!);
    return { index };
  };

  /** Watches all keys, and returns a function that puts a key and waits for its event. */
  async watch(): Promise<{ putAndWait: () => Promise<Acknowledgment>; close: () => void }> {
    const connection = new GrpcConnection(this.grpc.port, "Watch/Watch");
    const range = [Buffer.from("/key/"), Buffer.from("/key0")];
    let pending = Promise.withResolvers<unknown>();
    // With one put at a time, each frame of the stream is one whole response.
    connection.onData = () => pending.resolve(null);
    connection
      .call(encodeMessage(Buffer.concat(range.flatMap(encodeField))))
      .then(() => Promise.reject(new Error("the server has ended the watch")))
      .catch((error: unknown) => pending.reject(error));
    await pending.promise;
    const putAndWait = async (): Promise<Acknowledgment> => {
      const event = (pending = Promise.withResolvers());
      this.put().catch(event.reject);
      await event.promise;
      return { index: this.puts };
    };
    return { putAndWait, close: () => connection.close() };
  }

  /**
   * Checks that the store has applied `puts` puts, each once, and nothing else.
   *
   * @throws If the revision of the store differs.
   */
  async verify(puts: number): Promise<void> {
    const { header } = await this.grpc.call("KV/Range", { key: Buffer.from("/key/0") });
    if (Number(header.revision) !== puts + 1)
      throw new Error(`the store has revision ${header.revision} after ${puts} puts`);
  }
}
