/** A member's one timer, the smallest deadline of all its parts; and what operators are told. */

import { expect, it } from "vitest";
import { LeadershipTransfer } from "../../../src/node/replica/leadership-transfer.ts";
import type { Replica } from "../../../src/node/replica/replica.ts";
import type { RetentionRequest } from "../../../src/protocol/requests.ts";
import type { Response } from "../../../src/protocol/responses.ts";
import type { Core } from "../../../src/raft/core.ts";
import { FuzzRandom } from "../../support/fuzz/bytes.ts";
import { ReplicaFixture } from "../../support/fuzz/replica-fixture.ts";

/** Heartbeats so rare that no other timer of a leader hides what is looked for. */
const RARE = { heartbeatMs: 5_000, electionMinMs: 15_000, electionMaxMs: 20_000 };

/** With somebody who leads, and has committed an entry. */
function led(): { readonly world: ReplicaFixture; readonly member: Replica } {
  const world = new ReplicaFixture(new FuzzRandom(1), RARE);
  const members = world.nodes.map(({ replica: member }) => member);
  const leader = () => members.find(({ core }) => core.role === "leader" && core.commitIndex > 0);
  world.runUntil(() => leader() !== undefined);
  return { world, member: leader()! };
}

it("tells an operator what became of an order once that is decided, or that nobody knows", () => {
  const { world, member } = led();
  const answers: string[] = [];
  const keep = (bytes: number): void => {
    const request = {
      type: "retention",
      replacesIndex: member.log.state.summary.retention.index,
      policy: { bytes, ageMs: null },
    };
    const answer = (response: Response): void =>
      void answers.push(response.type === "rejected" ? response.code : response.type);
    member.handleRetentionRequest(request as RetentionRequest, answer);
  };
  keep(7);
  world.step(10);
  expect([answers, member.log.state.summary.retention.policy.bytes]).toEqual([[], 7]);
  world.runUntil(() => answers.length > 0);
  keep(8);
  // Nothing is delivered any more.
  for (let second = 0; second < 60; second++) world.step(1_000);
  expect([member.core.role === "leader", answers]).toEqual([false, ["retained", "unknown"]]);
});

it("wakes up for a large request that has waited for long enough", () => {
  const { world, member } = led();
  // Nothing is delivered any more: much stays uncommitted.
  for (let times = 0; times < 2; times++) world.append(new Uint8Array(300_000));
  for (let step = 0; step < 100; step++) world.step(10);
  expect(member.core.uncommittedBytes).toBeGreaterThan(600_000);
  const { lastIndex } = member.log;
  const sinceMs = world.nowMs;
  world.append(new Uint8Array(500_000));
  while (member.log.lastIndex === lastIndex)
    world.step(Math.max(1, member.nextDeadlineMs() - world.nowMs));
  expect([member.core.role, world.nowMs - sinceMs]).toEqual(["leader", 100]);
});

// ---------------------------------------------------------------------------------------------
// When a leader that a majority answers lets another one lead all the same, and whom.

const ELECTION_MAX_MS = 400;

/** A leader of three, node 1, that commits nothing for ten seconds; returns when it ordered a
 *  hand-over. `held`: what node 2 holds durably, by time. */
function ordersOf(held: (nowMs: number) => number): readonly number[] {
  const orders: number[] = [];
  const members = [1, 2, 3].map((id) => ({ id, role: "voter", incarnation: String(id) }));
  const handOver = new LeadershipTransfer(1, ELECTION_MAX_MS);
  for (let nowMs = 1; nowMs <= 10_000; nowMs += 50) {
    const core = {
      role: "leader",
      configuration: { index: 1, members },
      commitIndex: 4,
      matchIndexOf: (id: number) => (id === 1 ? null : id === 2 ? held(nowMs) : 4),
      transferLeadership: () => {
        orders.push(nowMs);
        return { ok: true };
      },
    };
    handOver.maybeTransfer(core as unknown as Core, null, nowMs);
  }
  return orders;
}

it("a leader hands over when another voter has written what it cannot commit", () => {
  expect(ordersOf(() => 5)[0]).toBe(3_201);
});

it("where all other disks are slow it goes on: an election would wait for them, too", () => {
  expect(ordersOf(() => 4)).toEqual([]);
  // The first acknowledgement after a long time is no reason either.
  expect(ordersOf((nowMs) => (nowMs > 9_000 ? 5 : 4))).toEqual([]);
});

it("a leader without room hands over to one that has some, to another when that comes to nothing", () => {
  const orders: number[] = [];
  const core = {
    role: "leader",
    transferLeadership: (to: number) => ({ ok: orders.push(to) > 0 }),
  } as unknown as Core;
  const handOver = new LeadershipTransfer(2, ELECTION_MAX_MS);
  handOver.maybeTransfer(core, [], 1);
  expect(orders).toEqual([]);
  for (const nowMs of [2, 3, 1_002, 3_002]) handOver.maybeTransfer(core, [1, 3], nowMs);
  expect(orders).toEqual([3, 1, 3]);
});
