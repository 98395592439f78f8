/** Relays the queries of `client.kv` to this node's store service, without decoding them. */

import type { MonotonicMs } from "../base/types.ts";
import { reservedIdOf } from "../protocol/state-machines.ts";
import type { Connection } from "../transport/types.ts";
import type { Replica } from "./replica/replica.ts";
import { rejection, type Respond } from "./responses.ts";
import type { LoopScheduler } from "./scheduler.ts";
import type { NodeServices } from "./types.ts";

const NO_SERVICES = "a node that a program has started with startNode does not serve the store";
const NOT_SERVING = "the store service is starting, loading, overloaded or down";

/** Reports whether the table of state machines has the store, as far as it is committed here. */
export function hasStore({ core, log }: Pick<Replica, "core" | "log">): boolean {
  return reservedIdOf(log.state.summaryAt(core.commitIndex).stateMachines) !== null;
}

/** Serves `store` requests. After the rejection "busy", a client asks another node. */
export class StoreRelay {
  readonly #services: Pick<NodeServices, "callStore"> | undefined;
  readonly #scheduler: Pick<LoopScheduler, "schedule">;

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
    body: Uint8Array,
    respond: Respond,
    nowMs: MonotonicMs,
    from: Connection,
  ): void {
    if (this.#services === undefined) return respond(rejection("busy", NO_SERVICES));
    if (!hasStore(replica)) {
      // A missing store reads as empty, so this node must first prove that it does not merely lag.
      const confirm = () =>
        hasStore(replica)
          ? rejection("busy", NOT_SERVING)
          : ({ type: "store", body: null } as const);
      return replica.reads.respondWhenCurrent(confirm, respond, nowMs, from);
    }
    this.#services.callStore(new Uint8Array(body), (replies) => {
      respond(replies === null ? rejection("busy", NOT_SERVING) : { type: "store", body: replies });
      this.#scheduler.schedule();
    });
  }
}
