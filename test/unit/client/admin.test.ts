/** Tests the administrative methods of `RaftClient`, such as membership changes and transfers. */

import { describe, expect, it } from "vitest";
import type { RaftClient } from "../../../src/client/client.ts";
import type { RaftError } from "../../../src/client/errors.ts";
import type { JoiningDiagnostic } from "../../../src/diagnostics/messages/membership.ts";
import type { Request } from "../../../src/formats/requests.ts";
import { FOREIGN_ADMIN_DETAIL, type Response } from "../../../src/formats/responses.ts";
import type { NodeReport } from "../../../src/formats/status-report.ts";
import type { Member } from "../../../src/raft/types.ts";
import type { InterceptedCluster } from "../../support/client/intercepted-cluster.ts";
import { memberOf, peerReportOf, rejectionOf } from "../../support/client/sample-messages.ts";
import { createClient, expectFailure } from "../../support/client/connect-client.ts";

const TRANSFER_STARTED: Response = { type: "done", text: "node 2 takes over", configuration: null };

/**
 * Creates a cluster and a client. The returned functions run a call to its end: `succeed` returns
 * the result of the call, and `fail` returns its error.
 */
async function setUp() {
  const { cluster, client } = await createClient();
  return {
    cluster,
    succeed: <T>(call: (client: RaftClient) => Promise<T>) => cluster.settled(call(client)),
    fail: (call: (client: RaftClient) => Promise<unknown>): Promise<RaftError> =>
      expectFailure(cluster, call(client)),
  };
}

type ReportChange = (report: NodeReport) => Partial<NodeReport>;

/** Applies `change` to all future status reports of node `id`, or of all nodes if `id` is 0. */
function alterReport(cluster: InterceptedCluster, id: number, change: ReportChange): void {
  cluster.alter("status", ({ report }) =>
    id === 0 || id === report.id ? { report: { ...report, ...change(report) } } : {},
  );
}

describe("RaftClient.stopNode", () => {
  it("does not stop a restarted node again when it retransmits the stop request", async () => {
    const { cluster, succeed } = await setUp();
    await cluster.runFor(20);
    const machine = cluster.machine(2);
    const { process } = machine;
    // The node stops and restarts, and its response to the stop request is lost.
    cluster.intercept("stop", () => {
      if (machine.process !== process) return undefined;
      machine.kill();
      machine.start();
      return "drop";
    });
    await succeed((client) => client.stopNode(2));
    await cluster.runFor(5_000);
    expect(cluster.requestsOf("stop").length).toBeGreaterThan(1);
    expect(machine.running).toBe(true);
  });

  it("fails with a specific error if the node is not a member, denies permission, or is unresponsive", async () => {
    const { cluster, fail } = await setUp();
    expect(await fail((client) => client.stopNode(9))).toMatchObject({
      code: "NOT_A_MEMBER",
      summary: "node 9 is not a member of the cluster (member IDs: 1, 2, 3)",
    });
    cluster.intercept("stop", () =>
      rejectionOf("forbidden", "this request requires the cluster key"),
    );
    expect(await fail((client) => client.stopNode(2))).toMatchObject({
      code: "PERMISSION_DENIED",
      message:
        "node 2 rejected the request: this request requires the cluster key\nNothing was changed. Retrying will not help until this is resolved.",
    });
    cluster.machine(3).kill();
    const calls = [
      (client: RaftClient) => client.stopNode(3),
      (client: RaftClient) => client.log({ node: 3, stale: true }).next(),
    ];
    for (const call of calls)
      expect((await fail(call)).summary).toMatch(/^node 3 has not responded since \d\d:\d\d:\d\d$/);
  });
});

describe("RaftClient.transferLeadership", () => {
  it("returns the new leader as soon as the election is over", async () => {
    const { cluster, succeed } = await setUp();
    const leader = await succeed((client) => client.transferLeadership(2));
    expect(leader).toMatchObject({ id: 2, term: 2, wasAlreadyLeader: false });
    const requests = cluster.requestsOf("transfer");
    expect(requests.map(({ request }) => request.term)).toEqual([1]);
    expect(cluster.nowMs - requests[0]!.atMs).toBeLessThan(10);
  });

  it.each([
    [
      "succeeds despite a rejected request if the target node has already become the leader",
      2,
      null,
    ],
    [
      "fails if a node other than the target has won an election in the meantime",
      3,
      "leadership was not transferred as requested: node 3 won the election for term 2\nIt is safe to retry. A node passes leadership on if its disk is full or its store service is not ready, which 'raft status' shows.",
    ],
  ])("%s", async (_, winner, message) => {
    const { cluster, succeed, fail } = await setUp();
    cluster.intercept("transfer", () => {
      if (cluster.leader.core.term > 1)
        return rejectionOf("outdated", "the leader changed meanwhile");
      cluster.startElection(winner);
      return "drop";
    });
    if (message === null)
      expect(await succeed((client) => client.transferLeadership(2))).toMatchObject({
        id: 2,
        term: 2,
      });
    else
      expect(await fail((client) => client.transferLeadership(2))).toMatchObject({
        code: "TRANSFER_FAILED",
        message,
      });
  });

  it("starts from the next leader if the leader has just died", async () => {
    for (const to of [1, 2, 3]) {
      const { cluster, succeed, fail } = await setUp();
      await succeed((client) => client.status());
      cluster.machine(1).kill();
      const transfer = (client: RaftClient) => client.transferLeadership(to);
      if (to === 1) expect((await fail(transfer)).code).toMatch(/REJECTED|TRANSFER_FAILED/);
      else expect(await succeed(transfer)).toMatchObject({ id: to });
    }
  });

  it("makes up to three attempts in the same term if the target node does not become the leader", async () => {
    for (const succeeds of [true, false]) {
      const { cluster, succeed, fail } = await setUp();
      const terms: number[] = [];
      cluster.intercept("transfer", ({ term }) => {
        return terms.push(term) === 3 && succeeds ? undefined : TRANSFER_STARTED;
      });
      const transfer = (client: RaftClient) => client.transferLeadership(2, { timeoutMs: 20_000 });
      if (succeeds) expect(await succeed(transfer)).toMatchObject({ id: 2, term: 2 });
      else expect((await fail(transfer)).code).toBe("TRANSFER_FAILED");
      expect(terms).toEqual([1, 1, 1]);
    }
  });

  it("includes the leader's last reason for rejecting the transfer in the error", async () => {
    const { cluster, fail } = await setUp();
    const reason = "node 2 is unreachable or cannot become the leader now";
    let transferRequests = 0;
    cluster.intercept("transfer", () =>
      transferRequests++ === 0 ? TRANSFER_STARTED : rejectionOf("bad request", reason),
    );
    expect(await fail((client) => client.transferLeadership(2))).toMatchObject({
      code: "TRANSFER_FAILED",
      message: `leadership was not transferred: ${reason}\nNode 1 is still the leader. It is safe to retry.`,
    });
  });

  it("reports an unknown outcome if the transfer is still in progress at the timeout", async () => {
    const { cluster, succeed, fail } = await setUp();
    await succeed((client) => client.leader());
    cluster.intercept("transfer", () => TRANSFER_STARTED);
    expect(await fail((client) => client.transferLeadership(2, { timeoutMs: 200 }))).toMatchObject({
      code: "OUTCOME_UNKNOWN",
      summary: expect.stringContaining("transfer started, but its result is not known"),
    });
  });
});

describe("RaftClient.removeMember", () => {
  it("succeeds if the response was lost but the committed configuration shows the removal", async () => {
    const { cluster, succeed } = await setUp();
    const members = [1, 2, 3].map((id) => memberOf(id));
    let index = 0;
    const received: number[] = [];
    alterReport(cluster, 0, () => ({
      configuration: { index, members: index === 0 ? members : members.slice(0, 2) },
      commitIndex: index,
    }));
    cluster.intercept("members", ({ configurationIndex }) => {
      received.push(configurationIndex);
      if (configurationIndex !== index)
        return rejectionOf("configuration changed", "the members changed meanwhile");
      index = 7;
      return "drop";
    });
    const changed = await succeed((client) => client.removeMember(3));
    expect(changed).toMatchObject({ index: 7, members: [{ id: 1 }, { id: 2 }] });
    expect(new Set(received)).toEqual(new Set([0]));
  });

  it("reports an unknown outcome if the response was lost and the new configuration is not committed", async () => {
    const { cluster, fail } = await setUp();
    const members = [1, 2, 3].map((id) => memberOf(id));
    const changed = { index: 7, members: members.slice(0, 2) };
    let configuration = { index: 0, members };
    alterReport(cluster, 0, () => ({ configuration, commitIndex: 6 }));
    cluster.intercept("members", () => {
      if (configuration === changed)
        return rejectionOf("configuration changed", "the change at index 7 is not committed yet");
      configuration = changed;
      // Simulate a leader that has been cut off from the other nodes but has not noticed yet.
      return "drop";
    });
    const startMs = cluster.nowMs;
    expect((await fail((client) => client.removeMember(3))).code).toBe("OUTCOME_UNKNOWN");
    expect(cluster.nowMs - startMs).toBeLessThan(15_500);
  });

  it("retries a removal while the leader rejects it for a temporary reason", async () => {
    const { cluster, succeed, fail } = await setUp();
    const reason = "only 1 of the 2 remaining voters is reachable";
    let remainingRejections = 3;
    cluster.intercept("members", () => {
      if (remainingRejections-- > 0) return rejectionOf("configuration changed", reason);
      return { type: "done", text: "", configuration: { index: 9, members: [] } };
    });
    const remove = (client: RaftClient) => client.removeMember(3);
    expect(await succeed(remove)).toMatchObject({ index: 9 });
    remainingRejections = Infinity;
    expect(await fail(remove)).toMatchObject({
      code: "CONCURRENT_CHANGE",
      message: `${reason}\nNothing was changed. It is safe to retry.`,
    });
  });
});

describe("a call that needs the leader's report", () => {
  const CALLS: Record<string, (client: RaftClient) => Promise<unknown>> = {
    members: (client) => client.members(),
    removeMember: (client) => client.removeMember(1),
    promoteMember: (client) => client.promoteMember(2),
    retention: (client) => client.retention(),
    setRetention: (client) => client.setRetention({ bytes: 1e9, ageMs: null }),
  };

  it.each(Object.keys(CALLS))(
    "waits for the election in %s if the leader has just died",
    async (name) => {
      const { cluster, succeed } = await setUp();
      await succeed((client) => client.status());
      cluster.machine(1).kill();
      cluster.requests.length = 0;
      await succeed(CALLS[name]!);
      expect(cluster.requestsOf("status")[0]).toMatchObject({ node: 1 });
    },
  );

  it("waits for a leader that needs most of the timeout to respond", async () => {
    const { cluster, succeed } = await setUp();
    await succeed((client) => client.members());
    cluster.setClientLinks({}, { 1: { minDelayMs: 800, maxDelayMs: 800 } });
    expect((await succeed((client) => client.members())).members).toHaveLength(3);
  });

  it("fails with NO_LEADER if the leader dies and no other can be elected", async () => {
    const { cluster, fail } = await setUp();
    cluster.intercept("status", (_, node) => {
      if (node !== 1) return undefined;
      for (const id of [1, 2]) cluster.machine(id).kill();
      return "drop";
    });
    expect(await fail((client) => client.members({ timeoutMs: 5_000 }))).toMatchObject({
      code: "NO_LEADER",
    });
  });

  it("ends with ABORTED if its signal is aborted while the leader is silent", async () => {
    const { cluster, fail } = await setUp();
    const caller = new AbortController();
    cluster.intercept("status", () => "drop");
    cluster.after(500, () => caller.abort());
    const startedMs = cluster.nowMs;
    expect(await fail((client) => client.members({ signal: caller.signal }))).toMatchObject({
      code: "ABORTED",
    });
    expect(cluster.nowMs - startedMs).toBeLessThan(600);
  });
});

describe("RaftClient.setRetention", () => {
  it("fails with CONCURRENT_CHANGE if another client changes the retention policy at the same time", async () => {
    const { cluster, succeed, fail } = await setUp();
    const policy = { bytes: 5, ageMs: null };
    const reason = "another client changed the retention policy in the meantime, at index 9";
    alterReport(cluster, 0, ({ retention }) => ({
      retention: retention && { ...retention, index: 3 },
    }));
    const received: Request[] = [];
    cluster.intercept("retention", (request) =>
      received.push(request) < 3
        ? { type: "retained", firstEntry: 7 }
        : rejectionOf("outdated", reason),
    );
    expect(await succeed((client) => client.setRetention(policy, { dryRun: true }))).toBe(7);
    expect(await succeed((client) => client.setRetention(policy))).toBe(7);
    expect(await fail((client) => client.setRetention(policy))).toMatchObject({
      code: "CONCURRENT_CHANGE",
      message: `${reason}\nNothing was changed. It is safe to retry.`,
    });
    expect(received.slice(0, 2)).toEqual([
      { type: "retention", replacesIndex: null, policy },
      { type: "retention", replacesIndex: 3, policy },
    ]);
  });
});

describe("RaftClient.addMember and RaftClient.replaceMember", () => {
  /** Lets the leader relay a status report of node 4, from which the client learns its keys. */
  function relayReportOfNode4(cluster: InterceptedCluster): void {
    const report = { ...cluster.machine(1).node!.report(), id: 4 };
    cluster.intercept("status", ({ targetId }) =>
      targetId === 4 ? { type: "status", report } : undefined,
    );
  }

  /**
   * Creates a cluster whose leader reports that node 4 is joining. A test changes `joiningNode` to
   * set the reported role of node 4, and how many of the 100 entries node 4 has copied.
   */
  async function setUpJoiningNode(runningNodes = 1) {
    const { cluster, client } = await createClient(runningNodes);
    const joiningNode: { role: Member["role"] | null; entries: number } = {
      role: "joining",
      entries: 0,
    };
    relayReportOfNode4(cluster);
    const configuration = () => {
      const last = joiningNode.role === null ? [] : [memberOf(4, joiningNode.role)];
      return { index: 7, members: [...[1, 2, 3].map((id) => memberOf(id)), ...last] };
    };
    cluster.intercept("members", () => ({
      type: "done",
      text: "",
      configuration: configuration(),
    }));
    alterReport(cluster, 1, () => {
      const peers = [2, 3, 4].map((id) => peerReportOf(id, { matchIndex: joiningNode.entries }));
      return { commitIndex: 100, configuration: configuration(), peers };
    });
    return { cluster, client, joiningNode };
  }

  it("waits until the new member is a voter, and reports its progress", async () => {
    const { cluster, client, joiningNode } = await setUpJoiningNode();
    const progress = new Set<number>();
    const onJoining = ({ entries, totalEntries }: JoiningDiagnostic): void =>
      void progress.add(entries / totalEntries);
    const adding = client.addMember(4, { onProgress: onJoining });
    await cluster.runFor(500);
    joiningNode.entries = 61;
    await cluster.runFor(500);
    joiningNode.role = "voter";
    expect(await cluster.settled(adding)).toMatchObject({ index: 7 });
    expect([...progress]).toEqual([0, 0.61]);
  });

  it("sends no change while a check has not seen the node, which the leader could choose", async () => {
    const { cluster, client, joiningNode } = await setUpJoiningNode();
    joiningNode.role = "voter";
    let isSeen = false;
    const adding = client.joinChecked("add", 4, {}, () => isSeen);
    await cluster.runFor(1_000);
    expect(cluster.requestsOf("members")).toEqual([]);
    isSeen = true;
    expect(await cluster.settled(adding)).toMatchObject({ index: 7 });
  });

  it("sends no change for a running node whose keys it could not check", async () => {
    const { cluster, fail } = await setUp();
    cluster.intercept("status", ({ targetId }) => (targetId === 4 ? "drop" : undefined));
    alterReport(cluster, 1, ({ peers }) => ({
      peers: [...peers, peerReportOf(4, { member: false })],
    }));
    const error = await fail((client) => client.addMember(4));
    expect(cluster.requestsOf("members")).toEqual([]);
    expect(error).toMatchObject({ code: "BUSY", summary: expect.stringContaining("its keys") });
  });

  it("gives the leader's reason if the node is not running", async () => {
    const { fail } = await setUp();
    const error = await fail((client) => client.addMember(4));
    expect(error.message).toContain("node 4 is not connected to the leader");
  });

  it("reports the refusal of this machine as final after a check", async () => {
    const { cluster, fail } = await setUp();
    const refusal = { ...rejectionOf("forbidden", "not here"), number: FOREIGN_ADMIN_DETAIL };
    cluster.intercept("members", () => refusal);
    relayReportOfNode4(cluster);
    const error = await fail((client) => client.joinChecked("add", 4, {}, () => true));
    expect(error.code).toBe("PERMISSION_DENIED");
  });

  it("fails with JOIN_INCOMPLETE if the new member is still catching up at the timeout", async () => {
    const { cluster, client, joiningNode } = await setUpJoiningNode();
    joiningNode.entries = 61;
    for (let timeoutMs = 400; timeoutMs < 500; timeoutMs += 3) {
      expect(await expectFailure(cluster, client.replaceMember(4, { timeoutMs }))).toMatchObject({
        code: "JOIN_INCOMPLETE",
        summary:
          "node 4 is joining the cluster and has copied 61% of the log\nIt will become a voter automatically when it has caught up.",
      });
    }
  });

  it("gives up only after the new member has made no progress for a minute", async () => {
    const { cluster, client, joiningNode } = await setUpJoiningNode();
    const adding = client.addMember(4).catch(String);
    for (; joiningNode.entries < 20; joiningNode.entries += 10) await cluster.runFor(50_000);
    expect(await cluster.settled(adding, 70_000)).toContain("has copied 20% of the log");
    expect(cluster.nowMs).toBeGreaterThan(150_000);
  });

  it("keeps waiting for a leader for as long as the timeout allows", async () => {
    const { cluster, client, joiningNode } = await setUpJoiningNode(3);
    joiningNode.role = "voter";
    await cluster.loseLeader();
    const replacing = client.replaceMember(4, { timeoutMs: 15_000 });
    await cluster.runFor(5_000);
    await cluster.elect(1);
    expect(await cluster.settled(replacing)).toMatchObject({ index: 7 });
  });

  it("tells the caller that the member was already added if the leader fails during the member's catch-up", async () => {
    const { cluster, client } = await setUpJoiningNode(3);
    const adding = expectFailure(cluster, client.addMember(4, { timeoutMs: 4_000 }));
    cluster.after(500, () => cluster.isolateNodes());
    const { code, message } = await adding;
    expect(code).toBe("NO_LEADER");
    expect(message).toMatch(/^node 4 is joining, .*no leader[^]*The membership change was applied/);
    expect(message).not.toContain("Nothing was changed");
  });

  it("suggests a replacement if the new node's ID already belongs to a member", async () => {
    const { cluster, fail } = await setUp();
    cluster.intercept("members", () => rejectionOf("bad request", "node 3 is already a member"));
    alterReport(cluster, 0, ({ peers }) => ({
      peers: [...peers, ...peers.map((peer) => ({ ...peer, member: false }))],
    }));
    const { code, message } = await fail((client) => client.addMember(3));
    expect(code).toBe("MEMBER_EXISTS");
    expect(message).toContain("until it replaces that old member");
  });

  it("fails if the new member is removed before it becomes a voter", async () => {
    const { cluster, client, joiningNode } = await setUpJoiningNode();
    const adding = expectFailure(cluster, client.addMember(4));
    cluster.after(500, () => (joiningNode.role = null));
    expect((await adding).message).toContain(
      "node 4 was removed from the cluster before it became a voter",
    );
  });
});

describe("RaftClient.leader", () => {
  it("returns the leader of the highest term even if a node names an older leader", async () => {
    const { cluster, succeed } = await setUp();
    await cluster.elect(3);
    cluster.alter("leader", (_, node) =>
      node === 1 ? { leader: { id: 1, term: 1, address: null } } : {},
    );
    // Let the client connect to all nodes.
    await cluster.runFor(20);
    const address = { host: cluster.machine(3).host, port: expect.any(Number) };
    expect(await succeed((client) => client.leader())).toEqual({ id: 3, term: 2, address });
  });

  it("fails within about a second instead of naming a leader that has died", async () => {
    const { cluster, fail } = await setUp();
    await cluster.runFor(20);
    for (const id of [1, 2]) cluster.machine(id).kill();
    const startMs = cluster.nowMs;
    expect((await fail((client) => client.leader())).code).toBe("NO_LEADER");
    expect(cluster.nowMs - startMs).toBeLessThan(1_500);
  });

  it("finds the leader while waiting, even if every response takes a second", async () => {
    const { cluster, succeed } = await setUp();
    cluster.setClientLinks({ minDelayMs: 400, maxDelayMs: 800 });
    const leader = await succeed((client) => client.leader({ wait: true, timeoutMs: 20_000 }));
    expect(leader.id).toBe(1);
  });

  it("fails quickly with NO_LEADER and an explanation if there is no leader", async () => {
    const { cluster, fail } = await setUp();
    cluster.machine(1).kill();
    await cluster.loseLeader();
    const startMs = cluster.nowMs;
    const { code, message } = await fail((client) => client.leader());
    expect([code, message]).toEqual([
      "NO_LEADER",
      expect.stringMatching(
        /^the cluster has no leader\nNode 1 has not responded[^]*\nNothing was changed/,
      ),
    ]);
    expect(cluster.nowMs - startMs).toBeLessThan(1_800);
  });
});

describe("RaftClient.status", () => {
  it("excludes a voter with a full disk from the cluster's fault tolerance", async () => {
    const { cluster, succeed } = await setUp();
    alterReport(cluster, 3, () => ({ acceptsEntries: false }));
    const status = await succeed((client) => client.status());
    expect(status).toMatchObject({ reachableVoters: 3, healthy: false, failureTolerance: 0 });
  });

  it("fails with AMBIGUOUS_CLUSTER if a second cluster has the same name, even if that cluster responds late", async () => {
    const { cluster } = await createClient(1);
    const other = cluster.addMachine(2);
    Object.assign(other.overrides, { initialVoters: [2], hasExplicitVoters: true });
    cluster.isolateNodes();
    other.start();
    await cluster.runFor(5_000);
    // The client discovers node 2 at once, but cannot connect to it for 500 ms.
    const { port } = other.node!.address;
    cluster.network.interceptor = (_, to) =>
      to.host === other.host && to.port === port ? Infinity : 0;
    const client = await cluster.connect();
    const status = expectFailure(cluster, client.status());
    cluster.after(500, () => (cluster.network.interceptor = null));
    expect((await status).code).toBe("AMBIGUOUS_CLUSTER");
  });
});

describe("a membership change for a node that is not running", () => {
  it.each(["addMember", "replaceMember"] as const)("fails after 3 s in %s", async (method) => {
    const { cluster, fail } = await setUp();
    cluster.intercept("members", () => ({ ...rejectionOf("busy"), text: "start the node first" }));
    const startedMs = cluster.nowMs;
    expect(await fail((client) => client[method](4))).toMatchObject({
      code: "BUSY",
      summary: "start the node first",
    });
    expect(Math.round((cluster.nowMs - startedMs) / 1_000)).toBe(3);
  });
});
