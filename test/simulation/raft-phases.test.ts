/**
 * Tests every combination of a leader's phase, a request and a network partition.
 *
 * After each scenario, the clients' history must be linearizable and the cluster must recover.
 */

import { describe, expect, it } from "vitest";
import type { NodeId } from "../../src/base/types.ts";
import type { RaftMessage } from "../../src/raft/messages.ts";
import type { MembershipChange } from "../../src/raft/types.ts";
import { withCaseLabel } from "../support/case-label.ts";
import { ClusterFixture } from "../support/raft/cluster-fixture.ts";
import { FakeClients } from "../support/raft/fake-clients.ts";
import { type Envelope, TIMINGS } from "../support/raft/node-fixture.ts";

/**
 * The cluster under test, in which node 1 is the first leader. If node 1 is removed, two of the
 * other three voters are a quorum. The test therefore catches a removed leader that commits with
 * only itself and one other node.
 */
const CLUSTER = { voters: [1, 2, 3, 4], learners: [5], nonMembers: [6] };

const PHASES: Readonly<Record<string, (cluster: ClusterFixture, clients: FakeClients) => void>> = {
  "just elected": (cluster) => {
    cluster.timeout(1);
    cluster.deliverAll(hasType("append"));
  },
  "no-op committed": electAndCommit,
  "own removal uncommitted": (cluster) => startChange(cluster, { type: "remove", id: 1 }),
  "own demotion uncommitted": (cluster) => startChange(cluster, { type: "demote", id: 1 }),
  "follower's removal uncommitted": (cluster) => startChange(cluster, { type: "remove", id: 3 }),
  removed: (cluster) => commitChange(cluster, { type: "remove", id: 1 }),
  demoted: (cluster) => commitChange(cluster, { type: "demote", id: 1 }),
  "transfer started": (cluster, clients) => {
    electAndCommit(cluster);
    clients.write(1);
    cluster.drop();
    cluster.transfer(1, 2);
  },
  "TimeoutNow delivered": (cluster) => {
    electAndCommit(cluster);
    cluster.transfer(1, 2);
    cluster.deliverOne(hasType("timeoutNow"));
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
const ALL_CHANGES = Object.keys(CHANGES).join(", ");
const REQUESTS = ["write", "read", "transfer", ...Object.keys(CHANGES)];

/** The numbers of messages to deliver between the request and the start of the partition. */
const DELIVERED_COUNTS = [0, 12];

/** The network partitions, each as a function that returns true if a link is blocked. */
const PARTITIONS: Readonly<Record<string, (from: NodeId, to: NodeId) => boolean>> = {
  "no partition": () => false,
  "node 1 is isolated": (from, to) => (from === 1) !== (to === 1),
  "nodes 1 and 2 are isolated": (from, to) => from <= 2 !== to <= 2,
  "node 1 and the learner are isolated": (from, to) =>
    isBetween(from, 2, 4) !== isBetween(to, 2, 4),
  "node 1 receives nothing": (_, to) => to === 1,
  "messages from node 1 are lost": (from) => from === 1,
};

function isBetween(id: NodeId, low: NodeId, high: NodeId): boolean {
  return low <= id && id <= high;
}

function hasType(type: RaftMessage["type"]): (envelope: Envelope) => boolean {
  return ({ message }) => message.type === type;
}

function electAndCommit(cluster: ClusterFixture): void {
  cluster.elect(1);
  cluster.run(60);
}

function startChange(cluster: ClusterFixture, change: MembershipChange): void {
  electAndCommit(cluster);
  expect(cluster.changeMembers(1, change)).toBe(null);
  cluster.drop();
}

function commitChange(cluster: ClusterFixture, change: MembershipChange): void {
  startChange(cluster, change);
  cluster.run(400);
}

/** Sends a request to node 1, and returns its immediate response. */
function sendRequest(cluster: ClusterFixture, clients: FakeClients, request: string): string {
  if (request === "write") return clients.write(1);
  if (request === "read") return clients.read(1);
  if (request === "transfer") return cluster.transfer(1, null);
  const change = CHANGES[request]!;
  const rejection = cluster.changeMembers(1, change);
  if (rejection === null && change.type === "replace") cluster.wipe(change.id, change.incarnation);
  return rejection ?? "ok";
}

describe("a Raft leader", () => {
  it("accepts only the requests that its current state allows (newly elected, removed, transferring leadership and so on)", () => {
    const table = Object.entries(PHASES).flatMap(([phase, enter]) => {
      const responses = REQUESTS.map((request) => {
        const cluster = new ClusterFixture(CLUSTER);
        const clients = new FakeClients(cluster);
        enter(cluster, clients);
        return [sendRequest(cluster, clients, request), request] as const;
      });
      const byResponse = Map.groupBy(responses, ([response]) => response);
      const lines = [...byResponse].map(([response, all]) => {
        const requests = all.map(([, request]) => request).join(", ");
        return `  ${requests.replace(ALL_CHANGES, "any change")}: ${response}`;
      });
      return [phase, ...lines];
    });
    expect(table.join("\n")).toMatchInlineSnapshot(`
      "just elected
        write, read: ok
        transfer: transferring leadership to node 2
        any change: the new leader has not committed an entry in its term yet
      no-op committed
        write, read, any change: ok
        transfer: transferring leadership to node 2
      own removal uncommitted
        write, read: ok
        transfer: transferring leadership to node 2
        any change: the previous membership change (index 2) is not committed yet
      own demotion uncommitted
        write, read: ok
        transfer: transferring leadership to node 2
        any change: the previous membership change (index 2) is not committed yet
      follower's removal uncommitted
        write, read: ok
        transfer: transferring leadership to node 2
        any change: the previous membership change (index 2) is not committed yet
      removed
        write, read: rejected
        transfer, any change: the node is not the leader
      demoted
        write, read: rejected
        transfer, any change: the node is not the leader
      transfer started
        write: rejected
        read: ok
        transfer: a leadership transfer to node 2 is already in progress
        any change: a leadership transfer to node 2 is in progress
      TimeoutNow delivered
        write: rejected
        read: ok
        transfer: a leadership transfer to node 2 is already in progress
        any change: a leadership transfer to node 2 is in progress"
    `);
  });

  it.each([2, 3, 5])(
    "keeps committing after any accepted membership change while one node is down (node %s)",
    (crashedId) => {
      for (const request of Object.keys(CHANGES))
        for (const waitMs of [0, TIMINGS.electionMaxMs]) {
          const cluster = new ClusterFixture({ voters: [1, 2, 3], learners: [5], nonMembers: [6] });
          cluster.crash(crashedId);
          cluster.elect(1);
          cluster.run(waitMs);
          cluster.changeMembers(1, CHANGES[request]!);
          cluster.run(3_000);
          const running = [...cluster.nodes.values()].filter(({ isRunning }) => isRunning);
          const leader = running.find(({ core }) => core.role === "leader");
          if (leader !== undefined) cluster.propose(leader.id);
          cluster.run(100);
          const label = `${request}, ${waitMs} ms after the election`;
          expect([leader?.core.role, leader?.commitIndex], label).toEqual([
            "leader",
            leader?.core.lastIndex,
          ]);
        }
    },
  );

  it.each(Object.keys(PHASES))(
    "keeps the history linearizable for every combination of request and network partition (leader state: %s)",
    (phase) => {
      for (const partition of Object.keys(PARTITIONS))
        for (const first of REQUESTS)
          for (const deliveredCount of DELIVERED_COUNTS) {
            const label = `${phase}; ${first}; ${deliveredCount} messages arrive; ${partition}`;
            withCaseLabel(label, () => runScenario(phase, first, deliveredCount, partition));
          }
    },
  );
});

function runScenario(
  phase: string,
  request: string,
  deliveredCount: number,
  partition: string,
): void {
  const cluster = new ClusterFixture({ ...CLUSTER, seed: deliveredCount + 1 });
  const clients = new FakeClients(cluster);
  PHASES[phase]!(cluster, clients);
  const isBlocked = ({ from, to }: Envelope): boolean => PARTITIONS[partition]!(from.id, to);
  sendRequest(cluster, clients, request);
  for (let i = 0; i < deliveredCount; i++) cluster.deliverOne();
  // A deposed leader accepts requests only until it notices, so call all leaders at short
  // intervals.
  for (let i = 0; i < 15; i++) {
    clients.callAllLeaders();
    clients.run(100, isBlocked);
  }
  clients.verify();
}
