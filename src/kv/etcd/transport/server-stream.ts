/** Serves a method that has one request and a stream of responses, from an async iterable. */

import { EtcdError, GRPC_STATUS } from "../../../formats/kv/errors.ts";
import type { ResponseStream, StreamHandler } from "../api.ts";

/** Takes the next response only when the client has room for it, and stops if the call ends. */
export class ServerStream<Request, Response> implements StreamHandler<Request> {
  readonly #stream: ResponseStream<Response>;
  readonly #respond: (request: Request) => AsyncIterable<Response>;
  #state: "waiting" | "sending" | "closed" = "waiting";
  #resume: (() => void) | null = null;

  constructor(
    stream: ResponseStream<Response>,
    respond: (request: Request) => AsyncIterable<Response>,
  ) {
    this.#stream = stream;
    this.#respond = respond;
  }

  handleRequest(request: Request): void {
    if (this.#state !== "waiting") return;
    this.#state = "sending";
    this.#sendAll(request).then(
      () => this.#stream.end(),
      // After the call has ended, an error is only the source's reaction to the cancellation.
      (error: Error) => this.#state === "closed" || this.#stream.end(error),
    );
  }

  handleRequestsEnd(): void {
    if (this.#state === "waiting")
      this.#stream.end(new EtcdError(GRPC_STATUS.internal, "grpc: the request is missing"));
  }

  handleDrain(): void {
    this.#resume?.();
  }

  handleClose(): void {
    this.#state = "closed";
    this.#resume?.();
  }

  async #sendAll(request: Request): Promise<void> {
    for await (const response of this.#respond(request)) {
      if (this.#state === "sending" && !this.#stream.send(response))
        await new Promise<void>((resolve) => (this.#resume = resolve));
      if (this.#state === "closed") return;
    }
  }
}
