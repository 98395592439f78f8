/** What an operator asks of a cluster, against scripted nodes, on virtual time. */

import { describe, expect, it } from "vitest";
import type { RaftClient } from "../../../src/client/client.ts";
import type { RaftError } from "../../../src/client/errors.ts";
import type { JoiningDiagnostic } from "../../../src/diagnostics/messages/membership.ts";
import type { Request } from "../../../src/protocol/requests.ts";
import type { Response } from "../../../src/protocol/responses.ts";
import type { NodeReport } from "../../../src/protocol/status-report.ts";
import type { Member } from "../../../src/raft/types.ts";
import {
  connected,
  failure,
  type FakeCluster,
  memberOf,
  refusal,
} from "../../support/client/fake-cluster.ts";

const TAKES_OVER: Response = { type: "done", text: "node 2 takes over", configuration: null };

async function setUp() {
  const { cluster, client } = await connected();
  return {
    cluster,
    done: <T>(ask: (client: RaftClient) => Promise<T>) => cluster.time.settled(ask(client)),
    fails: (ask: (client: RaftClient) => Promise<unknown>): Promise<RaftError> =>
      failure(cluster, ask(client)),
  };
}

type Change = (report: NodeReport) => Partial<NodeReport>;

/** Node `id` reports with these changes from now on; 0: all do, and as node 1. */
function alterReport(cluster: FakeCluster, id: number, change: Change): void {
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
    let copies = 0;
    cluster.answer(
      "stop",
      () => {
        if (copies++ > 0) return undefined;
        // It stops, its answer is lost, and another process takes its place.
        cluster.node(2).boot++;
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
    cluster.answer("stop", () => refusal("forbidden", "make a key, or type it there"));
    expect(await fails((client) => client.stopNode(2))).toMatchObject({
      code: "PERMISSION_DENIED",
      message:
        "node 2 rejected the request: make a key, or type it there\nNothing was changed. Retrying will not help until this is resolved.",
    });
    cluster.node(3).alive = false;
    const asks = [
      (client: RaftClient) => client.stopNode(3),
      (client: RaftClient) => client.log({ node: 3, stale: true }).next(),
    ];
    for (const ask of asks)
      expect((await fails(ask)).summary).toMatch(/^node 3 has not responded since \d\d:\d\d:\d\d$/);
  });

  it("transfers to a term that is new, binds the order to the old one, and is told soon", async () => {
    const { cluster, done } = await setUp();
    const terms: number[] = [];
    let doneMs = Infinity;
    cluster.answer("transfer", ({ term }) => {
      terms.push(term);
      doneMs = cluster.time.nowMs + 12;
      cluster.time.after(12, () => cluster.elect(2));
      return TAKES_OVER;
    });
    const leader = await done((client) => client.transferLeadership(2));
    expect(leader).toMatchObject({ id: 2, term: 3, wasAlreadyLeader: false });
    expect(terms).toEqual([2]);
    expect(cluster.time.nowMs - doneMs).toBeLessThan(10);
  });

  it.each([
    ["by the node that was meant: an answer was lost", 2, null],
    [
      "by another one, which is not done",
      3,
      "leadership was not transferred as requested: node 3 won the election for term 3\nIt is safe to retry.",
    ],
  ])("finds a transfer overtaken %s", async (_, next, message) => {
    const { cluster, done, fails } = await setUp();
    cluster.answer("transfer", () => {
      cluster.elect(next);
      return refusal("outdated", "the leader changed meanwhile");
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
    for (const isDone of [true, false]) {
      const { cluster, done, fails } = await setUp();
      const terms: number[] = [];
      cluster.answer("transfer", ({ term }) => {
        if (terms.push(term) === 3 && isDone) cluster.elect(2);
        return TAKES_OVER;
      });
      const transfer = (client: RaftClient) => client.transferLeadership(2, { timeoutMs: 20_000 });
      if (isDone) expect(await done(transfer)).toMatchObject({ id: 2, term: 3 });
      else expect((await fails(transfer)).code).toBe("TRANSFER_FAILED");
      expect(terms).toEqual([2, 2, 2]);
    }
  });

  it("is told why the last order was refused where a transfer comes to nothing", async () => {
    const { cluster, fails } = await setUp();
    const why = "node 2 does not answer, or cannot take over now";
    let orders = 0;
    cluster.answer("transfer", () => (orders++ === 0 ? TAKES_OVER : refusal("bad request", why)));
    expect(await fails((client) => client.transferLeadership(2))).toMatchObject({
      code: "TRANSFER_FAILED",
      message: `leadership was not transferred: ${why}\nNode 1 is still the leader. It is safe to retry.`,
    });
  });

  it("does not deny a transfer that is still in progress at the timeout", async () => {
    const { cluster, done, fails } = await setUp();
    await done((client) => client.leader());
    cluster.answer("transfer", () => TAKES_OVER);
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
    const asked: number[] = [];
    alterReport(cluster, 0, () => ({
      configuration: { index, members: index === 0 ? members : members.slice(0, 2) },
      commitIndex: index,
    }));
    cluster.answer("members", ({ configurationIndex }) => {
      asked.push(configurationIndex);
      if (configurationIndex !== index)
        return refusal("configuration changed", "the members changed meanwhile");
      index = 7;
      return "silence";
    });
    const changed = await done((client) => client.removeMember(3));
    expect(changed).toMatchObject({ index: 7, members: [{ id: 1 }, { id: 2 }] });
    expect(new Set(asked)).toEqual(new Set([0]));
  });

  it("calls no change done that is in force and not committed: it may be taken back", async () => {
    const { cluster, fails } = await setUp();
    const members = [1, 2, 3].map((id) => memberOf(id));
    const changed = { index: 7, members: members.slice(0, 2) };
    let configuration = { index: 0, members };
    alterReport(cluster, 0, () => ({ configuration, commitIndex: 6 }));
    cluster.answer("members", () => {
      if (configuration === changed)
        return refusal("configuration changed", "the change at index 7 is not committed yet");
      configuration = changed;
      // Nobody hears this leader any more, and it does not know that yet.
      return "silence";
    });
    expect((await fails((client) => client.removeMember(3))).code).toBe("OUTCOME_UNKNOWN");
    expect(cluster.time.nowMs).toBeLessThan(2_500);
  });

  it("waits a moment while the leader is not ready for a change, and says why when that lasts", async () => {
    const { cluster, done, fails } = await setUp();
    const why = "only 1 of 2 voters would be left that answer";
    let refusals = 3;
    cluster.answer("members", () => {
      if (refusals-- > 0) return refusal("configuration changed", why);
      return { type: "done", text: "", configuration: { index: 9, members: [] } };
    });
    const remove = (client: RaftClient) => client.removeMember(3);
    expect(await done(remove)).toMatchObject({ index: 9 });
    refusals = Infinity;
    expect(await fails(remove)).toMatchObject({
      code: "CONCURRENT_CHANGE",
      message: `${why}\nNothing was changed. It is safe to retry.`,
    });
  });

  it("binds a rule of keeping to the one before it, and one that is tried to none", async () => {
    const { cluster, done, fails } = await setUp();
    const rule = { bytes: 5, ageMs: null };
    const why = "another client changed the retention policy in the meantime, at index 9";
    const asked: Request[] = [];
    cluster.answer("retention", (request) =>
      asked.push(request) < 3 ? { type: "retained", firstEntry: 7 } : refusal("outdated", why),
    );
    expect(await done((client) => client.setRetention(rule, { dryRun: true }))).toBe(7);
    expect(await done((client) => client.setRetention(rule))).toBe(7);
    expect(await fails((client) => client.setRetention(rule))).toMatchObject({
      code: "CONCURRENT_CHANGE",
      message: `${why}\nNothing was changed. It is safe to retry.`,
    });
    expect(asked.slice(0, 2)).toEqual([
      { type: "retention", replacesIndex: null, policy: rule },
      { type: "retention", replacesIndex: 3, policy: rule },
    ]);
  });
});

describe("an operator who lets a member in", () => {
  /** `told`: what the leader says of node 4, and how many of 100 entries that holds. */
  async function letIn() {
    const { cluster, client } = await connected(4);
    const told: { role: Member["role"] | null; entries: number } = { role: "joining", entries: 0 };
    const configuration = () => {
      const last = told.role === null ? [] : [memberOf(4, told.role)];
      return { index: 7, members: [...[1, 2, 3].map((id) => memberOf(id)), ...last] };
    };
    cluster.answer("members", () => ({
      type: "done",
      text: "",
      configuration: configuration(),
    }));
    alterReport(cluster, 1, (report) => {
      const peers = report.peers.map((peer) => ({ ...peer, matchIndex: told.entries }));
      return { commitIndex: 100, configuration: configuration(), peers };
    });
    return { cluster, client, told };
  }

  it("looks on until it has a vote, and is told how far it is", async () => {
    const { cluster, client, told } = await letIn();
    const seen = new Set<number>();
    const onJoining = ({ entries, totalEntries: of }: JoiningDiagnostic): void =>
      void seen.add(entries / of);
    const adding = client.addMember(4, { onProgress: onJoining });
    await cluster.time.run(500);
    told.entries = 61;
    await cluster.time.run(500);
    told.role = "voter";
    expect(await cluster.time.settled(adding)).toMatchObject({ index: 7 });
    expect([...seen]).toEqual([0, 0.61]);
  });

  it("is told the same reason whenever the time is over", async () => {
    for (let timeoutMs = 400; timeoutMs < 500; timeoutMs += 3) {
      const { cluster, client, told } = await letIn();
      told.entries = 61;
      expect(await failure(cluster, client.replaceMember(4, { timeoutMs }))).toMatchObject({
        code: "JOIN_INCOMPLETE",
        summary:
          "node 4 is joining the cluster and has copied 61% of the log\nIt will become a voter automatically when it has caught up.",
      });
    }
  });

  it("looks on while there is progress, and for a minute more", async () => {
    const { cluster, client, told } = await letIn();
    const adding = client.addMember(4).catch(String);
    for (; told.entries < 20; told.entries += 10) await cluster.time.run(50_000);
    expect(await cluster.time.settled(adding, 70_000)).toContain("has copied 20% of the log");
    expect(cluster.time.nowMs).toBeGreaterThan(150_000);
  });

  it("waits for a leader as long as for the member", async () => {
    const { cluster, client, told } = await letIn();
    told.role = "voter";
    cluster.noLeader();
    const replacing = client.replaceMember(4, { timeoutMs: 15_000 });
    await cluster.time.run(5_000);
    cluster.elect(1);
    expect(await cluster.time.settled(replacing)).toMatchObject({ index: 7 });
  });

  it("reports that the change was applied if the leader is lost while the node joins", async () => {
    const { cluster, client } = await letIn();
    const adding = failure(cluster, client.addMember(4, { timeoutMs: 4_000 }));
    cluster.time.after(500, () => cluster.noLeader());
    const { code, message } = await adding;
    expect(code).toBe("NO_LEADER");
    expect(message).toMatch(/^node 4 is joining, .*no leader[^]*The membership change was applied/);
    expect(message).not.toContain("Nothing was changed");
  });

  it("is told to replace a member under whose id another one waits", async () => {
    const { cluster, fails } = await setUp();
    cluster.answer("members", () => refusal("bad request", "node 3 is already a member"));
    alterReport(cluster, 0, ({ peers }) => ({
      peers: [...peers, ...peers.map((peer) => ({ ...peer, member: false }))],
    }));
    const { code, message } = await fails((client) => client.addMember(3));
    expect(code).toBe("MEMBER_EXISTS");
    expect(message).toContain("until it replaces that old member");
  });

  it("is told when it was removed meanwhile", async () => {
    const { cluster, client, told } = await letIn();
    const adding = failure(cluster, client.addMember(4));
    cluster.time.after(500, () => (told.role = null));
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
    const { cluster, client } = await connected(2);
    const two = cluster.node(2);
    const members = [memberOf(1)];
    alterReport(cluster, 1, () => ({ configuration: { index: 0, members }, peers: [] }));
    Object.assign(two, { clusterId: "77".repeat(16), hearsClient: false });
    const status = failure(cluster, client.status());
    cluster.time.after(500, () => (two.hearsClient = true));
    expect((await status).code).toBe("AMBIGUOUS_CLUSTER");
  });
});
