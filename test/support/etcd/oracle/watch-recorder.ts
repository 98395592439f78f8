/**
 * Records the responses on one watch stream in a form that does not depend on timing. A server may
 * interleave the responses of different watches, and may batch the events of several revisions.
 */
import type * as rpc from "etcd3";
import type { GrpcClient, GrpcStream } from "../grpc-client.ts";
import { type Message, toMessage } from "./endpoint.ts";

/** The watch ID of a response that concerns no single watch. */
export const NO_WATCH_ID = "-1";

/** A watch stream and everything that it has received. */
export class WatchRecorder {
  /** For each watch ID, its events and the responses that have no events, in order. */
  readonly transcripts = new Map<string, Message[]>();
  /** The responses to the requests that create a watch, in order. */
  readonly creations: Message[] = [];
  /** The number of responses that were marked as fragments. */
  fragments = 0;
  /** The first violation of the protocol or failure of the stream, or null. */
  problem: string | null = null;
  readonly #stream: GrpcStream<rpc.IWatchRequest, rpc.IWatchResponse>;
  /** For each watch ID, the revision up to which the server has reported all events. */
  readonly #completeRevisions = new Map<string, number>();
  /** For each watch ID, the events in the fragments of an unfinished response. */
  readonly #partialEvents = new Map<string, Message[]>();

  constructor(client: GrpcClient) {
    this.#stream = client.stream("Watch/Watch");
    this.#receive().catch((error: unknown) => (this.problem ??= String(error)));
  }

  /** Sends a request on the stream. */
  send(request: rpc.IWatchRequest): void {
    this.#stream.send(request);
  }

  /** Returns the transcript of a watch ID, which is empty if the ID has had no response. */
  transcript(id: string): Message[] {
    if (!this.transcripts.has(id)) this.transcripts.set(id, []);
    return this.transcripts.get(id)!;
  }

  /** Cancels the stream. */
  close(): void {
    this.#stream.cancel();
  }

  async #receive(): Promise<void> {
    for (let response; (response = await this.#stream.next(Infinity)) !== null;)
      this.#handleResponse(toMessage(response) as Message);
    this.problem ??= "the server has ended the stream";
  }

  #handleResponse(response: Message): void {
    const { watch_id: id, created, canceled, events, header } = response;
    if (events.length > 0) return this.#handleEvents(response);
    if (created) this.creations.push(response);
    if (created) this.#completeRevisions.delete(id);
    // A periodic progress notification depends on the clock, so only its promise is checked.
    if (created || canceled || id === NO_WATCH_ID) this.transcript(id).push(response);
    else this.#completeRevisions.set(id, Number(header.revision));
  }

  #handleEvents({ watch_id: id, events: newEvents, header, ...flags }: Message): void {
    const events: Message[] = [...(this.#partialEvents.get(id) ?? []), ...newEvents];
    this.#partialEvents.set(id, flags["fragment"] ? events : []);
    if (flags["fragment"]) return void this.fragments++;
    const first = Number(events[0]!["kv"].mod_revision);
    const last = Number(events.at(-1)!["kv"].mod_revision);
    if (first <= (this.#completeRevisions.get(id) ?? 0))
      this.problem ??= `watch ${id} got an event of revision ${first}, which was complete`;
    if (last > Number(header.revision))
      this.problem ??= `watch ${id} got revision ${last} with header revision ${header.revision}`;
    this.#completeRevisions.set(id, last);
    this.transcript(id).push(...events.map((event) => ({ ...event, flags })));
  }
}
