/** Defines `EtcdServer`, which implements etcd's methods on one replica of the store. */

import type { RaftClient, ReplicateOptions } from "../../index.ts";
import type { Clock } from "../../os/clock.ts";
import type { EtcdApi } from "../api.ts";

/** The options of {@link EtcdServer.start}. The library's options apply to the replica. */
export interface EtcdServerOptions extends ReplicateOptions {
  /** The client that runs the replica. The server does not close it. */
  readonly client: RaftClient;
  readonly clock: Clock;
  /** The URL at which local clients reach this server, such as `http://127.0.0.1:2379`. */
  readonly clientUrl: string;
  /** The name in the member list, such as the host name. With the URL, it determines the ID. */
  readonly name: string;
}

/** A running server. */
export interface EtcdServer extends EtcdApi {
  /** Resolves after `close`, and rejects with a `RaftError` if the replica stops by itself. */
  readonly stopped: Promise<void>;
  /** Ends all streams and closes the replica. Never rejects. */
  close(): Promise<void>;
}

/** Starts servers. */
export declare const EtcdServer: {
  /** Resolves once the server can serve. Fails with the errors of `RaftClient.replicate`. */
  start(options: EtcdServerOptions): Promise<EtcdServer>;
};
