/** Serves etcd's API over gRPC and JSON on one loopback port. */

import type { EtcdApi } from "../api.ts";

/** The settings of {@link listenEtcd}. */
export interface ListenOptions {
  /** The TCP port, or 0 for any free port. */
  readonly port: number;
  readonly api: EtcdApi;
  /** Receives errors that `api` should not have thrown. The client gets the status "internal". */
  readonly onInternalError?: (error: unknown) => void;
}

/** An open port, as returned by {@link listenEtcd}. */
export interface EtcdListener {
  readonly port: number;
  /** Closes all connections immediately, and continues to accept new ones. */
  closeConnections(): void;
  /** Stops listening, ends the streams, and gives pending calls up to 1 s to finish. */
  close(): Promise<void>;
}

/** The failure to listen on a port. */
export class ListenError extends Error {
  override readonly name = "ListenError";
  /** The operating system's code, such as `EADDRINUSE` or `EACCES`. */
  readonly code: string;

  constructor(port: number, code: string) {
    super(`cannot listen on port ${port} (${code})`);
    this.code = code;
  }
}

/**
 * Listens on 127.0.0.1, and also on ::1 if this machine has that address.
 *
 * @throws {ListenError} If the port is in use or not permitted.
 */
export function listenEtcd(options: ListenOptions): Promise<EtcdListener> {
  return Promise.reject(new ListenError(options.port, "ENOSYS"));
}
