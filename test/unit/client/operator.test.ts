/** What an operator asks of a cluster, against scripted nodes, on virtual time. */

import { describe, expect, it } from "vitest";
import type { RaftClient } from "../../../src/client/client.ts";
import type { RaftError } from "../../../src/client/errors.ts";
import type { JoiningDiagnostic } from "../../../src/diagnostics/messages/membership.ts";
import type { Request } from "../../../src/protocol/requests.ts";
import type { Response } from "../../../src/protocol/responses.ts";
import type { NodeReport } from "../../../src/protocol/status-report.ts";
import type { Member } from "../../../src/raft/types.ts";
import { type FakeCluster } from "../../support/client/fake-cluster.ts";
import { memberOf, rejectionOf } from "../../support/client/sample-messages.ts";
import { createClient, expectFailure } from "../../support/client/connect-client.ts";

const TRANSFER_STARTED: Response = { type: "done", text: "node 2 takes over", configuration: null };

async function setUp() {
  const { cluster, client } = await createClient();
  return {
    cluster,
    done: <T>(call: (client: RaftClient) => Promise<T>) => cluster.time.settled(call(client)),
    fails: (call: (client: RaftClient) => Promise<unknown>): Promise<RaftError> =>
      expectFailure(cluster, call(client)),
  };
}

type ReportChange = (report: NodeReport) => Partial<NodeReport>;

/** Node `id` reports with these changes from now on; 0: all do, and as node 1. */
function alterReport(cluster: FakeCluster, id: number, change: ReportChange): void {
  const altered = (): Response => {
    const report = cluster.report(cluster.node(id === 0 ? 1 : id));
    return { type: "status", report: { ...report, ...change(report) } };
  };
  cluster.answer("status", altered, id);
}

describe("an operator", () => {
  it("never stops the successor: a repeated request is bound to the boot id", async () => {
    const { cluster, done } = await setUp();
    await cluster.time.run(20);
    let attempts = 0;
    cluster.answer(
      "stop",
      () => {
        if (attempts++ > 0) return undefined;
        // It stops, its answer is lost, and another process takes its place.
        cluster.node(2).bootCount++;
        return "silence";
      },
      2,
    );
    await done((client) => client.stopNode(2));
    expect(cluster.node(2).alive).toBe(true);
  });

  it("is told which node is no member, which one fell silent, and where such requests are taken", async () => {
    const { cluster, fails } = await setUp();
    expect(await fails((client) => client.stopNode(9))).toMatchObject({
      code: "NOT_A_MEMBER",
      summary: "node 9 is not a member of the cluster (member IDs: 1, 2, 3)",
    });
    cluster.answer("stop", () => rejectionOf("forbidden", "make a key, or type it there"));
    expect(await fails((client) => client.stopNode(2))).toMatchObject({
      code: "PERMISSION_DENIED",
      message:
        "node 2 rejected the request: make a key, or type it there\nNothing was changed. Retrying will not help until this is resolved.",
    });
    cluster.node(3).alive = false;
    const calls = [
      (client: RaftClient) => client.stopNode(3),
      (client: RaftClient) => client.log({ node: 3, stale: true }).next(),
    ];
    for (const call of calls)
      expect((await fails(call)).summary).toMatch(
        /^node 3 has not responded since \d\d:\d\d:\d\d$/,
      );
  });

  it("transfers to a term that is new, binds the order to the old one, and is told soon", async () => {
    const { cluster, done } = await setUp();
    const terms: number[] = [];
    let electedMs = Infinity;
    cluster.answer("transfer", ({ term }) => {
      terms.push(term);
      electedMs = cluster.time.nowMs + 12;
      cluster.time.after(12, () => cluster.elect(2));
      return TRANSFER_STARTED;
    });
    const leader = await done((client) => client.transferLeadership(2));
    expect(leader).toMatchObject({ id: 2, term: 3, wasAlreadyLeader: false });
    expect(terms).toEqual([2]);
    expect(cluster.time.nowMs - electedMs).toBeLessThan(10);
  });

  it.each([
    ["by the node that was meant: an answer was lost", 2, null],
    [
      "by another one, which is not done",
      3,
      "leadership was not transferred as requested: node 3 won the election for term 3\nIt is safe to retry.",
    ],
  ])("finds a transfer overtaken %s", async (_, winner, message) => {
    const { cluster, done, fails } = await setUp();
    cluster.answer("transfer", () => {
      cluster.elect(winner);
      return rejectionOf("outdated", "the leader changed meanwhile");
    });
    if (message === null)
      expect(await done((client) => client.transferLeadership(2))).toMatchObject({
        id: 2,
        term: 3,
      });
    else
      expect(await fails((client) => client.transferLeadership(2))).toMatchObject({
        code: "TRANSFER_FAILED",
        message,
      });
  });

  it("orders a transfer again that the leader gave up, for the same term, three times at most", async () => {
    for (const succeeds of [true, false]) {
      const { cluster, done, fails } = await setUp();
      const terms: number[] = [];
      cluster.answer("transfer", ({ term }) => {
        if (terms.push(term) === 3 && succeeds) cluster.elect(2);
        return TRANSFER_STARTED;
      });
      const transfer = (client: RaftClient) => client.transferLeadership(2, { timeoutMs: 20_000 });
      if (succeeds) expect(await done(transfer)).toMatchObject({ id: 2, term: 3 });
      else expect((await fails(transfer)).code).toBe("TRANSFER_FAILED");
      expect(terms).toEqual([2, 2, 2]);
    }
  });

  it("is told why the last order was refused where a transfer comes to nothing", async () => {
    const { cluster, fails } = await setUp();
    const reason = "node 2 does not answer, or cannot take over now";
    let transferRequests = 0;
    cluster.answer("transfer", () =>
      transferRequests++ === 0 ? TRANSFER_STARTED : rejectionOf("bad request", reason),
    );
    expect(await fails((client) => client.transferLeadership(2))).toMatchObject({
      code: "TRANSFER_FAILED",
      message: `leadership was not transferred: ${reason}\nNode 1 is still the leader. It is safe to retry.`,
    });
  });

  it("does not deny a transfer that is still in progress at the timeout", async () => {
    const { cluster, done, fails } = await setUp();
    await done((client) => client.leader());
    cluster.answer("transfer", () => TRANSFER_STARTED);
    expect(await fails((client) => client.transferLeadership(2, { timeoutMs: 200 }))).toMatchObject(
      {
        code: "OUTCOME_UNKNOWN",
        summary: expect.stringContaining("transfer started, but its result is not known"),
      },
    );
  });

  it("recognises a change whose answer was lost in the newer configuration", async () => {
    const { cluster, done } = await setUp();
    const members = [1, 2, 3].map((id) => memberOf(id));
    let index = 0;
    const received: number[] = [];
    alterReport(cluster, 0, () => ({
      configuration: { index, members: index === 0 ? members : members.slice(0, 2) },
      commitIndex: index,
    }));
    cluster.answer("members", ({ configurationIndex }) => {
      received.push(configurationIndex);
      if (configurationIndex !== index)
        return rejectionOf("configuration changed", "the members changed meanwhile");
      index = 7;
      return "silence";
    });
    const changed = await done((client) => client.removeMember(3));
    expect(changed).toMatchObject({ index: 7, members: [{ id: 1 }, { id: 2 }] });
    expect(new Set(received)).toEqual(new Set([0]));
  });

  it("calls no change done that is in force and not committed: it may be taken back", async () => {
    const { cluster, fails } = await setUp();
    const members = [1, 2, 3].map((id) => memberOf(id));
    const changed = { index: 7, members: members.slice(0, 2) };
    let configuration = { index: 0, members };
    alterReport(cluster, 0, () => ({ configuration, commitIndex: 6 }));
    cluster.answer("members", () => {
      if (configuration === changed)
        return rejectionOf("configuration changed", "the change at index 7 is not committed yet");
      configuration = changed;
      // Nobody hears this leader any more, and it does not know that yet.
      return "silence";
    });
    expect((await fails((client) => client.removeMember(3))).code).toBe("OUTCOME_UNKNOWN");
    expect(cluster.time.nowMs).toBeLessThan(2_500);
  });

  it("waits a moment while the leader is not ready for a change, and says why when that lasts", async () => {
    const { cluster, done, fails } = await setUp();
    const reason = "only 1 of 2 voters would be left that answer";
    let remainingRejections = 3;
    cluster.answer("members", () => {
      if (remainingRejections-- > 0) return rejectionOf("configuration changed", reason);
      return { type: "done", text: "", configuration: { index: 9, members: [] } };
    });
    const remove = (client: RaftClient) => client.removeMember(3);
    expect(await done(remove)).toMatchObject({ index: 9 });
    remainingRejections = Infinity;
    expect(await fails(remove)).toMatchObject({
      code: "CONCURRENT_CHANGE",
      message: `${reason}\nNothing was changed. It is safe to retry.`,
    });
  });

  it("binds a rule of keeping to the one before it, and one that is tried to none", async () => {
    const { cluster, done, fails } = await setUp();
    const policy = { bytes: 5, ageMs: null };
    const reason = "another client changed the retention policy in the meantime, at index 9";
    const received: Request[] = [];
    cluster.answer("retention", (request) =>
      received.push(request) < 3
        ? { type: "retained", firstEntry: 7 }
        : rejectionOf("outdated", reason),
    );
    expect(await done((client) => client.setRetention(policy, { dryRun: true }))).toBe(7);
    expect(await done((client) => client.setRetention(policy))).toBe(7);
    expect(await fails((client) => client.setRetention(policy))).toMatchObject({
      code: "CONCURRENT_CHANGE",
      message: `${reason}\nNothing was changed. It is safe to retry.`,
    });
    expect(received.slice(0, 2)).toEqual([
      { type: "retention", replacesIndex: null, policy },
      { type: "retention", replacesIndex: 3, policy },
    ]);
  });
});

describe("an operator who lets a member in", () => {
  /** `joiningNode`: what the leader says of node 4, and how many of 100 entries that holds. */
  async function setUpJoiningNode() {
    const { cluster, client } = await createClient(4);
    const joiningNode: { role: Member["role"] | null; entries: number } = {
      role: "joining",
      entries: 0,
    };
    const configuration = () => {
      const last = joiningNode.role === null ? [] : [memberOf(4, joiningNode.role)];
      return { index: 7, members: [...[1, 2, 3].map((id) => memberOf(id)), ...last] };
    };
    cluster.answer("members", () => ({
      type: "done",
      text: "",
      configuration: configuration(),
    }));
    alterReport(cluster, 1, (report) => {
      const peers = report.peers.map((peer) => ({ ...peer, matchIndex: joiningNode.entries }));
      return { commitIndex: 100, configuration: configuration(), peers };
    });
    return { cluster, client, told: joiningNode };
  }

  it("looks on until it has a vote, and is told how far it is", async () => {
    const { cluster, client, told: joiningNode } = await setUpJoiningNode();
    const progress = new Set<number>();
    const onJoining = ({ entries, totalEntries: of }: JoiningDiagnostic): void =>
      void progress.add(entries / of);
    const adding = client.addMember(4, { onProgress: onJoining });
    await cluster.time.run(500);
    joiningNode.entries = 61;
    await cluster.time.run(500);
    joiningNode.role = "voter";
    expect(await cluster.time.settled(adding)).toMatchObject({ index: 7 });
    expect([...progress]).toEqual([0, 0.61]);
  });

  it("is told the same reason whenever the time is over", async () => {
    for (let timeoutMs = 400; timeoutMs < 500; timeoutMs += 3) {
      const { cluster, client, told: joiningNode } = await setUpJoiningNode();
      joiningNode.entries = 61;
      expect(await expectFailure(cluster, client.replaceMember(4, { timeoutMs }))).toMatchObject({
        code: "JOIN_INCOMPLETE",
        summary:
          "node 4 is joining the cluster and has copied 61% of the log\nIt will become a voter automatically when it has caught up.",
      });
    }
  });

  it("looks on while there is progress, and for a minute more", async () => {
    const { cluster, client, told: joiningNode } = await setUpJoiningNode();
    const adding = client.addMember(4).catch(String);
    for (; joiningNode.entries < 20; joiningNode.entries += 10) await cluster.time.run(50_000);
    expect(await cluster.time.settled(adding, 70_000)).toContain("has copied 20% of the log");
    expect(cluster.time.nowMs).toBeGreaterThan(150_000);
  });

  it("waits for a leader as long as for the member", async () => {
    const { cluster, client, told: joiningNode } = await setUpJoiningNode();
    joiningNode.role = "voter";
    cluster.clearLeader();
    const replacing = client.replaceMember(4, { timeoutMs: 15_000 });
    await cluster.time.run(5_000);
    cluster.elect(1);
    expect(await cluster.time.settled(replacing)).toMatchObject({ index: 7 });
  });

  it("reports that the change was applied if the leader is lost while the node joins", async () => {
    const { cluster, client } = await setUpJoiningNode();
    const adding = expectFailure(cluster, client.addMember(4, { timeoutMs: 4_000 }));
    cluster.time.after(500, () => cluster.clearLeader());
    const { code, message } = await adding;
    expect(code).toBe("NO_LEADER");
    expect(message).toMatch(/^node 4 is joining, .*no leader[^]*The membership change was applied/);
    expect(message).not.toContain("Nothing was changed");
  });

  it("is told to replace a member under whose id another one waits", async () => {
    const { cluster, fails } = await setUp();
    cluster.answer("members", () => rejectionOf("bad request", "node 3 is already a member"));
    alterReport(cluster, 0, ({ peers }) => ({
      peers: [...peers, ...peers.map((peer) => ({ ...peer, member: false }))],
    }));
    const { code, message } = await fails((client) => client.addMember(3));
    expect(code).toBe("MEMBER_EXISTS");
    expect(message).toContain("until it replaces that old member");
  });

  it("is told when it was removed meanwhile", async () => {
    const { cluster, client, told: joiningNode } = await setUpJoiningNode();
    const adding = expectFailure(cluster, client.addMember(4));
    cluster.time.after(500, () => (joiningNode.role = null));
    expect((await adding).message).toContain(
      "node 4 was removed from the cluster before it became a voter",
    );
  });
});

describe("leader and status", () => {
  it("name the leader of the highest term, whoever is asked", async () => {
    const { cluster, done } = await setUp();
    cluster.elect(3);
    cluster.node(1).leader = { id: 1, term: 2, address: cluster.node(1).address };
    const { address } = cluster.node(3);
    expect(await done((client) => client.leader())).toEqual({ id: 3, term: 3, address });
  });

  it("do not wait for a leader unless told to, and say why there is none", async () => {
    const { cluster, fails } = await setUp();
    cluster.kill(1);
    const { code, message } = await fails((client) => client.leader());
    expect([code, message]).toEqual([
      "NO_LEADER",
      expect.stringMatching(/^the cluster has no leader\n.*quorum of 2 .*\nNothing was changed/),
    ]);
    expect(cluster.time.nowMs).toBeLessThan(1_800);
  });

  it("count no voter whose disk is full among those that the cluster can lose", async () => {
    const { cluster, done } = await setUp();
    alterReport(cluster, 3, () => ({ acceptsEntries: false }));
    const status = await done((client) => client.status());
    expect(status).toMatchObject({ reachableVoters: 3, healthy: false, failureTolerance: 0 });
  });

  it("wait for a second cluster of that name, of which there is only a beacon yet", async () => {
    const { cluster, client } = await createClient(2);
    const otherClusterNode = cluster.node(2);
    const members = [memberOf(1)];
    alterReport(cluster, 1, () => ({ configuration: { index: 0, members }, peers: [] }));
    Object.assign(otherClusterNode, { clusterId: "77".repeat(16), receivesFromClient: false });
    const status = expectFailure(cluster, client.status());
    cluster.time.after(500, () => (otherClusterNode.receivesFromClient = true));
    expect((await status).code).toBe("AMBIGUOUS_CLUSTER");
  });
});
