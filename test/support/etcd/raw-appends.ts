/** Provides the means to append records to the store that no store service would append. */

import type { RaftClient } from "../../../src/client/client.ts";
import { encodePayloads } from "../../../src/protocol/record.ts";
import type { AppendKind, Request } from "../../../src/protocol/requests.ts";

/** Starts a replica that proposes any bytes to a store without a snapshot, and applies nothing. */
export function connectProposer(client: RaftClient) {
  const ignoring = { initial: () => ({}), apply: (_state: object, _command: Uint8Array) => null };
  return client.replicate("kv", ignoring, { allowReserved: true });
}

/** Returns a request that appends one payload as an entry of the session `clientId`. */
export function appendRequest(
  kind: AppendKind,
  payload: Uint8Array,
  clientId = "e".repeat(32),
  firstSequence = 1,
): Request {
  const session = { clientId, firstSequence, sessionStartIndex: 0, ifLast: null };
  const fields = { ...session, count: 1, payloads: encodePayloads([payload]) };
  return kind === "client"
    ? { type: "append", ...fields }
    : { type: "stateMachineAppend", kind, ...fields };
}

/** Sends a request to the leader, and resolves with the response. */
export function send(client: RaftClient, request: Request, timeoutMs = 2_000): Promise<unknown> {
  const rpc = client["rpc"];
  return rpc.request(request, "leader", rpc.clock.monotonicMs() + timeoutMs);
}
