/**
 * Watches one process of a service from its start to its exit, and connects it to its node.
 *
 * This file is the boundary between a node and its service. A service works on data that clients
 * have chosen, so everything that it sends is validated here. An invalid message ends the service,
 * and never the node.
 */

import type { ChildProcess } from "node:child_process";
import type { Readable } from "node:stream";
import { splitLines } from "../base/lines.ts";
import { DecodeError, nodeId, type Schema } from "../base/schema.ts";
import { afterPendingIo, type Clock } from "../base/os/clock.ts";
import { processActivity } from "../base/os/process.ts";
import { logPoint } from "../formats/revocations.ts";
import { Pipe, type DemoControl, type ParentMethods, type ServiceMethods } from "./pipe.ts";
import { streamsToChild } from "./pipe-streams.ts";
import { HangDetector, PROBE_INTERVAL_MS } from "./hang-detector.ts";
import { type ServiceStatus, serviceStatus } from "./service.ts";

/**
 * The time after which a stopping service is killed. A service needs up to 1.25 s to finish its
 * requests, and `raft stop` waits 2 s for the node to exit.
 */
const STOP_TIMEOUT_MS = 1_750;
/** The length at which a line of a service's log is cut off. */
export const MAX_LOG_LINE_BYTES = 65_536;

/** The callbacks of a {@link ServiceProcess}. */
export interface ProcessListener {
  /** Receives each line of the service's log. */
  readonly onLogLine: (line: string) => void;
  /** Called once, when the service has started. */
  readonly onStarted: () => void;
  readonly clusterKey: ParentMethods["clusterKey"];
  readonly describeNode: ParentMethods["describeNode"];
  /** The source of the revoked certificates, if the parent has a node. */
  readonly revocations?: ParentMethods["revocations"] | undefined;
  /** The nodes that the service may restart, if any. */
  readonly demo?: DemoControl | undefined;
  /** Connects a store service to its node, as `NodeHandle.connectStore` does. */
  readonly connectStore?: ((send: (message: Uint8Array) => void) => StoreReceiver) | undefined;
}

/** The node's end of the pipe to a store service. */
interface StoreReceiver {
  /** Returns the reason why a message is invalid, or null. */
  handleMessage(message: Uint8Array): string | null;
  close(): void;
}

/** Probes a child process that runs a service, and kills the process if it hangs. */
export class ServiceProcess {
  /** Resolves with a description of the exit, such as "exited with code 8". Never rejects. */
  readonly exited: Promise<string>;
  readonly #child: ChildProcess;
  readonly #clock: Clock;
  readonly #listener: ProcessListener;
  readonly #pipe: Pipe<ParentMethods, ServiceMethods>;
  readonly #detector = new HangDetector();
  #status: ServiceStatus | null = null;
  /** The evidence on which the process was killed as hung or faulty, or null. */
  #fault: string | null = null;
  #hasExited = false;
  #isProbePending = false;

  constructor(child: ChildProcess, clock: Clock, listener: ProcessListener) {
    this.#child = child;
    this.#clock = clock;
    this.#listener = listener;
    this.exited = new Promise<string>((resolve) => {
      child.on("error", (error) => resolve(`failed to start: ${error.message}`));
      child.on("close", (code, signal) => {
        if (this.#fault !== null) resolve(`was killed, because it ${this.#fault}`);
        else resolve(signal === null ? `exited with code ${code}` : `was killed by ${signal}`);
      });
    }).finally(() => (this.#hasExited = true));
    forEachLine(child.stderr!, listener.onLogLine);
    const { demo } = listener;
    const methods: ParentMethods = {
      status: (status) => this.#handleStatus(status),
      progress: () => this.#detector.handleProgress(),
      clusterKey: listener.clusterKey,
      describeNode: listener.describeNode,
      revocations: (known) =>
        listener.revocations?.(known === null ? null : this.#validate(logPoint, known)) ?? null,
      listNodes: () => demo?.listNodes() ?? [],
      announceStop: (id) => {
        if (this.#validate(nodeId, id) !== null) demo?.announceStop(id);
      },
      restartNode: async (id) =>
        this.#validate(nodeId, id) === null || demo === undefined
          ? "it is not a node of this demo"
          : demo.restartNode(id),
    };
    this.#pipe = new Pipe(...streamsToChild(child), methods, (reason) =>
      this.#handleInvalidMessage(reason),
    );
    const store = listener.connectStore?.((message) => this.#pipe.sendStoreMessage(message));
    this.#pipe.onStoreMessage = (message) => {
      if (this.#fault !== null) return;
      const defect = store === undefined ? "it has no store" : store.handleMessage(message);
      if (defect !== null) this.#handleInvalidMessage(defect);
    };
    void this.exited.then(() => store?.close());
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

  /** Sends the current cluster key to the service. */
  handleKeyChange(): void {
    void this.#pipe.request("setKey", this.#listener.clusterKey());
  }

  /** Lets the service respond to its pending requests, and resolves when the process has exited. */
  async stop(): Promise<void> {
    void this.#pipe.request("stop");
    const cancel = this.#clock.after(STOP_TIMEOUT_MS, () => this.#child.kill("SIGKILL"));
    await this.exited;
    cancel();
  }

  #probe(): void {
    const { pid } = this.#child;
    if (this.#hasExited || pid === undefined) return;
    afterPendingIo(this.#clock, PROBE_INTERVAL_MS, () => this.#probe());
    if (this.#isProbePending) {
      this.#fault ??= this.#detector.handleMissedProbe(processActivity(pid));
      if (this.#fault !== null) this.#child.kill("SIGKILL");
      return;
    }
    this.#isProbePending = true;
    void this.#pipe.request("probe").then((status) => {
      this.#isProbePending = false;
      this.#detector.handleResponse();
      if (status !== null) this.#handleStatus(status);
    });
  }

  #handleStatus(reported: unknown): void {
    const status = this.#validate(serviceStatus, reported);
    if (status === null) return;
    if (this.#status === null) this.#listener.onStarted();
    this.#status = status;
  }

  /** Returns a value that the service has sent. If it is invalid, kills the service instead. */
  #validate<T>(schema: Pick<Schema<T>, "read">, input: unknown): T | null {
    const value = schema.read(input);
    if (!(value instanceof DecodeError)) return value;
    this.#handleInvalidMessage(value.reason);
    return null;
  }

  #handleInvalidMessage(reason: string): void {
    this.#fault ??= `sent its node an invalid message (${reason})`;
    this.#child.kill("SIGKILL");
  }
}

/** Calls `onLine` for each line of a stream, and retains at most `MAX_LOG_LINE_BYTES` of a line. */
function forEachLine(stream: Readable, onLine: (line: string) => void): void {
  const decoder = new TextDecoder();
  const report = (line: Uint8Array): void =>
    onLine(decoder.decode(line.subarray(0, MAX_LOG_LINE_BYTES)));
  let unfinished: Uint8Array = new Uint8Array(0);
  stream.on("data", (chunk: Buffer) => {
    const { lines, rest } = splitLines(Buffer.concat([unfinished, chunk]));
    unfinished = rest.subarray(0, MAX_LOG_LINE_BYTES);
    for (const line of lines) report(line);
  });
  stream.on("end", () => {
    if (unfinished.length > 0) report(unfinished);
  });
}
