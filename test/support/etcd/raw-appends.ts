/** Provides the means to append records to the store that no store service would append. */

import { seededRandom } from "../../../src/base/random.ts";
import type { RaftClient } from "../../../src/client/client.ts";
import { SessionGroup } from "../../../src/client/session-group.ts";
import { Session } from "../../../src/client/session.ts";
import { encodePayloads } from "../../../src/formats/record.ts";
import type { AppendKind, Request } from "../../../src/formats/requests.ts";
import { entropyOf } from "../../../src/teaching/simulator/random-streams.ts";

const TIMEOUT_MS = 30_000;

/** The number of proposers so far, which gives each one a session ID of its own. */
let proposerCount = 0;

/** Returns a session that appends any bytes as commands of the store. */
export function connectProposer(client: RaftClient) {
  const session = new Session(
    new SessionGroup(client["rpc"], entropyOf(seededRandom(++proposerCount)), TIMEOUT_MS),
    "command",
  );
  return { propose: (command: Uint8Array) => session.send(command) };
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
  if (kind === "client") return { type: "append", ...fields };
  if (kind === "command") return { type: "storeAppend", ...fields };
  return { type: "serviceAppend", kind, ...fields };
}

/** Sends a request to the leader, and resolves with the response. */
export function send(client: RaftClient, request: Request, timeoutMs = 2_000): Promise<unknown> {
  const rpc = client["rpc"];
  return rpc.request(request, "leader", rpc.clock.monotonicMs() + timeoutMs);
}
