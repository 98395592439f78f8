/** Tests a replica's responses to administrative requests, and the deadline of its timer. */

import { describe, expect, it } from "vitest";
import type { Replica } from "../../../../src/node/replica/replica.ts";
import type { RetentionRequest } from "../../../../src/formats/requests.ts";
import type { Response } from "../../../../src/formats/responses.ts";
import { ReplicaFixture } from "../../../support/node/replica-fixture.ts";

/**
 * Timings with such rare heartbeats that the leader's other timers cannot hide a missing deadline.
 */
const SLOW_TIMINGS = { heartbeatMs: 5_000, electionMinMs: 15_000, electionMaxMs: 20_000 };

/** Starts a three-node cluster and runs it until a leader has committed an entry. */
function startCluster(): { readonly cluster: ReplicaFixture; readonly replica: Replica } {
  const cluster = new ReplicaFixture(1, SLOW_TIMINGS);
  const members = cluster.nodes.map(({ replica }) => replica);
  const leader = () => members.find(({ core }) => core.role === "leader" && core.commitIndex > 0);
  cluster.runUntil(() => leader() !== undefined);
  return { cluster, replica: leader()! };
}

describe("Replica", () => {
  it("acknowledges a change of the retention policy only after the change is committed", () => {
    const { cluster, replica } = startCluster();
    const outcomes: string[] = [];
    const setRetention = (bytes: number): void => {
      const request = {
        type: "retention",
        replacesIndex: replica.log.state.summary.retention.index,
        policy: { bytes, ageMs: null },
      };
      const respond = (response: Response): void =>
        void outcomes.push(response.type === "rejected" ? response.code : response.type);
      replica.handleRetentionRequest(request as RetentionRequest, respond);
    };
    setRetention(7);
    cluster.step(10);
    expect([outcomes, replica.log.state.summary.retention.policy.bytes]).toEqual([[], 7]);
    cluster.runUntil(() => outcomes.length > 0);
    setRetention(8);
    // Let time pass without delivering any messages, so that the leader steps down.
    for (let second = 0; second < 60; second++) cluster.step(1_000);
    expect([replica.core.role === "leader", outcomes]).toEqual([false, ["retained", "unknown"]]);
  });

  it("uses a timer to append a large request after 100 ms, even if the leader stays overloaded", () => {
    const { cluster, replica } = startCluster();
    // Build up a backlog of uncommitted entries by delivering no messages.
    for (let i = 0; i < 2; i++) cluster.append(new Uint8Array(300_000));
    for (let step = 0; step < 100; step++) cluster.step(10);
    expect(replica.core.uncommittedBytes).toBeGreaterThan(600_000);
    const { lastIndex } = replica.log;
    const sinceMs = cluster.nowMs;
    cluster.append(new Uint8Array(500_000));
    while (replica.log.lastIndex === lastIndex)
      cluster.step(Math.max(1, replica.nextDeadlineMs() - cluster.nowMs));
    expect([replica.core.role, cluster.nowMs - sinceMs]).toEqual(["leader", 100]);
  });
});
