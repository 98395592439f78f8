/** Relays the queries of `client.kv` to this node's store service, without decoding them. */

import type { LogIndex, MonotonicMs } from "../base/types.ts";
import type { Request } from "../protocol/requests.ts";
import { reservedIdOf } from "../protocol/state-machines.ts";
import type { Connection } from "../transport/types.ts";
import type { Replica } from "./replica/replica.ts";
import { rejection, type Respond } from "./responses.ts";
import type { LoopScheduler } from "./scheduler.ts";
import type { NodeServices } from "./types.ts";

const NO_SERVICES = "a node that a program has started with startNode does not serve the store";
const NOT_SERVING = "the store service is starting, loading, overloaded or down";
/** The limit on the total size of the requests that wait for a read index. */
const MAX_HELD_BYTES = 4 << 20;

/** Reports whether the table of state machines has the store, as far as it is committed here. */
export function hasStore({ core, log }: Pick<Replica, "core" | "log">): boolean {
  return reservedIdOf(log.state.summaryAt(core.commitIndex).stateMachines) !== null;
}

/** Serves `store` requests. After the rejection "busy", a client asks another node. */
export class StoreRelay {
  readonly #services: Pick<NodeServices, "callStore"> | undefined;
  readonly #scheduler: Pick<LoopScheduler, "schedule">;
  #heldBytes = 0;

  constructor(
    services: Pick<NodeServices, "callStore"> | undefined,
    scheduler: Pick<LoopScheduler, "schedule">,
  ) {
    this.#services = services;
    this.#scheduler = scheduler;
  }

  /** Calls `respond` at most once. `body` needs to be valid only during this call. */
  handleRequest(
    replica: Pick<Replica, "core" | "log" | "reads">,
    { body, needsReadIndex }: Extract<Request, { type: "store" }>,
    respond: Respond,
    nowMs: MonotonicMs,
    from: Connection,
  ): void {
    const services = this.#services;
    if (services === undefined) return respond(rejection("busy", NO_SERVICES));
    if (!hasStore(replica)) {
      // The client treats "no store" as an empty store. Before giving that response, catch up with
      // the leader's commit index, because this node may not have seen the store's creation yet.
      const confirm = () =>
        hasStore(replica)
          ? rejection("busy", NOT_SERVING)
          : ({ type: "store", body: null } as const);
      return replica.reads.respondWhenCurrent(confirm, respond, nowMs, from);
    }
    const queries = new Uint8Array(body);
    const relay = (readIndex: LogIndex | null): void =>
      services.callStore(queries, readIndex, (replies) => {
        respond(
          replies === null ? rejection("busy", NOT_SERVING) : { type: "store", body: replies },
        );
        this.#scheduler.schedule();
      });
    const canHold = this.#heldBytes + queries.length <= MAX_HELD_BYTES;
    if (!needsReadIndex || replica.core.role !== "leader" || !canHold) return relay(null);
    // Confirm the read index first (thesis §6.4), or else the service would ask this node for it.
    this.#heldBytes += queries.length;
    const onConfirmed: Respond = (response) => {
      this.#heldBytes -= queries.length;
      relay(response.type === "readIndex" ? response.index : null);
    };
    replica.reads.handleRequest(null, onConfirmed, nowMs, from);
  }
}
