/** Whatever a member is asked has one answer, wherever the leadership goes meanwhile. */

import { expect, it } from "vitest";
import type { Respond } from "../../../src/node/responses.ts";
import { encodePayloads } from "../../../src/protocol/record.ts";
import type { Response } from "../../../src/protocol/responses.ts";
import type { MembershipChange } from "../../../src/raft/types.ts";
import { FuzzRandom } from "../../support/fuzz/bytes.ts";
import { ReplicaFixture } from "../../support/fuzz/replica-fixture.ts";

const SEEDS = Number(process.env["RAFT_SEEDS"] ?? 8);
const STEPS = 2_000;
/** Nothing waits for longer. */
const END_MS = 40_000;

/** Cuts and mends one member's links, and asks all the while. Then everything is mended. */
function play(seed: number): void {
  const world = new ReplicaFixture(new FuzzRandom(seed));
  const { random: rolls } = world;
  const answers: Response[][] = [];
  for (let step = 0; step < STEPS; step++) {
    if (rolls.oneIn(200)) world.isolatedId = rolls.below(4);
    world.deliverAll(20);
    const told: Response[] = [];
    if (ask(world, step, (response) => told.push(response))) answers.push(told);
    world.step(rolls.below(5));
  }
  world.isolatedId = 0;
  pass(world, END_MS);
  const types = answers.map((told) => told.map(({ type }) => type).join(", "));
  expect(types.filter((told) => told === "" || told.includes(","))).toEqual([]);
  expect(world.nodes.map(({ replica: member }) => member.appends.pendingRequestBytes)).toEqual([
    0, 0, 0,
  ]);
}

function pass(world: ReplicaFixture, ms: number): void {
  const endMs = world.nowMs + ms;
  world.runUntil(() => world.nowMs >= endMs, 20);
}

/** As clients, operators and other members do; false when there is nobody to ask. */
function ask(world: ReplicaFixture, step: number, answer: Respond): boolean {
  const { random: rolls, nowMs } = world;
  const { replica: member } = world.node(1 + rolls.below(3));
  const { core, log, reads } = member;
  if (rolls.oneIn(4)) {
    const consistency = rolls.pick(["stale", "linearizable"] as const);
    const from = core.commitIndex + rolls.below(3);
    const waitMs = rolls.below(500);
    reads.handleRequest(
      { type: "read", from, maxBytes: 1_000, consistency, waitMs },
      answer,
      nowMs,
    );
    return true;
  }
  if (core.role !== "leader") return false;
  if (rolls.oneIn(10)) {
    const { index, members } = core.configuration;
    const { id, role } = rolls.pick(members);
    const change: MembershipChange = { type: role === "learner" ? "promote" : "demote", id };
    member.handleMembershipChange(change, index, answer);
    return true;
  }
  // A large one that comes again takes the place of its first copy.
  const isLarge = rolls.oneIn(20);
  const clientId = String(isLarge ? 100 + step : rolls.below(20)).padStart(32, "0");
  const { lastSequence = 0 } = log.state.sessions.get(clientId) ?? {};
  const firstSequence = Math.max(1, lastSequence + rolls.below(4));
  const ifLast = rolls.oneIn(4)
    ? Math.max(0, log.state.summary.lastClientIndex - rolls.below(2))
    : null;
  const payloads = encodePayloads([new Uint8Array(isLarge ? 400_000 : 10)]);
  const request = { clientId, firstSequence, count: 1, sessionStartIndex: 0, ifLast, payloads };
  member.appends.handleRequest({ type: "append", ...request }, answer, nowMs);
  return true;
}

it("each request is answered once, and nothing is kept of it", () => {
  for (let seed = 1; seed <= SEEDS; seed++) play(seed);
});

it("a read that a follower asked of a leader that died is answered by the next one", () => {
  const world = new ReplicaFixture(new FuzzRandom(1));
  pass(world, 3_000);
  const follower = world.nodes.find(({ replica: member }) => member.core.role === "follower");
  world.isolatedId = world.leader?.self.id ?? 0;
  const told: Response[] = [];
  const read = { type: "read", from: 1, maxBytes: 1, consistency: "linearizable" } as const;
  const answer = (response: Response): void => void told.push(response);
  follower?.replica.reads.handleRequest({ ...read, waitMs: 0 }, answer, world.nowMs);
  pass(world, 1_900);
  expect(told).toMatchObject([{ type: "records" }]);
});
