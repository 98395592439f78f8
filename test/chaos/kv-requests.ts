/** Draws requests to the key-value store, for the `kv` campaign and for the simulator. */
import type { Random } from "../../src/base/random.ts";
import { pick, shuffled } from "../../src/teaching/simulator/random-streams.ts";
import type { KvRequest, KvResponse, KvStep } from "./kv-history.ts";

/** The keys of the operations. They are few, so that operations conflict. */
export const KEYS = ["/key/a", "/key/b", "/key/c", "/key/d"];

/** A request that reads every key. */
export const READ_ALL: KvRequest = { conditions: [], steps: [{ type: "get", key: "/" }] };

/** The source of the requests of one history. */
export class KvRequests {
  readonly #random: Random;
  /** The latest revision of each key that a response has shown, for use in conditions. */
  readonly #seen = new Map<string, number>();
  #nextValue = 1;

  constructor(random: Random) {
    this.#random = random;
  }

  /** Returns a random get, put, delete or transaction. */
  next(): KvRequest {
    const [key, other] = shuffled(this.#random, KEYS) as [string, string];
    const unchanged = (each: string) => ({ key: each, modRevision: this.#seen.get(each) ?? 0 });
    const getAll: KvStep = { type: "get", key: "/key/" };
    return pick<KvRequest>(this.#random, [
      { conditions: [], steps: [{ type: "get", key }] },
      { conditions: [], steps: [getAll] },
      { conditions: [], steps: [this.put(key)] },
      { conditions: [], steps: [{ type: "delete", key }] },
      { conditions: [unchanged(key)], steps: [this.put(key)] },
      { conditions: [unchanged(key)], steps: [{ type: "get", key: other }] },
      { conditions: [], steps: [this.put(key), this.put(other)] },
      {
        conditions: [unchanged(key), unchanged(other)],
        steps: [{ type: "delete", key }, this.put(other), getAll],
      },
    ]);
  }

  /** Returns a step that writes a value that no other step writes. */
  put(key: string): Extract<KvStep, { type: "put" }> {
    return { type: "put", key, value: String(this.#nextValue++) };
  }

  /** Notes the revisions in a response, so that later conditions often hold. */
  handleResponse(request: KvRequest, response: KvResponse): void {
    for (const { key, modRevision } of response.results.flat()) this.#seen.set(key, modRevision);
    for (const [i, { type, key }] of request.steps.entries())
      if (i < response.results.length && type !== "get")
        this.#seen.set(key, type === "put" ? response.revision : 0);
  }
}
