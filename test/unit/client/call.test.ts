/** Tests when a failed call counts as not applied, and when its outcome is unknown. */

import { describe, expect, it } from "vitest";
import { Call } from "../../../src/client/call.ts";
import type { AppendRequest } from "../../../src/formats/requests.ts";
import type { Rejection } from "../../../src/formats/responses.ts";
import { rejectionOf } from "../../support/client/sample-messages.ts";

describe("Call.outcome", () => {
  const busy = rejectionOf("busy");
  const lastIndexMismatch = (number: number): Rejection =>
    rejectionOf("last index mismatch", "", { number });
  it.each([
    ["no attempt was sent", 0, [], busy, "not applied"],
    ["an attempt has no response", 1, [], busy, "unknown"],
    ["the only attempt was rejected", 1, [1], rejectionOf("not leader"), "not applied"],
    [
      "the node does not know whether it applied the attempt",
      1,
      [1],
      rejectionOf("unknown"),
      "unknown",
    ],
    ["one of two attempts has no response", 2, [2], busy, "unknown"],
    ["both attempts were rejected", 2, [1, 2], busy, "not applied"],
    ["only one of two attempts was rejected, but twice", 2, [1, 1], busy, "unknown"],
    [
      "an entry after the ifLast index is already committed",
      2,
      [2],
      lastIndexMismatch(9),
      "not applied",
    ],
    ["the log may still reach the ifLast index", 2, [2], lastIndexMismatch(7), "unknown"],
    [
      "the session expired while an attempt has no response",
      2,
      [2],
      rejectionOf("session expired"),
      "unknown",
    ],
  ])(
    "classifies a failed append as either not applied or unknown: %s",
    (_, attempts, rejectedAttemptIds, rejection, outcome) => {
      const request = { type: "append", ifLast: 8 } as AppendRequest;
      const call = new (class extends Call {
        handleResult(): void {}
      })(request, "leader", 0);
      for (let attemptId = 1; attemptId <= attempts; attemptId++)
        call.recordAttempt(attemptId, attemptId);
      for (const attemptId of rejectedAttemptIds) call.recordRejection(attemptId, rejection);
      expect(call.outcome).toBe(outcome);
    },
  );
});
