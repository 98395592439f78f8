/** Tests how the proposals of a replica end if their append fails. */

import { describe, expect, it, vi } from "vitest";
import { SessionGroup } from "../../../../src/client/session-group.ts";
import { Proposals } from "../../../../src/client/state-machine/proposals.ts";
import { createClientWithEntry } from "../../../support/client/connect-client.ts";
import { rejectionOf } from "../../../support/client/sample-messages.ts";

describe("Proposals", () => {
  it("fails a proposal as soon as its session gives up, so that it cannot succeed out of order", async () => {
    const { cluster, client } = await createClientWithEntry("first");
    const group = new SessionGroup(client["rpc"], cluster.environment.entropy);
    // The first attempt stays open, so the command may still be appended after later ones.
    let attempts = 0;
    cluster.intercept("stateMachineAppend", () =>
      ++attempts === 1 ? "drop" : rejectionOf("forbidden"),
    );
    const reject = vi.fn<(error: Error) => void>();
    new Proposals(2, 1, group).add("command", { timeoutMs: 60_000 }, () => {}, reject);
    await cluster.time.run(1_000);
    expect(reject.mock.calls).toMatchObject([[{ code: "OUTCOME_UNKNOWN", requestId: null }]]);
  });
});
