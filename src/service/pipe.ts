/**
 * Carries requests in both directions between `raft up` and one of its services, over the streams
 * of pipe-streams.ts. A message is a length of four bytes, one byte for its kind, and either a
 * structured clone or the bytes of a store message (formats/kv/pipe-messages.ts). The format may
 * change freely, because both processes are the same build.
 *
 * Like the transport, a pipe frees large buffers as soon as it has sent or delivered them
 * (network/transport/buffer-pool.ts), so a store message is valid only during its callback.
 *
 * `startNode` uses a pipe to its node too, with other requests and another codec.
 *
 * A pipe checks only the framing and the name of the method. `ServiceProcess` validates the values
 * that a service sends.
 */

import type { Readable, Writable } from "node:stream";
import { deserialize, serialize } from "node:v8";
import type { NodeId } from "../base/types.ts";
import type { LogPoint, RevocationReport } from "../formats/revocations.ts";
import { freeMemory } from "../network/transport/buffer-pool.ts";
import type { ServiceStatus } from "./service.ts";

const LENGTH_BYTES = 4;
const HEADER_BYTES = LENGTH_BYTES + 1;
const KIND = { clone: 0, store: 1 } as const;
/** The size of the unwritten messages from which a pipe counts as congested. */
const MAX_UNSENT_BYTES = 64 << 20;
/**
 * The size of the largest message that a pipe accepts. It is far above the largest relayed request,
 * and far below the length that the first four bytes of stray text would give.
 */
const MAX_MESSAGE_BYTES = 32 << 20;
/** The limit on the ID, the method and the arguments of one message together. */
const MAX_MESSAGE_VALUES = 16;

/** The requests that a service handles. */
export type ServiceMethods = {
  readonly probe: () => ServiceStatus | null;
  /** Asks the service to finish its pending requests and exit. The pipe stays open for them. */
  readonly stop: () => void;
  /** Announces a new result of {@link ParentMethods.clusterKey}. */
  readonly setKey: (text: string) => void;
};

/** The requests with which the page of `raft up --local` controls the nodes. */
export type DemoControl = {
  /** Returns the nodes that the parent can start. */
  listNodes(): readonly { readonly id: NodeId; readonly isRunning: boolean }[];
  /**
   * Announces that the user is stopping a node from the web UI, which must stay available even if
   * that is the last node.
   */
  announceStop(id: NodeId): void;
  /** Starts a node. Resolves with "" once it has opened its data, or else with the reason. */
  restartNode(id: NodeId): Promise<string>;
};

/** The requests that `raft up` handles. */
export type ParentMethods = DemoControl & {
  /** Announces a new status without waiting for the next probe. */
  readonly status: (status: ServiceStatus) => void;
  /** Announces that the service is completing work, although it may not respond to probes. */
  readonly progress: () => void;
  /** Returns the parent's cluster key in the format of a key file, or "" if it has none. */
  readonly clusterKey: () => string;
  /** Fetches the revoked certificates through the node. See `RevocationSource`. */
  readonly revocations: (known: LogPoint | null) => Promise<RevocationReport | null> | null;
  /** Returns the state of the node. */
  readonly describeNode: (withMetrics: boolean) => unknown;
};

type Methods = Readonly<Record<string, (...args: never[]) => unknown>>;

/** A request, or the response to the request with the same ID if the method is null. */
type Message = readonly [id: number, method: string | null, ...values: unknown[]];

/**
 * The encoding of requests and responses. `deserialize` throws if the bytes are invalid. Its result
 * must not share memory with them.
 */
export interface PipeCodec {
  readonly serialize: (message: unknown) => Uint8Array;
  readonly deserialize: (bytes: Buffer) => unknown;
}

/** One end of a pipe. It never blocks. The caller must limit its pending requests. */
export class Pipe<Local extends Methods, Remote extends Methods> {
  /** A promise that resolves when the other process has closed its end, or has exited. */
  readonly closed: Promise<void>;
  readonly #output: Writable;
  readonly #methods: Local;
  readonly #onInvalid: (reason: string) => void;
  readonly #codec: PipeCodec;
  readonly #pending = new Map<number, (value: never) => void>();
  /** The receiver of the store messages from the other process. The bytes are borrowed. */
  onStoreMessage: (message: Uint8Array) => void = () => {};
  /** The messages that the next write will contain, each with its header. */
  readonly #unwritten: Buffer[] = [];
  #nextId = 0;
  #unsentBytes = 0;
  #isClosed = false;
  #hasInvalidInput = false;
  /** The received chunks that end with an incomplete message. */
  #chunks: Buffer[] = [];
  /** The size of the messages at the start of the first chunk that have already been handled. */
  #handledBytes = 0;
  #missingBytes = LENGTH_BYTES;

  /**
   * @param methods - The handlers for the requests of the other process. They must not throw.
   * @param onInvalid - Called once if the input is not a sequence of messages. The pipe then
   *   ignores all further input.
   */
  constructor(
    input: Readable,
    output: Writable,
    methods: Local,
    onInvalid: (reason: string) => void,
    codec: PipeCodec = { serialize, deserialize },
  ) {
    this.#codec = codec;
    this.#output = output;
    this.#methods = methods;
    this.#onInvalid = onInvalid;
    // A write fails if the other process has exited, which also ends the input.
    output.on("error", () => undefined);
    input.on("data", (chunk: Buffer) => this.#handleChunk(chunk));
    this.closed = new Promise((resolve) => {
      for (const event of ["end", "close", "error"]) input.on(event, () => resolve());
    });
    void this.closed.then(() => {
      this.#isClosed = true;
      for (const resolve of this.#pending.values()) resolve(null as never);
      this.#pending.clear();
    });
  }

  /** Calls a method of the other process. Resolves with null if the pipe closes first. */
  request<Name extends keyof Remote & string>(
    method: Name,
    ...args: Parameters<Remote[Name]>
  ): Promise<Awaited<ReturnType<Remote[Name]>> | null> {
    if (this.#isClosed || this.#output.writableEnded) return Promise.resolve(null);
    return new Promise((resolve) => {
      const id = this.#nextId++;
      this.#pending.set(id, resolve);
      this.#send([id, method, ...args]);
    });
  }

  /** Whether the other process has left so much unread that further messages should be left out. */
  get isCongested(): boolean {
    return this.#unsentBytes >= MAX_UNSENT_BYTES;
  }

  /** Sends a copy of a store message. Those of one task share a write, and keep their order. */
  sendStoreMessage(message: Uint8Array): void {
    if (this.#unwritten.length === 0) queueMicrotask(() => this.#write());
    this.#enqueue(KIND.store, message);
  }

  /** Writes immediately, because a service reports progress while its event loop is blocked. */
  #send(message: Message): void {
    this.#enqueue(KIND.clone, this.#codec.serialize(message));
    this.#write();
  }

  #enqueue(kind: number, body: Uint8Array): void {
    const message = Buffer.allocUnsafe(HEADER_BYTES + body.length);
    message.writeUInt32LE(body.length);
    message[LENGTH_BYTES] = kind;
    message.set(body, HEADER_BYTES);
    this.#unwritten.push(message);
    this.#unsentBytes += message.length;
  }

  #write(): void {
    const bytes = join(this.#unwritten.splice(0));
    const { length } = bytes;
    if (length === 0 || this.#isClosed || this.#output.writableEnded) return;
    this.#output.write(bytes, () => {
      this.#unsentBytes -= length;
      freeMemory(bytes);
    });
  }

  #handleChunk(chunk: Buffer): void {
    if (this.#hasInvalidInput) return;
    this.#chunks.push(chunk);
    this.#missingBytes -= chunk.length;
    if (this.#missingBytes > 0) return;
    const received = join(this.#chunks, this.#handledBytes);
    let bytes = received;
    const messages: (Message | Uint8Array)[] = [];
    for (;;) {
      const end = HEADER_BYTES + (bytes.length < LENGTH_BYTES ? 0 : bytes.readUInt32LE());
      if (end > MAX_MESSAGE_BYTES) return this.#handleInvalidInput("it is too long");
      this.#missingBytes = end - bytes.length;
      if (this.#missingBytes > 0) break;
      const body = bytes.subarray(HEADER_BYTES, end);
      // A store message is a plain array, because `slice()` on a `Buffer` would not make a copy.
      const message =
        bytes[LENGTH_BYTES] === KIND.store
          ? new Uint8Array(body.buffer, body.byteOffset, body.length)
          : this.#decode(body);
      if (typeof message === "string") return this.#handleInvalidInput(message);
      messages.push(message);
      bytes = bytes.subarray(end);
    }
    const isComplete = bytes.length === 0;
    this.#chunks = isComplete ? [] : [received];
    this.#handledBytes = isComplete ? 0 : received.length - bytes.length;
    for (const message of messages)
      if (message instanceof Uint8Array) this.onStoreMessage(message);
      else void this.#handleMessage(message);
    if (isComplete) freeMemory(received);
  }

  /** Returns a message, or the reason why the bytes are not a message. */
  #decode(bytes: Buffer): Message | string {
    let message: unknown;
    try {
      message = this.#codec.deserialize(bytes);
    } catch {
      return "it cannot be decoded";
    }
    if (!Array.isArray(message) || message.length > MAX_MESSAGE_VALUES)
      return "it is neither a request nor a response";
    const [id, method]: unknown[] = message;
    const isKnown =
      method === null || (typeof method === "string" && Object.hasOwn(this.#methods, method));
    if (typeof id !== "number" || !isKnown) return "its ID or its method is unknown";
    return message as unknown as Message;
  }

  #handleInvalidInput(reason: string): void {
    this.#hasInvalidInput = true;
    this.#chunks = [];
    this.#onInvalid(reason);
  }

  async #handleMessage([id, method, ...values]: Message): Promise<void> {
    if (method === null) {
      this.#pending.get(id)?.(values[0] as never);
      this.#pending.delete(id);
      return;
    }
    this.#send([id, null, await this.#methods[method]!(...(values as never[]))]);
  }
}

/** Joins chunks without the first `skippedBytes`, and frees those that it has copied. */
function join(chunks: readonly Buffer[], skippedBytes = 0): Buffer {
  if (chunks.length === 1 && skippedBytes === 0) return chunks[0]!;
  const bytes = Buffer.concat(
    chunks.map((chunk, position) => (position === 0 ? chunk.subarray(skippedBytes) : chunk)),
  );
  for (const chunk of chunks) freeMemory(chunk);
  return bytes;
}
