/** Provides the means to append records to the store that no store service would append. */

import { seededRandom } from "../../../src/base/random.ts";
import type { RaftClient } from "../../../src/client/client.ts";
import { SessionGroup } from "../../../src/client/session-group.ts";
import { Session } from "../../../src/client/session.ts";
import { encodePayloads } from "../../../src/protocol/record.ts";
import type { AppendKind, Request } from "../../../src/protocol/requests.ts";
import { encodeStorePayload } from "../../../src/protocol/state-machines.ts";
import { entropyOf } from "../../../src/sim/random-streams.ts";

const TIMEOUT_MS = 30_000;

/** The number of proposers so far, which gives each one a session ID of its own. */
let proposerCount = 0;

/** Creates the store if necessary, and returns a session that appends any bytes as its commands. */
export async function connectProposer(client: RaftClient) {
  if ((await client.stateMachines()).length === 0)
    await send(client, { type: "createStateMachine", name: "kv" }, TIMEOUT_MS);
  const { id } = (await client.stateMachines())[0]!;
  const session = new Session(
    new SessionGroup(client["rpc"], entropyOf(seededRandom(++proposerCount)), TIMEOUT_MS),
    "command",
  );
  return { id, propose: (command: Uint8Array) => session.send(encodeStorePayload(id, command)) };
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
