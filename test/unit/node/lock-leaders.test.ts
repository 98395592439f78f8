/** A lock while its leader changes: real members, of which the test decides what reaches whom, and
 *  when disks work. Numbers in the names of tests are those of other designs' mistakes. */

import { expect, it } from "vitest";
import type { Replica } from "../../../src/node/replica/replica.ts";
import type { LeaseRequest } from "../../../src/protocol/leases.ts";
import type { Response } from "../../../src/protocol/responses.ts";
import { FuzzRandom } from "../../support/fuzz/bytes.ts";
import { ReplicaFixture } from "../../support/fuzz/replica-fixture.ts";

const T = 5_000;
const STEP_MS = 5;
const holder = { process: "a1".repeat(16), userHost: "ana@lab-07" };
const rest = { ttlMs: T, offset: null, afterIndex: 1_000 };
const claim = { type: "acquire", name: "vip", kind: "lock", holder, ...rest } as const;

/** Three members, one of which leads and has given the lock to Ana. */
class Lab {
  readonly world = new ReplicaFixture(new FuzzRandom(1));
  readonly token: number;

  constructor() {
    this.until(() => this.leader !== undefined);
    const told = this.ask(claim);
    this.until(() => told.length > 0);
    this.token = this.held(this.leader!)!;
    this.until(() =>
      this.world.nodes.every(({ replica: member }) => this.held(member) === this.token),
    );
  }

  get leader(): Replica | undefined {
    return this.world.leader?.replica;
  }

  held({ log }: Replica): number | undefined {
    return log.state.leases.get("vip")?.token;
  }

  ask(ask: LeaseRequest): readonly Response[] {
    const told: Response[] = [];
    this.leader!.handleLeaseRequest(ask, (response) => void told.push(response), this.world.nowMs);
    return told;
  }

  until(isSo: () => boolean): void {
    this.world.runUntil(isSo, STEP_MS);
  }

  cutOffLeader(): void {
    this.world.isolatedId = this.world.leader!.self.id;
  }
}

it("1: a leader confirms nobody before an entry of its own term is committed", () => {
  const lab = new Lab();
  lab.cutOffLeader();
  lab.until(() => lab.leader !== undefined);
  const told = lab.ask({ type: "get", name: "vip", token: lab.token });
  const { world } = lab;
  for (let ms = 0; ms < 200; ms += STEP_MS) {
    world.deliverAll();
    world.nowMs += STEP_MS;
    // No disk has done anything meanwhile.
    for (const { loop } of world.nodes) loop.runIteration();
  }
  expect([lab.leader?.core.role, told]).toEqual(["leader", []]);
  lab.until(() => told.length > 0);
  expect(told).toMatchObject([{ type: "leases", rows: [{ token: lab.token, holder }] }]);
});

it("6: T counts from the election of a leader, not from its candidacy", () => {
  const lab = new Lab();
  lab.cutOffLeader();
  const { world } = lab;
  lab.until(() => world.nodes.some(({ replica: member }) => member.core.role === "candidate"));
  // The votes are on their way for long.
  const flying = world.inFlight.splice(0);
  for (let ms = 0; ms < 200; ms += STEP_MS) {
    flying.push(...world.inFlight.splice(0));
    world.step(STEP_MS);
  }
  world.inFlight.push(...flying);
  lab.until(() => lab.leader !== undefined);
  const leader = lab.leader!;
  const sinceMs = world.nowMs;
  lab.until(() => lab.held(leader) === undefined);
  expect(lab.leader).toBe(leader);
  expect(world.nowMs - sinceMs).toBeGreaterThanOrEqual(T);
  expect(world.nowMs - sinceMs).toBeLessThan(T + 50);
});

it("2: a token that was released is nobody's, though its release is trimmed", () => {
  const lab = new Lab();
  lab.until(() => lab.held(lab.leader!) === undefined);
  const { core, log } = lab.leader!;
  lab.until(() => core.commitIndex === log.lastIndex);
  lab.leader!.handleRetentionRequest({ type: "trim", firstEntry: core.commitIndex }, () => {});
  lab.until(() => log.firstEntry > lab.token);
  const told = lab.ask({ type: "get", name: "vip", token: lab.token });
  lab.until(() => told.length > 0);
  expect(told).toMatchObject([{ type: "leases", rows: [] }]);
});
