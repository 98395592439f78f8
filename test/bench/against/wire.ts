/** A TCP connection to a server of others on which many entries are under way. What is sent in one
 *  turn leaves together, as it does in our own client. */
import { connect, type Socket } from "node:net";
import type { LogIndex } from "../../../src/index.ts";

/** Where an entry is. */
export interface Place {
  readonly index: LogIndex;
}

const OUTBOX_BYTES = 65_536;

type Waiting<Answer> = Pick<PromiseWithResolvers<Answer>, "resolve" | "reject">;

export abstract class Wire<Answer> {
  protected readonly port: number;
  readonly #socket: Socket;
  /** Requests that were not answered, by their numbers. */
  readonly #asked = new Map<number, Waiting<Answer>>();
  /** What leaves next, in one buffer that grows. */
  #outbox: Buffer = Buffer.allocUnsafe(OUTBOX_BYTES);
  #queued = 0;
  /** Bytes that arrived and are not understood yet. */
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

  /** How many of these bytes were understood. */
  protected abstract hear(bytes: Buffer): number;

  /** Writes what waits for its turn. */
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

  /** Once all that arrived with an answer were told of it. */
  protected leaveSoon(): void {
    if (this.#leavesSoon) return;
    this.#leavesSoon = true;
    queueMicrotask(() => {
      this.fill();
      this.#leavesSoon = false;
      if (this.#queued === 0) return;
      // The socket may keep them.
      this.#socket.write(Uint8Array.prototype.slice.call(this.#outbox, 0, this.#queued));
      this.#queued = 0;
    });
  }

  /** The answer to the request of that number. */
  protected answerTo(request: number): Promise<Answer> {
    return new Promise((resolve, reject) => void this.#asked.set(request, { resolve, reject }));
  }

  protected answered(request: number, answer: Answer): void {
    this.#asked.get(request)?.resolve(answer);
    this.#asked.delete(request);
  }

  /** The connection cannot go on: nothing that is under way counts. */
  protected fail(reason: string): void {
    for (const { reject } of this.#asked.values()) reject(new Error(reason));
    this.#asked.clear();
  }

  close(): void {
    this.fail("closed");
    this.#socket.destroy();
  }
}
