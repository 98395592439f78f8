/** Tests the advice in the error responses of the HTTP gateway. */

import { describe, expect, it } from "vitest";
import { RaftError } from "../../../src/client/errors.ts";
import { outcomeUnknownError } from "../../../src/client/failures.ts";
import type { UnreachableDetails } from "../../../src/client/types.ts";
import { toProblem } from "../../../src/http/problem.ts";
import { clusterStatus } from "../../support/cli/sample-data.ts";
import { stub } from "../../support/stub.ts";

describe("toProblem (converts an error to an HTTP response)", () => {
  it("suggests an HTTP request instead of a shell command if the requested entries have been trimmed", () => {
    const details = { requestedIndex: 1, firstIndex: 41_000 };
    const { message } = toProblem(new RaftError("TRIMMED", "trimmed", { details }));
    expect(message).toMatch(/before index 41000 have been trimmed.*'GET \/log\?from=41000'\.$/);
    expect(message).not.toContain("raft log");
  });

  it("names the cause that the status shows, but no shell command", () => {
    const hint = "Node 2 has a full disk.\n  To limit the log:\n      raft retention 5GB";
    const details = { status: clusterStatus([]) };
    expect(toProblem(new RaftError("DISK_FULL", "no space", { details, hint })).message).toBe(
      "No space. Node 2 has a full disk. It is safe to retry.",
    );
  });

  it("says so if the nodes ignore a gateway because of its key", () => {
    const diagnostics = [
      { type: "key mismatch", host: "10.0.0.9", cause: "no local key" },
    ] as const;
    const details = stub<UnreachableDetails>({ diagnostics, discovered: [] });
    expect(
      toProblem(new RaftError("UNREACHABLE", "no node responded", { details })).message,
    ).toMatch(
      /^No node responded\. .* uses a cluster key that this gateway lacks\. .* a client key/,
    );
  });

  it.each([
    new RaftError("NO_RESPONSE", "no leader", { requestId: "order-17" }),
    outcomeUnknownError("no leader", { requestId: "order-17" }),
  ])(
    "advises retrying with the same Idempotency-Key if an append fails (error: $code)",
    (error) => {
      const { message } = toProblem(error);
      expect(message).toBe("No leader. It is safe to retry with the same Idempotency-Key.");
    },
  );
});
