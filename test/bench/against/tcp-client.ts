/**
 * The base class of the benchmark's TCP clients. Like raft's own client, it combines the requests
 * of one event loop iteration into a single write.
 */
import { connect, type Socket } from "node:net";
import type { Address } from "../../../src/base/hosts.ts";
import type { LogIndex } from "../../../src/index.ts";

/** The position at which a server stored an entry. */
export interface EntryPosition {
  readonly index: LogIndex;
}

const INITIAL_SEND_BUFFER_BYTES = 65_536;

type PendingRequest<Reply> = Pick<PromiseWithResolvers<Reply>, "resolve" | "reject">;

/** A TCP connection with many requests in flight. Subclasses implement the protocol. */
export abstract class TcpClient<Reply> {
  readonly #socket: Socket;
  /** The requests that are waiting for a response, by request ID. */
  readonly #pending = new Map<number, PendingRequest<Reply>>();
  /** The buffer for the bytes of the next socket write. It grows as needed. */
  #sendBuffer: Buffer = Buffer.allocUnsafe(INITIAL_SEND_BUFFER_BYTES);
  #queuedBytes = 0;
  /** Received bytes that do not yet form a complete message. */
  #unparsed: Buffer = Buffer.alloc(0);
  #isFlushScheduled = false;

  constructor({ host, port }: Address) {
    this.#socket = connect({ host, port, noDelay: true });
    this.#socket.on("error", (error) => this.fail(error.message));
    this.#socket.on("data", (chunk: Buffer) => {
      const bytes = this.#unparsed.length === 0 ? chunk : Buffer.concat([this.#unparsed, chunk]);
      this.#unparsed = bytes.subarray(this.handleData(bytes));
      this.scheduleFlush();
    });
  }

  /** Handles the complete messages in `bytes` and returns the number of bytes consumed. */
  protected abstract handleData(bytes: Buffer): number;

  /** Lets a subclass write its queued requests just before the send buffer is flushed. */
  protected writeQueued(): void {}

  protected write(data: Uint8Array | string): void {
    const offset = this.#queuedBytes;
    this.#queuedBytes += data.length;
    if (this.#queuedBytes > this.#sendBuffer.length) {
      const larger = Buffer.allocUnsafe(2 * this.#queuedBytes);
      this.#sendBuffer.copy(larger, 0, 0, offset);
      this.#sendBuffer = larger;
    }
    if (typeof data === "string") this.#sendBuffer.write(data, offset, "latin1");
    else this.#sendBuffer.set(data, offset);
    this.scheduleFlush();
  }

  /**
   * Schedules a flush of the send buffer in a microtask, so that the callers whose responses
   * arrived together can queue their next requests first.
   */
  protected scheduleFlush(): void {
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    queueMicrotask(() => {
      this.writeQueued();
      this.#isFlushScheduled = false;
      if (this.#queuedBytes === 0) return;
      // Copy the bytes, because the socket may still hold them when the send buffer is reused.
      this.#socket.write(Uint8Array.prototype.slice.call(this.#sendBuffer, 0, this.#queuedBytes));
      this.#queuedBytes = 0;
    });
  }

  /** Returns a promise for the response to the given request. */
  protected waitForResponse(requestId: number): Promise<Reply> {
    return new Promise((resolve, reject) => void this.#pending.set(requestId, { resolve, reject }));
  }

  protected resolveRequest(requestId: number, response: Reply): void {
    this.#pending.get(requestId)?.resolve(response);
    this.#pending.delete(requestId);
  }

  /** Rejects all pending requests, because the connection is no longer usable. */
  protected fail(reason: string): void {
    for (const { reject } of this.#pending.values()) reject(new Error(reason));
    this.#pending.clear();
  }

  /** Closes the connection and rejects all pending requests. */
  close(): void {
    this.fail("closed");
    this.#socket.destroy();
  }
}
