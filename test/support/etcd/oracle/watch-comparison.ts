/**
 * Sends the same requests on a watch stream of each system, and compares what the streams receive.
 *
 * Events arrive asynchronously, so they are compared only before a step that could drop them (a
 * cancellation or a compaction), and at the end. The expected events are always those that etcd has
 * sent. The model of a watch in this file only decides how long to wait for them.
 */
import type * as rpc from "etcd3";
import { until } from "../../e2e/wait.ts";
import type { GrpcClient } from "../grpc-client.ts";
import type { PermittedDifferences } from "./differences.ts";
import type { Message } from "./endpoint.ts";
import { Mismatch } from "./mismatch.ts";
import { bytes, type StoreView } from "./steps.ts";
import { NO_WATCH_ID, WatchRecorder } from "./watch-recorder.ts";

/** The time after which a response counts as missing. */
const RESPONSE_TIMEOUT_MS = 15_000;

const ALL_KEYS = { key: bytes("\0"), range_end: bytes("\0") };

/** A watch that etcd has created and that the client has not canceled. */
interface OpenWatch {
  readonly request: rpc.IWatchCreateRequest;
  readonly startRevision: number;
}

/** The options of a {@link WatchComparison}. */
export interface WatchComparisonOptions {
  readonly etcd: GrpcClient;
  readonly ours: GrpcClient;
  readonly differences: PermittedDifferences;
  /** Called with the name of each case that has occurred. */
  readonly cover: (name: string) => void;
}

/** The watch streams of one history. Its methods throw a {@link Mismatch} if they differ. */
export class WatchComparison {
  readonly #options: WatchComparisonOptions;
  readonly #etcd: WatchRecorder;
  readonly #ours: WatchRecorder;
  /** A watch of etcd that receives every event of the history. */
  readonly #allEvents: WatchRecorder;
  readonly #watches = new Map<string, OpenWatch>();
  /** For each watch ID, the number of items in its transcript that have been compared. */
  readonly #comparedItems = new Map<string, number>();
  /** True if etcd may not yet have started a watch of an old revision. */
  #isCatchingUp = false;

  constructor(options: WatchComparisonOptions) {
    this.#options = options;
    this.#etcd = new WatchRecorder(options.etcd);
    this.#ours = new WatchRecorder(options.ours);
    this.#allEvents = new WatchRecorder(options.etcd);
  }

  /** Starts to follow the events of etcd. The caller must not write before this has resolved. */
  async start(): Promise<void> {
    this.#allEvents.send({ create_request: ALL_KEYS });
    await this.#waitForEtcd(() => this.#allEvents.creations.length > 0);
  }

  /** Sends a request on both streams, and compares the responses that it causes directly. */
  async send(request: rpc.IWatchRequest, store: StoreView): Promise<void> {
    if (request.create_request) return this.#create(request.create_request, store);
    if (request.cancel_request) return this.#cancel(String(request.cancel_request.watch_id), store);
    if (request.progress_request) return this.#requestProgress(store);
    this.#sendToBoth(request);
  }

  /** Waits for the events up to the current revision, and compares all responses so far. */
  async settle(store: StoreView): Promise<void> {
    if (this.#isCatchingUp) await this.#waitForCatchUp();
    const events = this.#allEvents.transcript("0");
    const firstRevision = Number(this.#allEvents.creations[0]!["header"].revision);
    await this.#waitForEtcd(() => (revisionOf(events.at(-1)) || firstRevision) >= store.revision);
    for (const [id, watch] of this.#watches) {
      const revision = revisionOf(events.findLast((event) => isReported(watch, event)));
      await this.#waitForEtcd(() => revisionOf(this.#etcd.transcript(id).at(-1)) >= revision);
    }
    await this.#compareTranscripts();
    if (this.#etcd.fragments > 0 && this.#ours.fragments > 0)
      this.#options.cover("Watch: fragment");
  }

  /** Cancels the streams. */
  close(): void {
    for (const recorder of [this.#etcd, this.#ours, this.#allEvents]) recorder.close();
  }

  async #create(request: rpc.IWatchCreateRequest, store: StoreView): Promise<void> {
    if (Number(request.start_revision) < 0 && this.#options.differences.has("negativeStart"))
      return;
    const count = this.#etcd.creations.length;
    this.#sendToBoth({ create_request: request });
    await this.#waitForEtcd(() => this.#etcd.creations.length > count);
    await this.#waitForOurs(() => this.#ours.creations.length > count);
    const response = this.#etcd.creations[count]!;
    this.#compare("the response to a create request", response, this.#ours.creations[count]);
    if (response["canceled"]) return this.#options.cover(`Watch: ${response["cancel_reason"]}`);

    const startRevision = Number(request.start_revision ?? 0) || store.revision + 1;
    if (startRevision < store.compactRevision)
      return this.#endCompacted(response["watch_id"], { request, startRevision }, store);
    this.#watches.set(response["watch_id"], { request, startRevision });
    this.#isCatchingUp ||= startRevision <= store.revision;
    if (startRevision === store.compactRevision) this.#options.cover("Watch: oldest start");
    else if (startRevision <= store.revision) this.#options.cover("Watch: old start");
    else if (startRevision > store.revision + 1) this.#options.cover("Watch: future start");
  }

  /** Compares the errors of a watch that starts too early. See `DIFFERENCES.compactedWatchId`. */
  async #endCompacted(id: string, watch: OpenWatch, store: StoreView): Promise<void> {
    const transcript = this.#etcd.transcript(id);
    await this.#waitForEtcd(() => transcript.at(-1)!["canceled"]);
    const count = transcript.length;
    await this.#waitForRequests(store);
    this.#sendToBoth({ cancel_request: { watch_id: id } });
    await this.#waitForEtcd(() => transcript.length > count);
    transcript.pop();
    const ours = this.#ours.transcript(id);
    await this.#waitForOurs(() => ours.at(-1)!["canceled"]);
    if (ours.at(-1)!["compact_revision"] === "0") {
      // See `DIFFERENCES.quietWatch`. Our watch must have reported every compacted event.
      const isCompacted = (item: Message) =>
        isReported(watch, item) && revisionOf(item) < store.compactRevision;
      const reported = ours.splice(count - 1, Infinity, transcript.at(-1)!).map(revisionOf);
      const due = this.#allEvents.transcript("0").filter(isCompacted).map(revisionOf);
      return this.#compare(
        `the revisions that watch ${id} has lost`,
        [],
        due.filter((each) => !reported.includes(each)),
      );
    }
    await this.#compareTranscript(id);
    this.#options.cover("Watch: compacted start");
  }

  async #cancel(id: string, store: StoreView): Promise<void> {
    const request = { cancel_request: { watch_id: id } };
    const watch = this.#watches.get(id);
    this.#options.cover(`Watch: cancel ${watch ? "known" : "unknown"} ID`);
    // etcd does not respond for an unknown ID. A response of ours would be found later.
    if (watch === undefined) return this.#sendToBoth(request);
    await this.settle(store);
    this.#watches.delete(id);
    await this.#exchange(id, request);
  }

  async #requestProgress(store: StoreView): Promise<void> {
    const watches = [...this.#watches.values()];
    const isStarted = ({ request }: OpenWatch) =>
      Number(request.start_revision ?? 0) <= store.revision;
    // See the difference `delayedProgress`.
    await this.settle(store);
    if (watches.length > 0 && watches.every(isStarted)) {
      this.#options.cover("Watch: progress");
      return this.#exchange(NO_WATCH_ID, { progress_request: {} });
    }
    if (this.#options.differences.has("earlyProgress")) return;
    this.#options.cover("Watch: unanswered progress");
    this.#sendToBoth({ progress_request: {} });
    await this.#waitForRequests(store);
  }

  /** Waits until both servers have handled all requests, by sending one more that they reject. */
  #waitForRequests(store: StoreView): Promise<void> {
    return this.#create({ key: bytes("b"), range_end: bytes("a") }, store);
  }

  /** Sends a request that gets one response with the given watch ID, and compares the responses. */
  async #exchange(id: string, request: rpc.IWatchRequest): Promise<void> {
    const count = this.#etcd.transcript(id).length;
    this.#sendToBoth(request);
    await this.#waitForEtcd(() => this.#etcd.transcript(id).length > count);
    await this.#compareTranscripts();
  }

  /**
   * Waits until etcd has started the watches of old revisions. It starts all of them together,
   * every 100 ms, so this creates one more and waits for its first event or its error.
   */
  async #waitForCatchUp(): Promise<void> {
    const stream = this.#options.etcd.stream("Watch/Watch");
    stream.send({ create_request: { ...ALL_KEYS, start_revision: 1 } });
    await stream.next();
    await stream.next();
    stream.cancel();
    this.#isCatchingUp = false;
  }

  async #compareTranscripts(): Promise<void> {
    for (const id of new Set([...this.#etcd.transcripts.keys(), ...this.#ours.transcripts.keys()]))
      await this.#compareTranscript(id);
    this.#compare("the first problem of the watch stream", this.#etcd.problem, this.#ours.problem);
  }

  /** Compares the new items of one watch ID. etcd must have sent all that are due. */
  async #compareTranscript(id: string): Promise<void> {
    const [expected, actual] = [this.#etcd.transcript(id), this.#ours.transcript(id)];
    await this.#waitForOurs(() => actual.length >= expected.length);
    const length = Math.max(expected.length, actual.length);
    for (let i = this.#comparedItems.get(id) ?? 0; i < length; i++) {
      this.#compare(`item ${i} of watch ${id}`, expected[i], actual[i]);
      const { type, prev_kv: previous } = expected[i]!;
      if (type) this.#options.cover(`Watch: ${type} ${previous ? "with" : "without"} prev_kv`);
    }
    this.#comparedItems.set(id, length);
  }

  #compare(subject: string, expected: unknown, actual: unknown): void {
    if (!this.#options.differences.areEquivalent(expected, actual))
      throw new Mismatch(subject, expected, actual ?? this.#ours.problem);
  }

  #sendToBoth(request: rpc.IWatchRequest): void {
    this.#etcd.send(request);
    this.#ours.send(request);
  }

  async #waitForEtcd(condition: () => boolean): Promise<void> {
    await until("etcd sends the expected watch response", condition, RESPONSE_TIMEOUT_MS, 1);
  }

  /** Returns at the timeout too, because the comparison that follows shows what is missing. */
  async #waitForOurs(condition: () => boolean): Promise<void> {
    const isDone = () => condition() || this.#ours.problem !== null;
    await until("a watch response", isDone, RESPONSE_TIMEOUT_MS, 1).catch(() => {});
  }
}

/** Returns the revision of an event, or 0 for anything else. */
function revisionOf(item: Message | undefined): number {
  return Number(item?.["kv"]?.mod_revision ?? 0);
}

/** Returns true if a watch should report an item of the watch of all keys. */
function isReported({ request, startRevision }: OpenWatch, item: Message): boolean {
  if (revisionOf(item) < Math.max(startRevision, 1)) return false;
  const filters: readonly unknown[] = request.filters ?? [];
  if (filters.includes(item["type"] === "Put" ? 0 : 1)) return false;
  const key: string = item["kv"].key;
  const start = request.key?.toString("latin1") || "\0";
  const end = request.range_end?.toString("latin1") ?? "";
  return end === "" ? key === start : key >= start && (end === "\0" || key < end);
}
