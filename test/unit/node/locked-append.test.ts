/** Entries that are added only while a lock is held, as the leader decides it. Numbers in the names
 *  of tests are those of other designs' mistakes. */

import { describe, expect, it } from "vitest";
import type { LeaseChange } from "../../../src/protocol/leases.ts";
import { A, QueueStage } from "../../support/node/append-queue-fixture.ts";

const ANA = { process: "a1".repeat(16), userHost: "ana@lab-07" };
const BEN = { process: "b2".repeat(16), userHost: "ben@lab-08" };

/** Ana has the lock by token 1, which is committed; her release is in the log, and is not. */
class ReleasedLock extends QueueStage {
  constructor() {
    super();
    this.claim(ANA);
    this.commit();
    this.#change({ type: "release", name: "vip", token: 1, deletes: false });
  }

  claim(holder: typeof ANA): void {
    const rest = { ttlMs: 5_000, offset: null, afterIndex: this.leader.lastIndex };
    this.#change({ type: "acquire", name: "vip", kind: "lock", holder, ...rest });
  }

  /** Puts a record into the log. */
  #change(change: LeaseChange): void {
    this.leader.appendNoop();
    this.leader.leases.apply(change, this.leader.lastIndex, 0);
  }
}

const lock = { name: "vip", token: 1 };

describe("an entry under a lock", () => {
  it("12: is not added behind a release that is in the log and not committed", () => {
    const { leader, offer, answers } = new ReleasedLock();
    offer(A, 1, { lock });
    leader.respondToReadIndexes();
    expect([leader.lastIndex, answers()]).toEqual([2, []]);
  });

  it("13: is not refused for such a release: that may be lost, and then the entry is added", () => {
    const { leader, queue, offer, commit, answers } = new ReleasedLock();
    offer(A, 1, { lock });
    leader.respondToReadIndexes();
    queue.tick(200);
    expect(answers()).toEqual(["a1 busy"]);
    leader.truncate(2);
    leader.leases.rollback(2);
    offer(A, 1, { lock });
    commit();
    expect(answers()).toEqual(["a1 at 2 t1"]);
  });

  it("is refused once the release is committed, with who has the lock now", () => {
    const stage = new ReleasedLock();
    const { leader, told, offer, commit } = stage;
    stage.claim(BEN);
    offer(A, 1, { lock });
    leader.respondToReadIndexes();
    commit();
    const text = 'lock "vip" is held by ben@lab-08';
    expect(told).toMatchObject([{ response: { code: "lock lost", text, number: 0 } }]);
    expect(leader.lastIndex).toBe(3);
  });

  it("keeps its place among those of its client while it waits", () => {
    const { leader, offer, commit, answers } = new ReleasedLock();
    offer(A, 1, { lock });
    offer(A, 2, { lock });
    leader.truncate(2);
    leader.leases.rollback(2);
    commit();
    commit();
    expect(answers()).toEqual(["a1 at 2 t1", "a2 at 3 t1"]);
  });
});
