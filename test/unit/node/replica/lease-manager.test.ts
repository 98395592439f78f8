/** Tests how the leader grants, renews and expires leases, using a fake log. */

import { describe, expect, it, vi } from "vitest";
import { encode } from "../../../../src/base/schema.ts";
import type { BootstrapRecord } from "../../../../src/base/types.ts";
import {
  LeaseManager,
  type LeaseManagerDependencies,
} from "../../../../src/node/replica/lease-manager.ts";
import { type Respond, rejection } from "../../../../src/node/responses.ts";
import { decodeControlCommand } from "../../../../src/protocol/control-command.ts";
import {
  type LeaseRequest,
  leaseChange,
  type LeaseKind,
  MAX_FINISHED_JOBS,
} from "../../../../src/protocol/leases.ts";
import { RECORD_KIND, type RecordKind } from "../../../../src/protocol/record.ts";
import type { Response } from "../../../../src/protocol/responses.ts";
import { LeaseTable, NO_LEASES } from "../../../../src/state/lease-table.ts";
import { stub, type Stub } from "../../../support/stub.ts";

const TTL_MS = 5_000;
const HOUR_MS = 3_600_000;
const ANA = { id: "a1".repeat(16), userHost: "ana@lab-07" };
const BEN = { id: "b2".repeat(16), userHost: "ben@lab-08" };

function acquireRequest(holder: typeof ANA, kind: LeaseKind = "lock"): LeaseRequest {
  const defaults = { name: "vip", ttlMs: TTL_MS, offset: null, afterIndex: 1_000_000 };
  return { type: "acquire", kind, holder, ...defaults };
}

/** Returns a request that reads the lock, and that renews it if `token` is the holder's token. */
const getRequest = (token: number): LeaseRequest => ({ type: "get", name: "vip", token });

/**
 * A leader that was elected at time 0. Its new entries commit only when the test calls `commit`.
 */
class LeaderFixture {
  nowMs = 0;
  isQuorumFull = false;
  readonly log = {
    acceptsEntries: true,
    lastIndex: 10,
    state: { leases: new LeaseTable(NO_LEASES) },
  };
  readonly core = { commitIndex: 10 };
  /** The callbacks of the requests that are waiting for a quorum to confirm this leader. */
  readonly pendingReadIndexes: Respond[] = [];
  readonly timings = { electionMaxMs: 400 };
  /** The leader's wall clock, which a test can change independently of the monotonic clock. */
  wallMs = 2 * HOUR_MS;
  readonly identity = {
    bootstrapRecord: { predecessor: null as Stub<BootstrapRecord["predecessor"]> },
    createdAtMs: 2 * HOUR_MS,
  };
  readonly manager = new LeaseManager(
    stub<LeaseManagerDependencies>({
      directory: { identity: this.identity },
      diskQuorum: { isFull: () => this.isQuorumFull },
      timings: this.timings,
      core: this.core,
      log: this.log,
      reads: { handleRequest: (_, respond) => void this.pendingReadIndexes.push(respond) },
      clock: { monotonicMs: () => this.nowMs, wallMs: () => this.wallMs },
      append: this.append.bind(this),
    }),
  );

  constructor() {
    this.manager.handleRoleChange(0);
    this.manager.expireLeases(0);
  }

  /** Appends a lease entry to the fake log and returns its index. */
  append(kind: RecordKind, payload: Uint8Array): number {
    const { change } = decodeControlCommand(kind, payload) ?? {};
    this.log.lastIndex++;
    this.log.state.leases.apply(change!, this.log.lastIndex, this.nowMs);
    return this.log.lastIndex;
  }

  /**
   * Requests the lease "vip" for `holder`.
   *
   * @returns The fencing token if the leader appended an entry, 0 if it rejected the request, or
   *   null if the request changed nothing.
   */
  acquire(holder: typeof ANA, kind?: LeaseKind): number | null {
    return (
      this.manager.handleRequest(acquireRequest(holder, kind), () => {}, this.nowMs)?.index ?? null
    );
  }

  /**
   * Sends a request that appends nothing, and returns the response if there is one.
   *
   * @param isConfirmed - Whether a quorum confirms the leader. If false, the leader has been
   *   deposed.
   */
  query(request: LeaseRequest, isConfirmed = true): Response | undefined {
    const responses: Response[] = [];
    expect(
      this.manager.handleRequest(request, (response) => void responses.push(response), this.nowMs),
    ).toBeNull();
    this.respondToReadIndexes(isConfirmed);
    return responses[0];
  }

  /** Completes all pending leadership confirmations, successfully unless `isConfirmed` is false. */
  respondToReadIndexes(isConfirmed = true): void {
    const { commitIndex: index } = this.core;
    for (const respond of this.pendingReadIndexes.splice(0))
      respond(isConfirmed ? { type: "readIndex", index, term: 1 } : rejection("no leader"));
  }

  /** Starts a new term after `outageMs` without a leader. */
  reelect(outageMs = 0): void {
    this.commit();
    this.manager.handleRoleChange(null);
    this.nowMs += outageMs;
    this.manager.handleRoleChange(this.nowMs);
  }

  commit(): void {
    this.core.commitIndex = this.log.lastIndex;
  }

  /**
   * Advances the monotonic clock to `toMs`, and calls `expireLeases` at each deadline on the way.
   */
  advanceTo(toMs: number): void {
    while (this.manager.nextDeadlineMs() <= toMs) {
      this.nowMs = Math.max(this.nowMs, this.manager.nextDeadlineMs());
      this.manager.expireLeases(this.nowMs);
    }
    this.nowMs = toMs;
  }

  /** The user who holds the lease "vip" at the end of the log, or undefined if it is free. */
  get holder(): string | undefined {
    return this.log.state.leases.get("vip")?.holder?.userHost;
  }
}

/** Returns a leader on which Ana's lock is committed, and the lock's fencing token. */
function leaderWithLock(): { leader: LeaderFixture; token: number } {
  const leader = new LeaderFixture();
  const token = leader.acquire(ANA)!;
  leader.commit();
  return { leader, token };
}

/** Checks that Ana holds the lock until 1 ms before `atMs`, and that the lock is free at `atMs`. */
function expectExpiryAt(leader: LeaderFixture, atMs: number): void {
  leader.advanceTo(atMs - 1);
  expect(leader.holder).toBe("ana@lab-07");
  leader.advanceTo(atMs);
  expect(leader.holder).toBeUndefined();
}

describe("LeaseManager.expireLeases", () => {
  it.each([
    ["after one TTL", 400, TTL_MS],
    ["after a longer time if the TTL is too short for an election", 1_000, 12_000],
  ])(
    "expires a lock that is not renewed, regardless of wall clock changes (%s)",
    (_, electionMaxMs, ttlMs) => {
      const leader = new LeaderFixture();
      leader.timings.electionMaxMs = electionMaxMs;
      leader.acquire(ANA);
      leader.wallMs += HOUR_MS;
      leader.advanceTo(ttlMs - 1);
      expect(leader.holder).toBe("ana@lab-07");
      leader.wallMs = 0;
      leader.advanceTo(ttlMs);
      expect(leader.holder).toBeUndefined();
    },
  );

  it("measures the TTL from the grant of the lock, even if the leader was elected an hour earlier", () => {
    const leader = new LeaderFixture();
    leader.advanceTo(HOUR_MS);
    leader.acquire(ANA);
    expectExpiryAt(leader, HOUR_MS + TTL_MS);
  });

  it("restarts a lock's TTL when a renewal arrives, not when the renewal is confirmed", () => {
    const { leader, token } = leaderWithLock();
    leader.advanceTo(0.9 * TTL_MS);
    leader.manager.handleRequest(getRequest(token), () => {}, leader.nowMs);
    leader.advanceTo(1.5 * TTL_MS);
    leader.respondToReadIndexes();
    expectExpiryAt(leader, 1.9 * TTL_MS);
  });

  it("restarts a lock's TTL when the node is elected leader again", () => {
    const leader = new LeaderFixture();
    leader.acquire(ANA);
    leader.advanceTo(0.5 * TTL_MS);
    leader.manager.handleRoleChange(null);
    leader.advanceTo(0.8 * TTL_MS);
    leader.manager.handleRoleChange(leader.nowMs);
    expectExpiryAt(leader, 1.8 * TTL_MS);
  });

  it("expires a lock even if other clients keep waiting for it and querying it", () => {
    const { leader, token } = leaderWithLock();
    for (let atMs = 1_000; atMs < TTL_MS; atMs += 1_000) {
      leader.advanceTo(atMs);
      leader.manager.handleRequest(
        { type: "wait", name: "vip", token, waitMs: 2_000 },
        () => {},
        atMs,
      );
      leader.query(acquireRequest(BEN));
      leader.query(getRequest(0));
      leader.query(getRequest(7));
    }
    leader.advanceTo(TTL_MS);
    expect(leader.acquire(BEN)).toBe(13);
  });

  it("never expires a run-once job that has started", () => {
    const leader = new LeaderFixture();
    leader.acquire(ANA, "once");
    leader.advanceTo(HOUR_MS);
    expect(leader.holder).toBe("ana@lab-07");
  });

  it("expires an overdue lock as soon as a full disk has free space again", () => {
    const leader = new LeaderFixture();
    leader.acquire(ANA);
    leader.log.acceptsEntries = false;
    leader.advanceTo(2 * TTL_MS);
    expect(leader.holder).toBe("ana@lab-07");
    leader.log.acceptsEntries = true;
    leader.advanceTo(2 * TTL_MS + 100);
    expect(leader.holder).toBeUndefined();
  });
});

describe("LeaseManager after an election", () => {
  /** Returns a leader that has inherited Ana's lock at time 0, and recorded an age of 2 s. */
  function leaderWithAgedLock(): { leader: LeaderFixture; token: number } {
    const { leader, token } = leaderWithLock();
    leader.reelect();
    leader.advanceTo(2_000);
    leader.commit();
    return { leader, token };
  }

  it("continues from the recorded age of a lock, without the time that had no leader", () => {
    const { leader } = leaderWithAgedLock();
    leader.reelect(HOUR_MS);
    leader.advanceTo(HOUR_MS + 3_000);
    leader.reelect();
    expectExpiryAt(leader, HOUR_MS + TTL_MS);
  });

  it("appends nothing for a holder that renews before the first checkpoint, or for a job", () => {
    const { leader, token } = leaderWithLock();
    leader.manager.handleRequest({ ...acquireRequest(BEN, "once"), name: "job" }, () => {}, 0);
    leader.reelect();
    const { lastIndex } = leader.log;
    for (let atMs = 200; atMs < 10 * TTL_MS; atMs += 0.9 * TTL_MS) {
      leader.advanceTo(atMs);
      expect(leader.query(getRequest(token))).toMatchObject({ rows: [{ token }] });
    }
    expect(leader.log.lastIndex).toBe(lastIndex);
  });

  it("gives a lock with a recorded age its full TTL under the next leader if it is renewed", () => {
    const { leader, token } = leaderWithAgedLock();
    const pending = leader.manager.handleRequest(getRequest(token), () => {}, leader.nowMs);
    expect(pending?.index).toBe(leader.core.commitIndex + 1);
    leader.reelect();
    expectExpiryAt(leader, 2_000 + TTL_MS);
  });

  it("confirms no renewal while the next leader could have a checkpoint without its reset", () => {
    const { leader, token } = leaderWithLock();
    leader.reelect();
    leader.advanceTo(2_000);
    leader.manager.handleRequest(getRequest(token), () => {}, leader.nowMs);
    expect(leader.query(getRequest(token))).toBeUndefined();
    leader.commit();
    expect(leader.query(getRequest(token))).toMatchObject({ rows: [{ token }] });
  });

  it("appends no checkpoint while the disks are full, so that a renewal needs no write", () => {
    const { leader, token } = leaderWithLock();
    leader.isQuorumFull = true;
    leader.reelect();
    leader.advanceTo(2_000);
    expect(leader.query(getRequest(token))).toMatchObject({ rows: [{ token }] });
  });
});

describe("LeaseManager.handleRequest", () => {
  it("does not renew a lock that expires while the leader is confirming its leadership", () => {
    const { leader, token } = leaderWithLock();
    const responses: Response[] = [];
    leader.manager.handleRequest(
      getRequest(token),
      (response) => void responses.push(response),
      leader.nowMs,
    );
    leader.advanceTo(TTL_MS);
    leader.respondToReadIndexes();
    expect(responses).toEqual([]);
    leader.commit();
    expect(leader.query(getRequest(token))).toMatchObject({ type: "leases", rows: [] });
  });

  it("does not report a lock as lost based on an uncommitted expiry or a deposed leader's state", () => {
    const leader = new LeaderFixture();
    const token = leader.acquire(ANA)!;
    expect(leader.query(getRequest(token), false)).toMatchObject({ code: "no leader" });
    leader.commit();
    leader.advanceTo(TTL_MS);
    expect(leader.query(getRequest(token))).toBeUndefined();
  });

  it("reveals a lock's holder to other clients only after the grant is committed", () => {
    const leader = new LeaderFixture();
    const token = leader.acquire(ANA);
    expect(leader.query(acquireRequest(BEN))).toMatchObject({ rows: [] });
    leader.commit();
    const row = { holder: ANA, token, live: { lastContactMs: 0, waiting: 0 } };
    expect(leader.query(acquireRequest(BEN))).toMatchObject({ rows: [row], commitIndex: token });
  });

  it("responds to a waiting client when the lock is released or the wait times out", () => {
    const { leader, token } = leaderWithLock();
    const responses: Response[] = [];
    const wait = { type: "wait", name: "vip", token, waitMs: 1_000 } as const;
    const sendWait = (): null =>
      leader.manager.handleRequest(
        wait,
        (response) => void responses.push(response),
        leader.nowMs,
      ) as null;
    sendWait();
    leader.advanceTo(999);
    expect(responses).toEqual([]);
    const expected = { rows: [{ live: { lastContactMs: 999, waiting: 1 } }] };
    expect(leader.query({ type: "get", name: null, token: 0 })).toMatchObject(expected);
    leader.advanceTo(1_000);
    expect(responses).toMatchObject([{ rows: [{ holder: ANA }] }]);
    sendWait();
    leader.manager.handleRequest(
      { type: "release", name: "vip", token, deletes: false },
      () => {},
      1_000,
    );
    leader.advanceTo(1_001);
    expect(responses.length).toBe(1);
    leader.commit();
    leader.advanceTo(1_001);
    expect(responses[1]).toMatchObject({ rows: [] });
  });

  it("does not scan all waiting clients each time another client starts to wait for a lock", () => {
    const { leader, token } = leaderWithLock();
    const lookups = vi.spyOn(leader.log.state.leases, "get");
    const wait = { type: "wait", name: "vip", token, waitMs: 1_000 } as const;
    let responseCount = 0;
    for (let atMs = 0; atMs < 1_000; atMs++) {
      leader.advanceTo(atMs);
      leader.manager.handleRequest(wait, () => void responseCount++, atMs);
    }
    leader.advanceTo(2_100);
    leader.respondToReadIndexes();
    expect(responseCount).toBe(1_000);
    expect(lookups.mock.calls.length).toBeLessThan(50_000);
  });

  it("keeps showing a lock as held until its release is committed", () => {
    const leader = new LeaderFixture();
    leader.acquire(ANA);
    leader.commit();
    const release = { type: "release", name: "vip", token: 11, deletes: false } as const;
    leader.append(RECORD_KIND.release, encode(leaseChange, release));
    expect(leader.holder).toBeUndefined();
    expect(leader.query({ type: "get", name: null, token: 0 })).toMatchObject({ rows: [{}] });
  });
});

describe("LeaseManager in a cluster restored from a backup", () => {
  /** Returns the leader of a cluster that was restored `ageMs` ago, according to its wall clock. */
  function restoredLeader(ageMs: number): LeaderFixture {
    const leader = new LeaderFixture();
    leader.identity.bootstrapRecord.predecessor = {};
    leader.wallMs = leader.identity.createdAtMs + ageMs;
    return leader;
  }

  it.each(["lock", "consumer"] as const)(
    "waits one TTL before it grants a lease, so that leases from the old cluster can expire (kind: %s)",
    (kind) => {
      expect(restoredLeader(TTL_MS - 1).acquire(ANA, kind)).toBe(0);
      expect(restoredLeader(TTL_MS).acquire(ANA, kind)).toBe(11);
    },
  );

  it("lets a run-once job start immediately, without waiting for the old cluster's leases to expire", () => {
    expect(restoredLeader(0).acquire(ANA, "once")).toBe(11);
  });

  it("grants locks after the restore even if the leader's clock is an hour behind", () => {
    expect(restoredLeader(-HOUR_MS).acquire(ANA)).toBe(11);
  });
});

describe("LeaseManager at its limit of 1,024 unfinished run-once jobs", () => {
  const startJob = (leader: LeaderFixture, name: string) =>
    leader.manager.handleRequest({ ...acquireRequest(ANA, "once"), name }, () => {}, leader.nowMs);

  function leaderWithFullTable(): LeaderFixture {
    const leader = new LeaderFixture();
    for (let i = 0; i < 1_024; i++) startJob(leader, `job ${i}`);
    leader.commit();
    return leader;
  }

  it("abandons the least recently renewed job to make room for a new job", () => {
    const leader = leaderWithFullTable();
    const leases = leader.log.state.leases;
    leader.advanceTo(TTL_MS);
    leader.query({ type: "get", name: "job 0", token: leases.get("job 0")!.token });

    startJob(leader, "new");

    expect(leases.get("new")).toMatchObject({ holder: ANA, done: null });
    expect(leases.get("job 0")?.done).toBeNull();
    expect(leases.get("job 1")?.done).toEqual({ exit: null, tookMs: null });
    const { lastIndex } = leader.log;
    for (const name of ["job 1", "job 2", "new"]) expect(startJob(leader, name)).toBeNull();
    expect(leader.log.lastIndex).toBe(lastIndex);
  });

  it("remembers abandoned jobs as long as finished jobs, so that they cannot run twice", () => {
    const leader = leaderWithFullTable();
    for (let i = 0; i < MAX_FINISHED_JOBS; i++) startJob(leader, `later ${i}`);
    expect(leader.log.state.leases.get("job 0")).toBeDefined();
    startJob(leader, "one more");
    expect(leader.log.state.leases.get("job 0")).toBeUndefined();
    expect(leader.log.state.leases.get("one more")).toBeDefined();
  });

  it("rejects a new job without abandoning an old job if the disk is full", () => {
    const leader = leaderWithFullTable();
    leader.log.acceptsEntries = false;
    expect(startJob(leader, "new")?.response).toMatchObject({ code: "disk full" });
    expect(leader.log.state.leases.get("job 0")?.done).toBeNull();
  });
});
