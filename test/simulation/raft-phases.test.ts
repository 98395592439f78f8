/** A leader in each of its phases is asked for everything that one can ask of it, cut off to each
 *  side, and asked once more: all of it, not some of it by chance. What clients were told is judged
 *  as a history; in the end the cluster must go on. */

import { describe, expect, it } from "vitest";
import type { NodeId } from "../../src/base/types.ts";
import type { MembershipChange } from "../../src/raft/types.ts";
import type { RaftMessage } from "../../src/raft/messages.ts";
import { naming } from "../support/case-label.ts";
import { Cluster } from "../support/raft/cluster-fixture.ts";
import { Clients } from "../support/raft/fake-clients.ts";
import { type Envelope, TIMINGS } from "../support/raft/node-fixture.ts";

/** Node 1 leads or led, 2 to 4 vote, 5 learns, 6 is no member. Without node 1 two of three are a
 *  majority, so a leader that counted itself by mistake would be caught with one other. */
const CLUSTER = { voters: [1, 2, 3, 4], learners: [5], outsiders: [6] };

const PHASES: Readonly<Record<string, (cluster: Cluster, clients: Clients) => void>> = {
  "just elected": (cluster) => {
    cluster.timeout(1);
    cluster.deliverAll(is("append"));
  },
  settled: settle,
  "its removal is not committed": (cluster) => begin(cluster, { type: "remove", id: 1 }),
  "its demotion is not committed": (cluster) => begin(cluster, { type: "demote", id: 1 }),
  "another's removal is not committed": (cluster) => begin(cluster, { type: "remove", id: 3 }),
  removed: (cluster) => finish(cluster, { type: "remove", id: 1 }),
  demoted: (cluster) => finish(cluster, { type: "demote", id: 1 }),
  "handing over": (cluster, clients) => {
    settle(cluster);
    clients.write(1);
    cluster.drop();
    cluster.transfer(1, 2);
  },
  "handed over": (cluster) => {
    settle(cluster);
    cluster.transfer(1, 2);
    cluster.deliverOne(is("timeoutNow"));
    cluster.drop();
  },
};

const CHANGES: Readonly<Record<string, MembershipChange>> = {
  "add 6": { type: "add", id: 6, incarnation: "i6" },
  "promote 5": { type: "promote", id: 5 },
  "demote 1": { type: "demote", id: 1 },
  "demote 2": { type: "demote", id: 2 },
  "remove 1": { type: "remove", id: 1 },
  "remove 2": { type: "remove", id: 2 },
  "remove 5": { type: "remove", id: 5 },
  "replace 3": { type: "replace", id: 3, incarnation: "again" },
};
const EACH_CHANGE = Object.keys(CHANGES).join(", ");
const ASKS = ["write", "read", "hand over", ...Object.keys(CHANGES)];

/** So many messages arrive before the cut. */
const ARRIVED = [0, 12];

/** Who hears whom, for some time. */
const CUTS: Readonly<Record<string, (from: NodeId, to: NodeId) => boolean>> = {
  "nothing is cut": () => false,
  "1 is alone": (from, to) => (from === 1) !== (to === 1),
  "1 is with 2": (from, to) => from <= 2 !== to <= 2,
  "1 is with the learner": (from, to) => isBetween(from, 2, 4) !== isBetween(to, 2, 4),
  "1 hears nobody": (_, to) => to === 1,
  "nobody hears 1": (from) => from === 1,
};

function isBetween(id: NodeId, low: NodeId, high: NodeId): boolean {
  return low <= id && id <= high;
}

function is(type: RaftMessage["type"]): (envelope: Envelope) => boolean {
  return ({ message }) => message.type === type;
}

function settle(cluster: Cluster): void {
  cluster.elect(1);
  cluster.run(60);
}

function begin(cluster: Cluster, change: MembershipChange): void {
  settle(cluster);
  expect(cluster.change(1, change)).toBe(null);
  cluster.drop();
}

function finish(cluster: Cluster, change: MembershipChange): void {
  begin(cluster, change);
  cluster.run(400);
}

/** Asks node 1, or whoever is asked; the answer. */
function ask(cluster: Cluster, clients: Clients, what: string): string {
  if (what === "write") return clients.write(1);
  if (what === "read") return clients.read(1);
  if (what === "hand over") return cluster.transfer(1, null);
  const change = CHANGES[what]!;
  const refusal = cluster.change(1, change);
  if (refusal === null && change.type === "replace") cluster.wipe(change.id, change.incarnation);
  return refusal ?? "ok";
}

describe("a leader", () => {
  it("answers in each phase as it should", () => {
    const answers = Object.entries(PHASES).flatMap(([phase, enter]) => {
      const asked = ASKS.map((what) => {
        const cluster = new Cluster(CLUSTER);
        const clients = new Clients(cluster);
        enter(cluster, clients);
        return [ask(cluster, clients, what), what] as const;
      });
      const alike = Map.groupBy(asked, ([answer]) => answer);
      const lines = [...alike].map(([answer, all]) => {
        const whats = all.map(([, what]) => what).join(", ");
        return `  ${whats.replace(EACH_CHANGE, "any change")}: ${answer}`;
      });
      return [phase, ...lines];
    });
    expect(answers.join("\n")).toMatchInlineSnapshot(`
      "just elected
        write, read: ok
        hand over: transferring leadership to node 2
        any change: the new leader has not committed an entry in its term yet
      settled
        write, read, any change: ok
        hand over: transferring leadership to node 2
      its removal is not committed
        write, read: ok
        hand over: transferring leadership to node 2
        any change: the previous membership change (index 2) is not committed yet
      its demotion is not committed
        write, read: ok
        hand over: transferring leadership to node 2
        any change: the previous membership change (index 2) is not committed yet
      another's removal is not committed
        write, read: ok
        hand over: transferring leadership to node 2
        any change: the previous membership change (index 2) is not committed yet
      removed
        write, read: refused
        hand over, any change: the node is not the leader
      demoted
        write, read: refused
        hand over, any change: the node is not the leader
      handing over
        write: refused
        read: ok
        hand over: a leadership transfer to node 2 is already in progress
        any change: a leadership transfer to node 2 is in progress
      handed over
        write: refused
        read: ok
        hand over: a leadership transfer to node 2 is already in progress
        any change: a leadership transfer to node 2 is in progress"
    `);
  });

  it.each([2, 3, 5])("takes no change that would need %s, which is dead", (dead) => {
    for (const what of Object.keys(CHANGES))
      for (const waitMs of [0, TIMINGS.electionMaxMs]) {
        const cluster = new Cluster({ voters: [1, 2, 3], learners: [5], outsiders: [6] });
        cluster.crash(dead);
        cluster.elect(1);
        cluster.run(waitMs);
        cluster.change(1, CHANGES[what]!);
        cluster.run(3_000);
        const living = [...cluster.nodes.values()].filter(({ up }) => up);
        const leader = living.find(({ core }) => core.role === "leader");
        if (leader !== undefined) cluster.propose(leader.id);
        cluster.run(100);
        const how = `${what}, ${waitMs} ms after the election`;
        expect([leader?.core.role, leader?.commitIndex], how).toEqual([
          "leader",
          leader?.core.lastIndex,
        ]);
      }
  });

  it.each(Object.keys(PHASES))(
    "keeps its promises whatever it is asked and cut off from: %s",
    (phase) => {
      for (const cut of Object.keys(CUTS))
        for (const first of ASKS)
          for (const arrived of ARRIVED) {
            const how = `${phase}; ${first}; ${arrived} messages arrive; ${cut}`;
            naming(how, () => play(phase, first, arrived, cut));
          }
    },
  );
});

function play(phase: string, what: string, arrived: number, cut: string): void {
  const cluster = new Cluster({ ...CLUSTER, seed: arrived + 1 });
  const clients = new Clients(cluster);
  PHASES[phase]!(cluster, clients);
  const isCut = ({ from, to }: Envelope): boolean => CUTS[cut]!(from.id, to);
  ask(cluster, clients, what);
  for (let i = 0; i < arrived; i++) cluster.deliverOne();
  // A leader that was replaced unawares answers for a moment only, and only whoever asks it.
  for (let asked = 0; asked < 15; asked++) {
    clients.askLeaders();
    clients.run(100, isCut);
  }
  clients.judge();
}
