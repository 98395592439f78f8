/**
 * Ends a key rotation on this node as soon as it has ended on a member, so that the previous key
 * does not stay valid wherever the finished key file has not arrived (WIRE.md, "Key rotation").
 */

import type { MonotonicMs } from "../base/types.ts";
import type { NodeReport } from "../formats/status-report.ts";
import type { Endpoint } from "../network/transport/endpoint.ts";
import { fingerprintsOf, hasDroppedKeyOf } from "../network/transport/key-change.ts";
import { type ClusterKey, withoutPreviousKey } from "../network/transport/key.ts";
import type { Connection } from "../network/transport/types.ts";
import type { DataDirectory } from "./data-directory.ts";
import type { OutgoingRequests, ResponseHandler } from "./outgoing-requests.ts";
import type { NodeOptions } from "./types.ts";

/** The shortest interval at which a node in a rotation asks the other nodes for their keys. */
const QUERY_INTERVAL_MS = 500;
/** The time for which a node waits for the response to such a query. */
const QUERY_TIMEOUT_MS = 3_000;

/** The dependencies of `KeyRotation`. */
export interface KeyRotationDependencies {
  readonly options: Pick<NodeOptions, "key" | "waitsForKeyFile">;
  readonly directory: Pick<DataDirectory, "clusterId">;
  readonly endpoint: Pick<Endpoint, "nodes" | "usesNewestKey">;
  readonly outgoing: Pick<OutgoingRequests, "send">;
  /** Switches the node to another key. */
  readonly setKey: (key: ClusterKey) => void;
}

/** Drops this node's previous key once a member has dropped it. */
export class KeyRotation {
  readonly #deps: KeyRotationDependencies;
  #nextQueryMs: MonotonicMs = -Infinity;

  constructor(deps: KeyRotationDependencies) {
    this.#deps = deps;
  }

  /** Queries the other nodes during a rotation. Call it at least once a second. */
  tick(nowMs: MonotonicMs): void {
    const { options, endpoint, outgoing } = this.#deps;
    const { key } = options;
    if (key.previous === null || nowMs < this.#nextQueryMs) return;
    if (key.auth === "none" && options.waitsForKeyFile === true) return;
    for (const node of endpoint.nodes()) {
      // The interval starts only with a query, so that a restarted node asks its first peer at
      // once.
      this.#nextQueryMs = nowMs + QUERY_INTERVAL_MS;
      const onResponse: ResponseHandler = (response) => {
        if (response?.type === "status") this.#handleReport(node, response.report);
      };
      outgoing.send(node, { type: "status", targetId: null }, onResponse, nowMs + QUERY_TIMEOUT_MS);
    }
  }

  #handleReport(from: Connection, { state, clusterId, keys }: NodeReport): void {
    const { options, directory, endpoint, setKey } = this.#deps;
    // A restored cluster has the same name and key, but says nothing about this one's rotation.
    if (state !== "member" || (directory.clusterId ?? clusterId) !== clusterId) return;
    if (keys === undefined || !hasDroppedKeyOf(keys, fingerprintsOf(options.key))) return;
    // The previous key may have leaked, or be no secret, so only the new key proves the report.
    if (endpoint.usesNewestKey(from)) setKey(withoutPreviousKey(options.key));
  }
}
