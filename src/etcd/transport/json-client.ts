/** A small client for etcd's JSON API, which `raft kv` uses. */

import { splitLines } from "../../base/lines.ts";
import { EtcdError, GRPC_STATUS, type GrpcStatus } from "../errors.ts";
import type { WatchCreateRequest, WatchResponse } from "../messages.ts";
import { fromJson, toJson } from "./json-codec.ts";
import { type Method, METHODS } from "./methods.ts";
import type { Schema } from "./schema.ts";

type Methods = typeof METHODS;
type UnaryName = Exclude<keyof Methods, "watch" | "leaseKeepAlive" | `health${string}`>;

/** A message in which any field can be omitted, at any depth. */
export type PartialMessage<Message> = Message extends Uint8Array | bigint
  ? Message
  : { readonly [Property in keyof Message]?: PartialMessage<Message[Property]> };

/**
 * Calls an etcd server. Every method throws an `EtcdError` if the server reports a failure or does
 * not speak etcd's protocol, and the error of `fetch` if the connection fails.
 */
export class EtcdJsonClient {
  readonly #url: string;

  /** @param url - The server's URL without a path, such as `http://127.0.0.1:2379`. */
  constructor(url: string) {
    this.#url = url;
  }

  /** Calls a method that has one request and one response. */
  async call<Name extends UnaryName>(
    name: Name,
    request: PartialMessage<Methods[Name]["request"]["empty"]>,
    signal?: AbortSignal,
  ): Promise<Methods[Name]["response"]["empty"]> {
    const method: Method = METHODS[name];
    const response = await this.#post(method, request, signal);
    return fromJson(method.response as Schema<never>, this.#parse(await response.text()));
  }

  /** Creates one watch and yields its responses, of which the first confirms the creation. */
  async *watch(
    createRequest: PartialMessage<WatchCreateRequest>,
    signal?: AbortSignal,
  ): AsyncGenerator<WatchResponse, void> {
    const response = await this.#post(METHODS.watch, { createRequest }, signal);
    let pending: Uint8Array = new Uint8Array(0);
    for await (const chunk of response.body ?? []) {
      const { lines, rest } = splitLines(Buffer.concat([pending, chunk]));
      pending = rest;
      for (const line of lines)
        yield fromJson(METHODS.watch.response, this.#parse(Buffer.from(line).toString())["result"]);
    }
  }

  async #post(
    method: Method,
    request: unknown,
    signal: AbortSignal | undefined,
  ): Promise<Response> {
    const options = {
      method: "POST",
      body: JSON.stringify(toJson(method.request, request)),
      signal,
      // By default, Bun ends a request after five minutes without data, such as a quiet watch.
      timeout: false,
      // A proxy from the variable `http_proxy` could not reach this machine's loopback port.
      proxy: false as const,
    };
    const response = await fetch(`${this.#url}/v3/${method.jsonPaths[0]}`, options);
    if (response.ok) return response;
    this.#parse(await response.text());
    throw this.#protocolError();
  }

  /** Parses a body or a line of a stream, and throws the error that it reports, if any. */
  #parse(text: string): Record<string, unknown> {
    let json;
    try {
      json = { ...JSON.parse(text) };
    } catch {
      throw this.#protocolError();
    }
    const failure = typeof json.error === "object" ? json.error : json;
    const status: unknown = failure?.code ?? failure?.grpc_code;
    if (typeof status !== "number") return json;
    throw new EtcdError(status as GrpcStatus, String(failure.message));
  }

  #protocolError(): EtcdError {
    return new EtcdError(GRPC_STATUS.unknown, `${this.#url} does not respond like an etcd server`);
  }
}
