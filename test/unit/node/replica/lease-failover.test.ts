/**
 * Tests locks across leader changes. The tests use real replicas, and control when messages arrive
 * and when disk writes complete.
 */

import { describe, expect, it } from "vitest";
import type { Replica } from "../../../../src/node/replica/replica.ts";
import type { LeaseRequest } from "../../../../src/protocol/leases.ts";
import type { Response } from "../../../../src/protocol/responses.ts";
import { FuzzRandom } from "../../../support/fuzz/bytes.ts";
import { ReplicaFixture } from "../../../support/fuzz/replica-fixture.ts";

const TTL_MS = 5_000;
const STEP_MS = 5;
const holder = { id: "a1".repeat(16), userHost: "ana@lab-07" };
const defaults = { ttlMs: TTL_MS, offset: null, afterIndex: 1_000 };
const ACQUIRE = { type: "acquire", name: "vip", kind: "lock", holder, ...defaults } as const;

/** A cluster of three replicas in which the leader has granted the lock "vip" to a client. */
class LockFixture {
  readonly cluster = new ReplicaFixture(new FuzzRandom(1));
  /** The fencing token of the granted lock. */
  readonly token: number;

  constructor() {
    this.runUntil(() => this.leader !== undefined);
    const responses = this.send(ACQUIRE);
    this.runUntil(() => responses.length > 0);
    this.token = this.tokenAt(this.leader!)!;
    this.runUntil(() =>
      this.cluster.nodes.every(({ replica }) => this.tokenAt(replica) === this.token),
    );
  }

  get leader(): Replica | undefined {
    return this.cluster.leader?.replica;
  }

  /** Returns the lock's fencing token in a replica's log, or undefined if the lock is free. */
  tokenAt({ log }: Replica): number | undefined {
    return log.state.leases.get("vip")?.token;
  }

  /** Sends a lease request to the leader. Returns an array that receives the response. */
  send(request: LeaseRequest): readonly Response[] {
    const responses: Response[] = [];
    this.leader!.handleLeaseRequest(
      request,
      (response) => void responses.push(response),
      this.cluster.nowMs,
    );
    return responses;
  }

  runUntil(condition: () => boolean): void {
    this.cluster.runUntil(condition, STEP_MS);
  }

  isolateLeader(): void {
    this.cluster.isolatedId = this.cluster.leader!.self.id;
  }
}

describe("LeaseManager in a three-node cluster", () => {
  it("makes a new leader commit an entry in its own term before it confirms that a client holds a lock", () => {
    const fixture = new LockFixture();
    fixture.isolateLeader();
    fixture.runUntil(() => fixture.leader !== undefined);
    const responses = fixture.send({ type: "get", name: "vip", token: fixture.token });
    const { cluster } = fixture;
    for (let ms = 0; ms < 200; ms += STEP_MS) {
      cluster.deliverAll();
      cluster.nowMs += STEP_MS;
      // Run only the event loops, so that no disk write completes and nothing can commit.
      for (const { loop } of cluster.nodes) loop.runIteration();
    }
    expect([fixture.leader?.core.role, responses]).toEqual(["leader", []]);
    fixture.runUntil(() => responses.length > 0);
    expect(responses).toMatchObject([{ type: "leases", rows: [{ token: fixture.token, holder }] }]);
  });

  it("restarts a lock's TTL when a new leader wins the election", () => {
    const fixture = new LockFixture();
    fixture.isolateLeader();
    const { cluster } = fixture;
    fixture.runUntil(() => cluster.nodes.some(({ replica }) => replica.core.role === "candidate"));
    // Delay the election messages by 200 ms.
    const delayed = cluster.inFlight.splice(0);
    for (let ms = 0; ms < 200; ms += STEP_MS) {
      delayed.push(...cluster.inFlight.splice(0));
      cluster.step(STEP_MS);
    }
    cluster.inFlight.push(...delayed);
    fixture.runUntil(() => fixture.leader !== undefined);
    const leader = fixture.leader!;
    const sinceMs = cluster.nowMs;
    fixture.runUntil(() => fixture.tokenAt(leader) === undefined);
    expect(fixture.leader).toBe(leader);
    expect(cluster.nowMs - sinceMs).toBeGreaterThanOrEqual(TTL_MS);
    expect(cluster.nowMs - sinceMs).toBeLessThan(TTL_MS + 50);
  });

  it("reports an expired lock as free even after the log has been trimmed", () => {
    const fixture = new LockFixture();
    fixture.runUntil(() => fixture.tokenAt(fixture.leader!) === undefined);
    const { core, log } = fixture.leader!;
    fixture.runUntil(() => core.commitIndex === log.lastIndex);
    fixture.leader!.handleRetentionRequest(
      { type: "trim", firstEntry: core.commitIndex },
      () => {},
    );
    fixture.runUntil(() => log.firstReadableIndex > fixture.token);
    const responses = fixture.send({ type: "get", name: "vip", token: fixture.token });
    fixture.runUntil(() => responses.length > 0);
    expect(responses).toMatchObject([{ type: "leases", rows: [] }]);
  });
});
