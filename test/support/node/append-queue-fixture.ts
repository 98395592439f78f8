/** Sets up an `AppendQueue` on a fake leader, and records the responses that the queue sends. */

import { AppendQueue } from "../../../src/node/replica/append-queue.ts";
import type { AppendRequest } from "../../../src/formats/requests.ts";
import type { Response } from "../../../src/formats/responses.ts";
import { dummyPayloads, FakeLeader } from "./fake-leader.ts";

/** The ID of the first test client. */
export const CLIENT_A = "a".repeat(32);
/** The ID of the second test client. */
export const CLIENT_B = "b".repeat(32);

/** The request fields that a test overrides, and the circumstances in which the request arrives. */
interface RequestOptions extends Partial<Omit<AppendRequest, "type">> {
  /**
   * The label that identifies the response to this request. The default is the first letter of the
   * client ID followed by the sequence number, such as "a1".
   */
  readonly label?: string;
  /** The time at which the request arrives. The default is 0. */
  readonly nowMs?: number;
}

/** An `AppendQueue` with a `FakeLeader`. The methods are bound, so tests can destructure them. */
export class AppendQueueFixture {
  readonly leader = new FakeLeader();
  readonly queue = new AppendQueue(this.leader.deps);
  /** The responses that the queue has sent since the last call of `takeResponses`. */
  readonly responses: { readonly label: string; readonly response: Response }[] = [];

  /** Sends an append request to the queue. By default, the request has one dummy entry. */
  readonly send = (clientId: string, firstSequence: number, options: RequestOptions = {}): void => {
    const { label = `${clientId[0]}${firstSequence}`, nowMs = 0, ...overrides } = options;
    const fields = {
      clientId,
      firstSequence,
      count: 1,
      sessionStartIndex: 1,
      ifLast: null,
      payloads: dummyPayloads(overrides.count ?? 1),
      ...overrides,
    };
    const request: AppendRequest = { type: "append", ...fields };
    const respond = (response: Response): void => void this.responses.push({ label, response });
    this.queue.handleRequest(request, respond, nowMs);
  };

  /** Commits the log up to `index`, and lets the queue decide again on its held requests. */
  readonly commit = (index = this.leader.lastIndex): void => {
    this.leader.commitIndex = index;
    this.queue.handleCommit(index, 0);
    this.queue.releaseHeldRequests(0);
  };

  /**
   * Removes the recorded responses and returns each as a line that starts with its label:
   *
   *     a1 at 4 t2                appended at index 4 in term 2
   *     a1 at 4+3 t2 duplicate    a retry of three entries, which start at index 4
   *     a3 out of order 2         rejected, with the error code and its number
   */
  readonly takeResponses = (): readonly string[] =>
    this.responses.splice(0).map(({ label, response }) => `${label} ${formatResponse(response)}`);
}

function formatResponse(response: Response): string {
  if (response.type === "appended") {
    const { index, count, term, duplicate } = response;
    return `at ${index}${count > 1 ? `+${count}` : ""} t${term}${duplicate ? " duplicate" : ""}`;
  }
  if (response.type === "rejected")
    return response.code + (response.number === null ? "" : ` ${response.number}`);
  return response.type;
}
