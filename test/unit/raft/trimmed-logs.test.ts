/** Logs that begin above 1, each against each: wherever two logs begin and part, and whichever
 *  message is lost on the way, the leader's is everybody's in the end. */

import { expect, it } from "vitest";
import type { LogIndex, Term } from "../../../src/base/types.ts";
import { naming } from "../../support/case-label.ts";
import { Cluster } from "../../support/raft/cluster-fixture.ts";

/** Committed: the terms of the log that nodes 1 and 2 hold. */
const COMMITTED: readonly Term[] = [1, 3, 3, 5];
/** Between the leader and the node that is behind. */
const LOST_MAX = 6;

interface Behind {
  /** So much of what is committed is there; it may have begun behind it. */
  readonly shared: LogIndex;
  readonly base: LogIndex;
  /** Entries of a leader that committed nothing. */
  readonly tail: readonly Term[];
}

/** What the third node may hold. */
function* behinds(): Generator<Behind> {
  for (let shared = 0; shared <= COMMITTED.length; shared++) {
    for (const base of new Set([0, shared])) {
      yield { shared, base, tail: [] };
      for (const term of [2, 4, 6]) {
        if (term < (COMMITTED[shared - 1] ?? 0)) continue;
        yield { shared, base, tail: [term] };
        yield { shared, base, tail: [term, term, term] };
      }
    }
  }
}

/** Lets the node's log begin behind `base`, as if it had known so much to be committed. */
function beginBehind(cluster: Cluster, id: number, base: LogIndex): void {
  cluster.crash(id);
  cluster.node(id).commitIndex = base;
  cluster.forgetOldest(id, Infinity);
  cluster.restart(id);
}

function catchUp(leaderBase: LogIndex, behind: Behind, lost: number): void {
  const log = [...COMMITTED.slice(0, behind.shared), ...behind.tail];
  const cluster = new Cluster({
    voters: [1, 2, 3],
    logs: { 1: COMMITTED, 2: COMMITTED, 3: log },
    terms: { 1: 6, 2: 6, 3: 6 },
  });
  beginBehind(cluster, 1, leaderBase);
  beginBehind(cluster, 3, behind.base);
  cluster.timeout(1);
  let between = 0;
  cluster.run(2_000, ({ from, to, message }) => {
    const isLog = /append|snapshot/i.test(message.type);
    return isLog && (from.id === 3 || to === 3) && between++ === lost;
  });
  const leader = cluster.core(1);
  const last = cluster.core(3);
  expect([leader.role, leader.commitIndex]).toEqual(["leader", COMMITTED.length + 1]);
  expect([last.commitIndex, last.durableIndex]).toEqual([leader.commitIndex, leader.commitIndex]);
  cluster.oracle.logsMatch(cluster.nodes.values());
}

it("wherever two logs begin and part, the leader's is everybody's soon", () => {
  for (let base = 0; base <= COMMITTED.length; base++) {
    for (const behind of behinds()) {
      for (let lost = 0; lost <= LOST_MAX; lost++) {
        const what = JSON.stringify({ leaderBase: base, ...behind, lost });
        naming(what, () => catchUp(base, behind, lost));
      }
    }
  }
});
