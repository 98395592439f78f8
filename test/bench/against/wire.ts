/**
 * The base class of the benchmark's TCP clients. Like raft's own client, it combines the requests
 * of one event loop iteration into a single write.
 */
import { connect, type Socket } from "node:net";
import type { LogIndex } from "../../../src/index.ts";

/** The position at which a server stored an entry. */
export interface Place {
  readonly index: LogIndex;
}

const OUTBOX_BYTES = 65_536;

type Waiting<Answer> = Pick<PromiseWithResolvers<Answer>, "resolve" | "reject">;

/** A TCP connection with many requests in flight. Subclasses implement the protocol. */
export abstract class Wire<Answer> {
  protected readonly port: number;
  readonly #socket: Socket;
  /** The requests that are waiting for a response, by request ID. */
  readonly #asked = new Map<number, Waiting<Answer>>();
  /** The buffer for the bytes of the next socket write. It grows as needed. */
  #outbox: Buffer = Buffer.allocUnsafe(OUTBOX_BYTES);
  #queued = 0;
  /** Received bytes that do not yet form a complete message. */
  #heard: Buffer = Buffer.alloc(0);
  #leavesSoon = false;

  constructor(port: number) {
    this.port = port;
    this.#socket = connect({ host: "127.0.0.1", port, noDelay: true });
    this.#socket.on("error", (error) => this.fail(error.message));
    this.#socket.on("data", (chunk: Buffer) => {
      const bytes = this.#heard.length === 0 ? chunk : Buffer.concat([this.#heard, chunk]);
      this.#heard = bytes.subarray(this.hear(bytes));
      this.leaveSoon();
    });
  }

  /** Handles the complete messages in `bytes` and returns the number of bytes consumed. */
  protected abstract hear(bytes: Buffer): number;

  /** Lets a subclass write its queued requests just before the send buffer is flushed. */
  protected fill(): void {}

  protected write(part: Uint8Array | string): void {
    const at = this.#queued;
    this.#queued += part.length;
    if (this.#queued > this.#outbox.length) {
      const larger = Buffer.allocUnsafe(2 * this.#queued);
      this.#outbox.copy(larger, 0, 0, at);
      this.#outbox = larger;
    }
    if (typeof part === "string") this.#outbox.write(part, at, "latin1");
    else this.#outbox.set(part, at);
    this.leaveSoon();
  }

  /**
   * Schedules a flush of the send buffer in a microtask, so that the callers whose responses
   * arrived together can queue their next requests first.
   */
  protected leaveSoon(): void {
    if (this.#leavesSoon) return;
    this.#leavesSoon = true;
    queueMicrotask(() => {
      this.fill();
      this.#leavesSoon = false;
      if (this.#queued === 0) return;
      // Copy the bytes, because the socket may still hold them when the send buffer is reused.
      this.#socket.write(Uint8Array.prototype.slice.call(this.#outbox, 0, this.#queued));
      this.#queued = 0;
    });
  }

  /** Returns a promise for the response to the given request. */
  protected answerTo(request: number): Promise<Answer> {
    return new Promise((resolve, reject) => void this.#asked.set(request, { resolve, reject }));
  }

  protected answered(request: number, answer: Answer): void {
    this.#asked.get(request)?.resolve(answer);
    this.#asked.delete(request);
  }

  /** Rejects all pending requests, because the connection is no longer usable. */
  protected fail(reason: string): void {
    for (const { reject } of this.#asked.values()) reject(new Error(reason));
    this.#asked.clear();
  }

  /** Closes the connection and rejects all pending requests. */
  close(): void {
    this.fail("closed");
    this.#socket.destroy();
  }
}
