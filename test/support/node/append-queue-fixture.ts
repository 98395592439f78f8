/** An append queue before a log in memory, for the tests of its rules. */

import { AppendQueue } from "../../../src/node/replica/append-queue.ts";
import type { HeldLock } from "../../../src/protocol/leases.ts";
import type { AppendRequest } from "../../../src/protocol/requests.ts";
import type { Response } from "../../../src/protocol/responses.ts";
import { FakeLeader, dummyPayloads } from "./fake-leader.ts";

export const A = "a".repeat(32);
export const B = "b".repeat(32);

interface Offered extends Partial<Omit<AppendRequest, "type">> {
  readonly lock?: HeldLock;
  /** Of whoever is answered. */
  readonly name?: string;
  readonly nowMs?: number;
}

export class QueueStage {
  readonly leader = new FakeLeader();
  readonly queue = new AppendQueue(this.leader.deps);
  /** What was answered since they were taken last. */
  readonly told: { readonly name: string; readonly response: Response }[] = [];

  readonly offer = (clientId: string, firstSequence: number, offered: Offered = {}): void => {
    const { name = `${clientId[0]}${firstSequence}`, nowMs = 0, lock, ...rest } = offered;
    const payloads = dummyPayloads(rest.count ?? 1);
    const given = {
      clientId,
      firstSequence,
      count: 1,
      sessionStartIndex: 1,
      ifLast: null,
      payloads,
      ...rest,
    };
    const request: AppendRequest =
      lock === undefined ? { type: "append", ...given } : { type: "lockedAppend", ...given, lock };
    this.queue.handleRequest(request, (response) => void this.told.push({ name, response }), nowMs);
  };

  readonly commit = (index = this.leader.lastIndex): void => {
    this.leader.commitIndex = index;
    this.queue.handleCommit(index, 0);
    this.queue.releaseHeldRequests(0);
  };

  /** In a line each. */
  readonly answers = (): readonly string[] =>
    this.told.splice(0).map(({ name, response }) => `${name} ${render(response)}`);
}

function render(response: Response): string {
  if (response.type === "appended")
    return `at ${response.index}${response.count > 1 ? `+${response.count}` : ""} t${response.term}${response.duplicate ? " again" : ""}`;
  if (response.type === "rejected")
    return response.code + (response.number === null ? "" : ` ${response.number}`);
  return response.type;
}
