/** Watches one process of a service from its start to its exit, and relays requests to it. */

import type { ChildProcessWithoutNullStreams } from "node:child_process";
import { createInterface } from "node:readline";
import type { LogIndex } from "../base/types.ts";
import { afterPendingIo, type Clock } from "../os/clock.ts";
import { processActivity } from "../os/process.ts";
import { Pipe, type LocalClusterControl, type ParentMethods, type ServiceMethods } from "./pipe.ts";
import { HangDetector, PROBE_INTERVAL_MS } from "./hang-detector.ts";
import type { ServiceStatus } from "./service.ts";

/**
 * The time after which a stopping service is killed. A service needs up to 1.25 s to finish its
 * requests, and `raft stop` waits 2 s for the node to exit.
 */
const STOP_TIMEOUT_MS = 1_750;
/** The maximum number of relayed requests without a response, including long polls. */
export const MAX_PENDING_CALLS = 16_384;
/**
 * The maximum total size of the requests that a node has relayed to a service and that have no
 * response yet.
 */
export const MAX_PENDING_BYTES = 32 << 20;

/** The callbacks of a {@link ServiceProcess}. */
export interface ProcessListener {
  /** Receives each line of the service's log. */
  readonly onLogLine: (line: string) => void;
  /** Called once, when the service has started. */
  readonly onStarted: () => void;
  readonly clusterKey: ParentMethods["clusterKey"];
  readonly describeNode: ParentMethods["describeNode"];
  /** The nodes that the service may restart, if any. */
  readonly localCluster?: LocalClusterControl | undefined;
}

/** Probes a child process that runs a service, and kills the process if it hangs. */
export class ServiceProcess {
  /** Resolves with a description of the exit, such as "exited with code 8". Never rejects. */
  readonly exited: Promise<string>;
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #clock: Clock;
  readonly #listener: ProcessListener;
  readonly #pipe: Pipe<ParentMethods, ServiceMethods>;
  readonly #detector = new HangDetector();
  #status: ServiceStatus | null = null;
  /** The evidence on which the process was killed as hung, or null. */
  #hang: string | null = null;
  #hasExited = false;
  #isProbePending = false;
  #pendingCalls = 0;
  #pendingBytes = 0;

  constructor(child: ChildProcessWithoutNullStreams, clock: Clock, listener: ProcessListener) {
    this.#child = child;
    this.#clock = clock;
    this.#listener = listener;
    this.exited = new Promise<string>((resolve) => {
      child.on("error", (error) => resolve(`failed to start: ${error.message}`));
      child.on("close", (code, signal) => {
        if (this.#hang !== null) resolve(`was killed, because it ${this.#hang}`);
        else resolve(signal === null ? `exited with code ${code}` : `was killed by ${signal}`);
      });
    }).finally(() => (this.#hasExited = true));
    createInterface({ input: child.stderr }).on("line", listener.onLogLine);
    this.#pipe = new Pipe<ParentMethods, ServiceMethods>(child.stdout, child.stdin, {
      status: (status) => this.#handleStatus(status),
      progress: () => this.#detector.handleProgress(),
      clusterKey: listener.clusterKey,
      describeNode: listener.describeNode,
      listNodes: () => listener.localCluster?.listNodes() ?? [],
      announceStop: (id) => listener.localCluster?.announceStop(id),
      restartNode: async (id) => listener.localCluster?.restartNode(id) ?? "it is not a local node",
    });
    this.#probe();
  }

  /** The last status that the service has reported, or null until it has started. */
  get status(): ServiceStatus | null {
    return this.#status;
  }

  /** Whether the service has missed several probes in a row. It may be hung or busy. */
  get isUnresponsive(): boolean {
    return this.#detector.isUnresponsive;
  }

  /**
   * Relays a request. Resolves with null if the service cannot take it, or exits before it
   * responds. `body` is borrowed only until this method returns.
   */
  async call(body: Uint8Array, readIndex: LogIndex | null): Promise<Uint8Array | null> {
    const { length } = body;
    const isFull =
      this.#pendingCalls >= MAX_PENDING_CALLS || this.#pendingBytes + length > MAX_PENDING_BYTES;
    if (isFull || this.#status === null || this.isUnresponsive) return null;
    this.#pendingCalls++;
    this.#pendingBytes += length;
    const response = await this.#pipe.request("call", body, readIndex);
    this.#pendingCalls--;
    this.#pendingBytes -= length;
    return response;
  }

  /** Lets the service respond to its pending requests, and resolves when the process has exited. */
  async stop(): Promise<void> {
    this.#child.stdin.end();
    const cancel = this.#clock.after(STOP_TIMEOUT_MS, () => this.#child.kill("SIGKILL"));
    await this.exited;
    cancel();
  }

  #probe(): void {
    const { pid } = this.#child;
    if (this.#hasExited || pid === undefined) return;
    afterPendingIo(this.#clock, PROBE_INTERVAL_MS, () => this.#probe());
    if (this.#isProbePending) {
      this.#hang ??= this.#detector.handleMissedProbe(processActivity(pid));
      if (this.#hang !== null) this.#child.kill("SIGKILL");
      return;
    }
    this.#isProbePending = true;
    void this.#pipe.request("probe").then((status) => {
      this.#isProbePending = false;
      this.#detector.handleResponse();
      if (status !== null) this.#handleStatus(status);
    });
  }

  #handleStatus(status: ServiceStatus): void {
    if (this.#status === null) this.#listener.onStarted();
    this.#status = status;
  }
}
