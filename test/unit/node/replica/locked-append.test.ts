/** Tests appends that succeed only while the client holds a lock. */

import { describe, expect, it } from "vitest";
import type { LeaseChange } from "../../../../src/protocol/leases.ts";
import { CLIENT_A, AppendQueueFixture } from "../../../support/node/append-queue-fixture.ts";

const ANA = { id: "a1".repeat(16), userHost: "ana@lab-07" };
const BEN = { id: "b2".repeat(16), userHost: "ben@lab-08" };

/**
 * A leader on which Ana's lock (fencing token 1) is committed, and her release is not committed
 * yet.
 */
class ReleasedLockFixture extends AppendQueueFixture {
  constructor() {
    super();
    this.acquire(ANA);
    this.commit();
    this.#appendChange({ type: "release", name: "vip", token: 1, deletes: false });
  }

  acquire(holder: typeof ANA): void {
    const defaults = { ttlMs: 5_000, offset: null, afterIndex: this.leader.lastIndex };
    this.#appendChange({ type: "acquire", name: "vip", kind: "lock", holder, ...defaults });
  }

  /** Appends an entry to the fake log and applies the lease change at that entry's index. */
  #appendChange(change: LeaseChange): void {
    this.leader.appendNoop();
    this.leader.leases.apply(change, this.leader.lastIndex, 0);
  }
}

const lock = { name: "vip", token: 1 };

describe("AppendQueue with an append that requires a lock", () => {
  it("does not append the entry if the log contains an uncommitted release of the lock", () => {
    const { leader, send, takeResponses } = new ReleasedLockFixture();
    send(CLIENT_A, 1, { lock });
    leader.respondToReadIndexes();
    expect([leader.lastIndex, takeResponses()]).toEqual([2, []]);
  });

  it("accepts a retried append if the release of the lock has been rolled back", () => {
    const { leader, queue, send, commit, takeResponses } = new ReleasedLockFixture();
    send(CLIENT_A, 1, { lock });
    leader.respondToReadIndexes();
    queue.tick(200);
    expect(takeResponses()).toEqual(["a1 busy"]);
    leader.truncate(2);
    leader.leases.rollback(2);
    send(CLIENT_A, 1, { lock });
    commit();
    expect(takeResponses()).toEqual(["a1 at 2 t1"]);
  });

  it("rejects an append once the release of the lock is committed, and names the new holder", () => {
    const fixture = new ReleasedLockFixture();
    const { leader, responses, send, commit } = fixture;
    fixture.acquire(BEN);
    send(CLIENT_A, 1, { lock });
    leader.respondToReadIndexes();
    commit();
    const text = 'lock "vip" is held by ben@lab-08';
    expect(responses).toMatchObject([{ response: { code: "lock lost", text, number: 0 } }]);
    expect(leader.lastIndex).toBe(3);
  });

  it("keeps a client's requests in order while a release of the lock is uncommitted", () => {
    const { leader, send, commit, takeResponses } = new ReleasedLockFixture();
    send(CLIENT_A, 1, { lock });
    send(CLIENT_A, 2, { lock });
    leader.truncate(2);
    leader.leases.rollback(2);
    commit();
    commit();
    expect(takeResponses()).toEqual(["a1 at 2 t1", "a2 at 3 t1"]);
  });
});
