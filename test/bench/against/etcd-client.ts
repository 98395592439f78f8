/** Stores the entries of the benchmark in etcd over gRPC. */
import { MIN_BENCH_ENTRY_BYTES } from "../../../src/bench/entry-format.ts";
import type { ReadableTarget } from "../library-load.ts";
import { indexOf, readEtcd } from "./etcd.ts";
import { encodeMessage, GrpcConnection } from "./grpc-connection.ts";
import type { EntryPosition } from "./tcp-client.ts";

/** A benchmark client that stores each entry in etcd under a unique key. */
export class EtcdClient extends GrpcConnection implements ReadableTarget {
  #firstEntry = "";

  constructor(port: number) {
    super(port, "KV/Put");
  }

  /** Stores an entry, and resolves when etcd has acknowledged it. */
  async send(entry: Uint8Array): Promise<EntryPosition> {
    this.#firstEntry ||= Buffer.from(entry).toString("latin1");
    const key = Buffer.from(entry.buffer, entry.byteOffset, MIN_BENCH_ENTRY_BYTES);
    const index = indexOf(key.toString("latin1"));
    await this.call(encodeMessage(key, entry));
    return { index };
  }

  /** Reads back all entries of the benchmark run. */
  log() {
    return readEtcd(this.port, this.#firstEntry);
  }
}
