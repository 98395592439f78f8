/**
 * Serves the method RangeStream, which returns the result of Range in chunks. A chunk is read only
 * when the client has received the previous one, so a stream holds one chunk of any range. All
 * chunks show one revision. If that revision is compacted meanwhile, the stream fails.
 */

import { runToCompletion, type Steps } from "../../../base/steps.ts";
import { EtcdError, etcdError, GRPC_STATUS, unsupportedError } from "../../../formats/kv/errors.ts";
import { withSuffix } from "../../../formats/kv/keys.ts";
import { MAX_REQUEST_BYTES } from "../../../formats/kv/limits.ts";
import {
  type RangeRequest,
  type RangeStreamResponse,
  type ResponseHeader,
  SORT_ORDER,
  SORT_TARGET,
} from "../../../formats/kv/messages.ts";
import { BATCH_BYTES } from "../../../formats/kv/queries.ts";
import { validateRange } from "../../../formats/kv/validation.ts";
import { hasFilter } from "../../store/range.ts";
import type { Store } from "../../store/store.ts";
import { unpinAll } from "../../store/unpin.ts";
import type { ResponseStream, StreamHandler } from "../api.ts";

/** The estimated memory of a chunk, which is a page of the store and may end with a large value. */
const CHUNK_BYTES = BATCH_BYTES + MAX_REQUEST_BYTES;

/** How far a stream has come. */
interface Cursor {
  readonly request: RangeRequest;
  /** The smallest key that has not been sent. */
  readonly nextKey: Uint8Array;
  readonly sentCount: number;
  /** The header at the time of the first chunk. Null before that. */
  readonly header: ResponseHeader | null;
}

/** One call of RangeStream. */
export class RangeStream implements StreamHandler<RangeRequest> {
  readonly #store: Pick<Store, "readPage">;
  readonly #stream: ResponseStream<RangeStreamResponse>;
  readonly #catchUp: (stale: boolean) => Promise<unknown>;
  readonly #header: () => ResponseHeader;
  #hasRequest = false;
  /**
   * What to do once the previous chunk is sent. Null while one is being read, and after the end.
   */
  #next: Cursor | "end" | null = null;

  /**
   * @param catchUp - Waits until the store has all acknowledged writes, unless `stale` is true.
   * @param header - Returns the header for the store's current revision.
   */
  constructor(
    store: Pick<Store, "readPage">,
    stream: ResponseStream<RangeStreamResponse>,
    catchUp: (stale: boolean) => Promise<unknown>,
    header: () => ResponseHeader,
  ) {
    this.#store = store;
    this.#stream = stream;
    this.#catchUp = catchUp;
    this.#header = header;
  }

  handleRequest(request: RangeRequest): void {
    if (this.#hasRequest) return;
    this.#hasRequest = true;
    const refusal = findRefusal(request);
    if (refusal !== null) return this.#stream.end(refusal);
    this.#catchUp(request.serializable)
      .then(() => {
        this.#next = { request, nextKey: request.key, sentCount: 0, header: null };
        this.handleDrain();
      })
      .catch((error: Error) => this.#stream.end(error));
  }

  handleRequestsEnd(): void {
    if (!this.#hasRequest)
      this.#stream.end(new EtcdError(GRPC_STATUS.internal, "grpc: the request is missing"));
  }

  handleDrain(): void {
    while (this.#next !== null) {
      const next = this.#next;
      this.#next = null;
      if (next === "end") return this.#stream.end();
      const steps = this.#readChunk(next);
      if (this.#stream.sendLarge) return void this.#stream.sendLarge(CHUNK_BYTES, steps);
      if (!runToCompletion(steps).every((chunk) => this.#stream.send(chunk))) return;
    }
  }

  handleClose(): void {
    this.#next = null;
  }

  /** Reads one chunk. As in etcd, only the last one has the header, `more` and `count`. */
  *#readChunk(cursor: Cursor): Steps<RangeStreamResponse[]> {
    const { request, nextKey, sentCount } = cursor;
    const header = cursor.header ?? this.#header();
    const allowed = request.limit > 0 ? request.limit - sentCount : Infinity;
    const limit = request.countOnly ? 0 : allowed;
    const revision = request.revision > 0 ? request.revision : header.revision;
    const page = this.#store.readPage({ ...request, type: "range", key: nextKey, revision, limit });
    if (typeof page === "string") {
      this.#stream.end(etcdError(page));
      return [];
    }
    const kvs = yield* unpinAll([...page.kvs]);
    // The count of a page includes the keys after it.
    if (kvs.length < Math.min(page.count, limit)) {
      const afterPage = withSuffix(kvs.at(-1)!.key, "\0");
      this.#next = { request, nextKey: afterPage, sentCount: sentCount + kvs.length, header };
      return [{ rangeResponse: { kvs } }];
    }
    this.#next = "end";
    const more = !request.countOnly && kvs.length < page.count;
    return [{ rangeResponse: { header, kvs, more, count: sentCount + page.count } }];
  }
}

/** Returns the error for an invalid request, or for one that etcd does not stream either. */
function findRefusal(request: RangeRequest): EtcdError | null {
  const defect = validateRange(request);
  if (defect !== null) return etcdError(defect);
  const isKeyOrder =
    request.sortTarget === SORT_TARGET.key && request.sortOrder !== SORT_ORDER.descend;
  return isKeyOrder && !hasFilter(request)
    ? null
    : unsupportedError("sorting or revision filters in RangeStream", "Use Range instead.");
}
