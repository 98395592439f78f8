/** An `EtcdApi` that records its calls, so that the transports can be tested without a cluster. */

import type { EtcdApi, EtcdCall, ResponseStream, StreamHandler } from "../../../src/kv/etcd/api.ts";
import type { ResponseHeader } from "../../../src/formats/kv/messages.ts";

/** The header of the fake's responses. Its cluster ID needs all 64 bits. */
export const FAKE_HEADER: ResponseHeader = {
  clusterId: 2n ** 64n - 2n,
  memberId: 1n,
  revision: 7,
  raftTerm: 2,
};

/** Records the events of a streaming call. */
export class FakeStreamHandler implements StreamHandler<unknown> {
  readonly stream: ResponseStream<object>;
  readonly call: EtcdCall;
  readonly requests: unknown[] = [];
  hasRequestsEnded = false;
  drains = 0;
  closes = 0;

  constructor(stream: ResponseStream<object>, call: EtcdCall) {
    this.stream = stream;
    this.call = call;
  }

  handleRequest(request: unknown): void {
    this.requests.push(request);
  }

  handleRequestsEnd(): void {
    this.hasRequestsEnded = true;
  }

  handleDrain(): void {
    this.drains += 1;
  }

  handleClose(): void {
    this.closes += 1;
  }
}

/** Responds to every unary call with a header and the result of `respond`. */
export class FakeEtcdApi implements EtcdApi {
  readonly calls: { method: string; request: unknown; call: EtcdCall }[] = [];
  readonly streams: FakeStreamHandler[] = [];
  /** Returns the fields of the response. An omitted field has its zero value. */
  respond: (method: string, request: unknown) => object | Promise<object> = () => ({});
  /** Runs when a stream opens. */
  onStream: (handler: FakeStreamHandler) => void = () => {};
  /** The reason for which linearizable reads fail, or null if they succeed. */
  healthProblem: string | null = null;

  readonly range = this.#unary("range");
  readonly put = this.#unary("put");
  readonly deleteRange = this.#unary("deleteRange");
  readonly txn = this.#unary("txn");
  readonly compact = this.#unary("compact");
  readonly leaseGrant = this.#unary("leaseGrant");
  readonly leaseRevoke = this.#unary("leaseRevoke");
  readonly leaseTimeToLive = this.#unary("leaseTimeToLive");
  readonly leaseLeases = this.#unary("leaseLeases");
  readonly memberList = this.#unary("memberList");
  readonly status = this.#unary("status");
  readonly hashKv = this.#unary("hashKv");
  readonly alarm = this.#unary("alarm");
  readonly snapshot = this.#unary("snapshot");
  readonly defragment = this.#unary("defragment");
  readonly concurrency = {
    lock: this.#unary("lock"),
    unlock: this.#unary("unlock"),
    campaign: this.#unary("campaign"),
    proclaim: this.#unary("proclaim"),
    resign: this.#unary("resign"),
    leader: this.#unary("leader"),
    observe: this.#serverStreaming("observe"),
  };

  watch(stream: ResponseStream<never>, call: EtcdCall): FakeStreamHandler {
    const handler = new FakeStreamHandler(stream, call);
    this.streams.push(handler);
    this.onStream(handler);
    return handler;
  }

  rangeStream(stream: ResponseStream<never>, call: EtcdCall): FakeStreamHandler {
    return this.watch(stream, call);
  }

  leaseKeepAlive(stream: ResponseStream<never>, call: EtcdCall): FakeStreamHandler {
    return this.watch(stream, call);
  }

  metrics(): Promise<null> {
    return Promise.resolve(null);
  }

  isOutOfSpace(): boolean {
    return false;
  }

  divergence(): string | null {
    return null;
  }

  health({ serializable }: { serializable: boolean }): Promise<string | null> {
    return Promise.resolve(serializable ? null : this.healthProblem);
  }

  #serverStreaming(method: string): (request: unknown, call: EtcdCall) => AsyncIterable<never> {
    const respond = this.#unary(method);
    return async function* (request, call) {
      yield await respond(request, call);
    };
  }

  #unary(method: string): (request: unknown, call: EtcdCall) => Promise<never> {
    return async (request, call) => {
      this.calls.push({ method, request, call });
      return { header: FAKE_HEADER, ...(await this.respond(method, request)) } as never;
    };
  }
}
