/** Tests that a call with several steps reports its whole timeout, whichever step times out. */

import { describe, expect, it } from "vitest";
import type { RaftClient } from "../../../src/client/client.ts";
import { createClientWithEntry, expectFailure } from "../../support/client/connect-client.ts";

const OPTIONS = { timeoutMs: 2_000 };

describe("a call whose first step takes most of the timeout", () => {
  it.each<[string, (client: RaftClient) => Promise<unknown>]>([
    ["trim", (client) => client.trim(1, OPTIONS)],
    ["setRetention", (client) => client.setRetention({ bytes: null, ageMs: null }, OPTIONS)],
    ["removeMember", (client) => client.removeMember(3, OPTIONS)],
    ["addMember", (client) => client.addMember(4, OPTIONS)],
    ["transferLeadership", (client) => client.transferLeadership(2, OPTIONS)],
    ["stopNode", (client) => client.stopNode(2, OPTIONS)],
    ["stopLeader", (client) => client.stopLeader(OPTIONS)],
  ])("reports the whole timeout of %s", async (_, call) => {
    const { cluster, client } = await createClientWithEntry("x");
    const slowUntilMs = cluster.nowMs + 600;
    const isSlow = (): boolean => cluster.nowMs < slowUntilMs;
    cluster.intercept("leader", () => (isSlow() ? "drop" : undefined));
    for (const type of ["trim", "retention", "members", "transfer", "stop"] as const)
      cluster.intercept(type, () => "drop");
    expect((await expectFailure(cluster, call(client))).summary).toMatch(/(within|waited) 2\.0 s/);
  });
});
