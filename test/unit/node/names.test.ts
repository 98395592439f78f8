/** What a leader makes of claims and questions, with a log that is a list. Numbers in the names of
 *  tests are those of other designs' mistakes. */

import { describe, expect, it, vi } from "vitest";
import { encode } from "../../../src/base/schema.ts";
import type { BootstrapRecord } from "../../../src/base/types.ts";
import {
  LeaseManager,
  type LeaseManagerDependencies,
} from "../../../src/node/replica/lease-manager.ts";
import { type Respond, rejection } from "../../../src/node/responses.ts";
import { decodeControlCommand } from "../../../src/protocol/control-command.ts";
import {
  hasUnknownOutcome,
  type LeaseRequest,
  leaseChange,
  type LeaseKind,
  MAX_FINISHED_JOBS,
} from "../../../src/protocol/leases.ts";
import { RECORD_KIND, type RecordKind } from "../../../src/protocol/record.ts";
import type { Response } from "../../../src/protocol/responses.ts";
import { LeaseTable, NO_LEASES } from "../../../src/state/lease-table.ts";
import { stub, type Stub } from "../../support/stub.ts";

const T = 5_000;
const HOUR_MS = 3_600_000;
const ANA = { process: "a1".repeat(16), userHost: "ana@lab-07" };
const BEN = { process: "b2".repeat(16), userHost: "ben@lab-08" };

function claim(holder: typeof ANA, kind: LeaseKind = "lock"): LeaseRequest {
  const rest = { name: "vip", ttlMs: T, offset: null, afterIndex: 1_000_000 };
  return { type: "acquire", kind, holder, ...rest };
}

const look = (token: number): LeaseRequest => ({ type: "get", name: "vip", token });

/** A leader since the time 0, of whose log nothing is committed but by `commit`. */
class Leader {
  nowMs = 0;
  readonly log = {
    acceptsEntries: true,
    lastIndex: 10,
    state: { leases: new LeaseTable(NO_LEASES) },
  };
  readonly core = { commitIndex: 10 };
  /** Questions whose round is under way. */
  readonly rounds: Respond[] = [];
  readonly timings = { electionMaxMs: 400 };
  /** Its wall clock may be set. */
  wallMs = 2 * HOUR_MS;
  readonly identity = {
    bootstrapRecord: { predecessor: null as Stub<BootstrapRecord["predecessor"]> },
    createdAtMs: 2 * HOUR_MS,
  };
  readonly names = new LeaseManager(
    stub<LeaseManagerDependencies>({
      directory: { identity: this.identity },
      timings: this.timings,
      core: this.core,
      log: this.log,
      reads: { handleRequest: (_, answer) => void this.rounds.push(answer) },
      clock: { monotonicMs: () => this.nowMs, wallMs: () => this.wallMs },
      append: this.append.bind(this),
    }),
  );

  constructor() {
    this.names.handleRoleChange(0);
    this.names.expireLeases(0);
  }

  append(kind: RecordKind, payload: Uint8Array): number {
    const { change } = decodeControlCommand(kind, payload) ?? {};
    this.log.lastIndex++;
    this.log.state.leases.apply(change!, this.log.lastIndex, this.nowMs);
    return this.log.lastIndex;
  }

  /** The token of a claim that was written; null: it was not. */
  claim(holder: typeof ANA, kind?: LeaseKind): number | null {
    return this.names.handleRequest(claim(holder, kind), () => {}, this.nowMs)?.index ?? null;
  }

  /** What is said to a question once a round confirms this leader, or (false) deposes it. */
  ask(ask: LeaseRequest, isConfirmed = true): Response | undefined {
    const told: Response[] = [];
    expect(
      this.names.handleRequest(ask, (response) => void told.push(response), this.nowMs),
    ).toBeNull();
    this.answerRounds(isConfirmed);
    return told[0];
  }

  answerRounds(isConfirmed = true): void {
    const { commitIndex: index } = this.core;
    for (const answer of this.rounds.splice(0))
      answer(isConfirmed ? { type: "readIndex", index, term: 1 } : rejection("no leader"));
  }

  commit(): void {
    this.core.commitIndex = this.log.lastIndex;
  }

  /** Time passes, and its timer is kept. */
  pass(toMs: number): void {
    while (this.names.nextDeadlineMs() <= toMs) {
      this.nowMs = Math.max(this.nowMs, this.names.nextDeadlineMs());
      this.names.expireLeases(this.nowMs);
    }
    this.nowMs = toMs;
  }

  get holder(): string | undefined {
    return this.log.state.leases.get("vip")?.holder?.userHost;
  }
}

/** Ana has the lock, and that is committed. */
function claimed(): { leader: Leader; token: number } {
  const leader = new Leader();
  const token = leader.claim(ANA)!;
  leader.commit();
  return { leader, token };
}

/** Ana has the lock until just before that moment, and then nobody has. */
function expectLostAt(leader: Leader, atMs: number): void {
  leader.pass(atMs - 1);
  expect(leader.holder).toBe("ana@lab-07");
  leader.pass(atMs);
  expect(leader.holder).toBeUndefined();
}

describe("a lock is given to another", () => {
  it.each([
    ["T after its claim, if nobody asks for it", 400, T],
    ["later where another election would take as long", 1_000, 12_000],
  ])("%s, whatever the wall clock says", (_, electionMaxMs, ttlMs) => {
    const leader = new Leader();
    leader.timings.electionMaxMs = electionMaxMs;
    leader.claim(ANA);
    leader.wallMs += HOUR_MS;
    leader.pass(ttlMs - 1);
    expect(leader.holder).toBe("ana@lab-07");
    leader.wallMs = 0;
    leader.pass(ttlMs);
    expect(leader.holder).toBeUndefined();
  });

  it("14: ... also where that leader has led for an hour", () => {
    const leader = new Leader();
    leader.pass(HOUR_MS);
    leader.claim(ANA);
    expectLostAt(leader, HOUR_MS + T);
  });

  it("T after the last question of its holder came, whenever that is answered", () => {
    const { leader, token } = claimed();
    leader.pass(0.9 * T);
    leader.names.handleRequest(look(token), () => {}, leader.nowMs);
    leader.pass(1.5 * T);
    leader.answerRounds();
    expectLostAt(leader, 1.9 * T);
  });

  it("T after the leader's election, whatever the one before it knew", () => {
    const leader = new Leader();
    leader.claim(ANA);
    leader.pass(0.5 * T);
    leader.names.handleRoleChange(null);
    leader.pass(0.8 * T);
    leader.names.handleRoleChange(leader.nowMs);
    expectLostAt(leader, 1.8 * T);
  });

  it("15: though those who wait for it ask all the time", () => {
    const { leader, token } = claimed();
    for (let atMs = 1_000; atMs < T; atMs += 1_000) {
      leader.pass(atMs);
      leader.names.handleRequest(
        { type: "wait", name: "vip", token, waitMs: 2_000 },
        () => {},
        atMs,
      );
      leader.ask(claim(BEN));
      leader.ask(look(0));
      leader.ask(look(7));
    }
    leader.pass(T);
    expect(leader.claim(BEN)).toBe(13);
  });

  it("but a job that was begun never is", () => {
    const leader = new Leader();
    leader.claim(ANA, "once");
    leader.pass(HOUR_MS);
    expect(leader.holder).toBe("ana@lab-07");
  });

  it("when the disk has room again, if it had none in time", () => {
    const leader = new Leader();
    leader.claim(ANA);
    leader.log.acceptsEntries = false;
    leader.pass(2 * T);
    expect(leader.holder).toBe("ana@lab-07");
    leader.log.acceptsEntries = true;
    leader.pass(2 * T + 100);
    expect(leader.holder).toBeUndefined();
  });
});

describe("a question", () => {
  it("7: whose round ends after the release is not answered with yes", () => {
    const { leader, token } = claimed();
    const told: Response[] = [];
    leader.names.handleRequest(look(token), (response) => void told.push(response), leader.nowMs);
    leader.pass(T);
    leader.answerRounds();
    expect(told).toEqual([]);
    leader.commit();
    expect(leader.ask(look(token))).toMatchObject({ type: "leases", rows: [] });
  });

  it("17: is not answered by a deposed leader, nor with a release that nobody may commit", () => {
    const leader = new Leader();
    const token = leader.claim(ANA)!;
    expect(leader.ask(look(token), false)).toMatchObject({ code: "no leader" });
    leader.commit();
    leader.pass(T);
    expect(leader.ask(look(token))).toBeUndefined();
  });

  it("21: of who claims, too, is answered by what is committed", () => {
    const leader = new Leader();
    const token = leader.claim(ANA);
    expect(leader.ask(claim(BEN))).toMatchObject({ rows: [] });
    leader.commit();
    const row = { holder: ANA, token, live: { lastContactMs: 0, waiting: 0 } };
    expect(leader.ask(claim(BEN))).toMatchObject({ rows: [row], commitIndex: token });
  });

  it("of who waits is answered when the lock is given up, by what is committed, or after its time", () => {
    const { leader, token } = claimed();
    const told: Response[] = [];
    const wait = { type: "wait", name: "vip", token, waitMs: 1_000 } as const;
    const ask = (): null =>
      leader.names.handleRequest(
        wait,
        (response) => void told.push(response),
        leader.nowMs,
      ) as null;
    ask();
    leader.pass(999);
    expect(told).toEqual([]);
    const seen = { rows: [{ live: { lastContactMs: 999, waiting: 1 } }] };
    expect(leader.ask({ type: "get", name: null, token: 0 })).toMatchObject(seen);
    leader.pass(1_000);
    expect(told).toMatchObject([{ rows: [{ holder: ANA }] }]);
    ask();
    leader.names.handleRequest(
      { type: "release", name: "vip", token, deletes: false },
      () => {},
      1_000,
    );
    leader.pass(1_001);
    expect(told.length).toBe(1);
    leader.commit();
    leader.pass(1_001);
    expect(told[1]).toMatchObject({ rows: [] });
  });

  it("of one of many who wait is no look at all of them", () => {
    const { leader, token } = claimed();
    const looks = vi.spyOn(leader.log.state.leases, "get");
    const wait = { type: "wait", name: "vip", token, waitMs: 1_000 } as const;
    let told = 0;
    for (let atMs = 0; atMs < 1_000; atMs++) {
      leader.pass(atMs);
      leader.names.handleRequest(wait, () => void told++, atMs);
    }
    leader.pass(2_100);
    leader.answerRounds();
    expect(told).toBe(1_000);
    expect(looks.mock.calls.length).toBeLessThan(50_000);
  });

  it("for all names is answered with all that is committed", () => {
    const leader = new Leader();
    leader.claim(ANA);
    leader.commit();
    const release = { type: "release", name: "vip", token: 11, deletes: false } as const;
    leader.append(RECORD_KIND.release, encode(leaseChange, release));
    expect(leader.holder).toBeUndefined();
    expect(leader.ask({ type: "get", name: null, token: 0 })).toMatchObject({ rows: [{}] });
  });
});

describe("the leader of a restored cluster", () => {
  function restoredLeader(ageMs: number): Leader {
    const leader = new Leader();
    leader.identity.bootstrapRecord.predecessor = {};
    leader.wallMs = leader.identity.createdAtMs + ageMs;
    return leader;
  }

  it.each(["lock", "consumer"] as const)("grants no %s until one TTL has passed", (kind) => {
    expect(restoredLeader(T - 1).claim(ANA, kind)).toBe(0);
    expect(restoredLeader(T).claim(ANA, kind)).toBe(11);
  });

  it("does not delay a run-once job", () => {
    expect(restoredLeader(0).claim(ANA, "once")).toBe(11);
  });

  it("does not withhold locks for long if its clock is far behind", () => {
    expect(restoredLeader(-HOUR_MS).claim(ANA)).toBe(11);
  });
});

describe("a leader with 1,024 unfinished jobs", () => {
  const startJob = (leader: Leader, name: string) =>
    leader.names.handleRequest({ ...claim(ANA, "once"), name }, () => {}, leader.nowMs);

  function leaderWithFullTable(): Leader {
    const leader = new Leader();
    for (let at = 0; at < 1_024; at++) startJob(leader, `job ${at}`);
    leader.commit();
    return leader;
  }

  it("ends the longest-silent job to admit a new one, and keeps its key taken", () => {
    const leader = leaderWithFullTable();
    const names = leader.log.state.leases;
    leader.pass(T);
    leader.ask({ type: "get", name: "job 0", token: names.get("job 0")!.token });

    startJob(leader, "new");

    expect(names.get("new")).toMatchObject({ holder: ANA, done: null });
    expect(names.get("job 0")?.done).toBeNull();
    expect(hasUnknownOutcome(names.get("job 1")!)).toBe(true);
    const { lastIndex } = leader.log;
    for (const name of ["job 1", "job 2", "new"]) expect(startJob(leader, name)).toBeNull();
    expect(leader.log.lastIndex).toBe(lastIndex);
  });

  it("forgets an unfinished job by the same limit as a finished one", () => {
    const leader = leaderWithFullTable();
    for (let at = 0; at < MAX_FINISHED_JOBS; at++) startJob(leader, `later ${at}`);
    expect(leader.log.state.leases.get("job 0")).toBeDefined();
    startJob(leader, "one more");
    expect(leader.log.state.leases.get("job 0")).toBeUndefined();
    expect(leader.log.state.leases.get("one more")).toBeDefined();
  });

  it("reports a full disk instead of ending a job", () => {
    const leader = leaderWithFullTable();
    leader.log.acceptsEntries = false;
    expect(startJob(leader, "new")?.response).toMatchObject({ code: "disk full" });
    expect(leader.log.state.leases.get("job 0")?.done).toBeNull();
  });
});
