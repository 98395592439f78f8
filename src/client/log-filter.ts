/** Keeps a client away from a cluster that has the right name, but is not the user's own. */

import type { ClusterId } from "../base/types.ts";
import { logIdOf } from "../formats/cluster-id.ts";
import type { NodeHello } from "../formats/hello.ts";
import type { ClientOptions } from "./options.ts";

/** Decides which nodes a client may use, by comparing their logs with those of the local nodes. */
export class LogFilter {
  readonly #options: Pick<ClientOptions, "clusterId" | "ownLogIds">;
  /** The accepted logs. None is ever removed, so that a wipe does not affect a running client. */
  readonly #logIds = new Set<ClusterId>();

  constructor(options: Pick<ClientOptions, "clusterId" | "ownLogIds">) {
    this.#options = options;
  }

  /** Reports whether the client may use a node, according to the earlier calls of `examine`. */
  accepts({ clusterId, bootstrapRecord }: NodeHello): boolean {
    if (this.#options.ownLogIds === undefined || bootstrapRecord === null) return true;
    return clusterId === this.#options.clusterId || this.#logIds.has(logIdOf(bootstrapRecord));
  }

  /** Like `accepts`, but first reads the local nodes' data if the log is not accepted yet. */
  examine(hello: NodeHello): boolean {
    if (hello.bootstrapRecord === null || this.accepts(hello)) return true;
    const logId = logIdOf(hello.bootstrapRecord);
    const own = this.#options.ownLogIds?.() ?? [];
    if (own.length === 0 || own.includes(logId)) this.#logIds.add(logId);
    return this.accepts(hello);
  }
}
