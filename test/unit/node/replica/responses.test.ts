/** Tests that a replica responds to every request exactly once, even across leader changes. */

import { describe, expect, it } from "vitest";
import type { Respond } from "../../../../src/node/responses.ts";
import { encodePayloads } from "../../../../src/formats/record.ts";
import type { Response } from "../../../../src/formats/responses.ts";
import type { MembershipChange } from "../../../../src/raft/types.ts";
import { ReplicaFixture } from "../../../support/node/replica-fixture.ts";

const SEEDS = Number(process.env["RAFT_SEEDS"] ?? 8);
const STEPS = 2_000;
/** A duration that is longer than the timeout of any request. */
const DRAIN_MS = 40_000;

/**
 * Sends random requests while one node at a time is partitioned from the others. Then heals the
 * partition and checks that each request has received exactly one response.
 */
function runRandomRequests(seed: number): void {
  const cluster = new ReplicaFixture(seed);
  const { random } = cluster;
  const responsesByRequest: Response[][] = [];
  for (let step = 0; step < STEPS; step++) {
    if (random.oneIn(200)) cluster.isolatedId = random.below(4);
    cluster.deliverAll(20);
    const responses: Response[] = [];
    if (sendRandomRequest(cluster, step, (response) => responses.push(response)))
      responsesByRequest.push(responses);
    cluster.step(random.below(5));
  }
  cluster.isolatedId = 0;
  cluster.runFor(DRAIN_MS, 20);
  const types = responsesByRequest.map((responses) => responses.map(({ type }) => type).join(", "));
  expect(types.filter((list) => list === "" || list.includes(","))).toEqual([]);
  expect(cluster.nodes.map(({ replica }) => replica.appends.pendingRequestBytes)).toEqual([
    0, 0, 0,
  ]);
}

/**
 * Sends a random read, membership change or append to a random replica.
 *
 * @returns False if nothing was sent, because the request needs the leader and the chosen replica
 *   is not the leader.
 */
function sendRandomRequest(cluster: ReplicaFixture, step: number, respond: Respond): boolean {
  const { random, nowMs } = cluster;
  const { replica } = cluster.node(1 + random.below(3));
  const { core, log, reads } = replica;
  if (random.oneIn(4)) {
    const consistency = random.pick(["stale", "linearizable"] as const);
    const from = core.commitIndex + random.below(3);
    const waitMs = random.below(500);
    reads.handleRequest(
      { type: "read", from, maxBytes: 1_000, consistency, waitMs },
      respond,
      nowMs,
    );
    return true;
  }
  if (core.role !== "leader") return false;
  if (random.oneIn(10)) {
    const { index, members } = core.configuration;
    const { id, role } = random.pick(members);
    const change: MembershipChange = { type: role === "learner" ? "promote" : "demote", id };
    replica.handleMembershipChange(change, index, respond);
    return true;
  }
  // Each large request gets its own client ID, because the leader does not respond to a held
  // large request if a retry replaces it.
  const isLarge = random.oneIn(20);
  const clientId = String(isLarge ? 100 + step : random.below(20)).padStart(32, "0");
  const { lastSequence = 0 } = log.state.sessions.get(clientId) ?? {};
  const firstSequence = Math.max(1, lastSequence + random.below(4));
  const ifLast = random.oneIn(4)
    ? Math.max(0, log.state.summary.lastClientIndex - random.below(2))
    : null;
  const payloads = encodePayloads([new Uint8Array(isLarge ? 400_000 : 10)]);
  const request = { clientId, firstSequence, count: 1, sessionStartIndex: 0, ifLast, payloads };
  replica.appends.handleRequest({ type: "append", ...request }, respond, nowMs);
  return true;
}

describe("Replica", () => {
  it("responds to each request exactly once and leaks no requests, despite random partitions", () => {
    for (let seed = 1; seed <= SEEDS; seed++) runRandomRequests(seed);
  });

  it("retries a follower's linearizable read with the next leader if the old leader fails", () => {
    const cluster = new ReplicaFixture();
    cluster.runFor(3_000, 20);
    const follower = cluster.nodes.find(({ replica }) => replica.core.role === "follower");
    cluster.isolatedId = cluster.leader?.self.id ?? 0;
    const responses: Response[] = [];
    const read = { type: "read", from: 1, maxBytes: 1, consistency: "linearizable" } as const;
    const respond = (response: Response): void => void responses.push(response);
    follower?.replica.reads.handleRequest({ ...read, waitMs: 0 }, respond, cluster.nowMs);
    cluster.runFor(1_900, 20);
    expect(responses).toMatchObject([{ type: "records" }]);
  });
});
