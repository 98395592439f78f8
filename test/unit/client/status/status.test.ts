/** Tests how the client merges the status reports of the nodes into one `ClusterStatus`. */

import { describe, expect, it } from "vitest";
import { diagnoseJoining, diagnoseCluster } from "../../../../src/client/status/diagnostics.ts";
import type { ReceivedReport } from "../../../../src/client/status/reports.ts";
import { isComplete, mergeStatus } from "../../../../src/client/status/status.ts";
import type { ClusterStatus } from "../../../../src/client/types.ts";
import type { NodeReport, PeerReport } from "../../../../src/formats/status-report.ts";
import {
  incarnationOf,
  KEY,
  memberOf,
  peerReportOf as peer,
  nodeReportOf as report,
} from "../../../support/client/sample-messages.ts";

const MEMBERS = [1, 2, 3].map((id) => memberOf(id));

/** The report fields of a node that is waiting for the bootstrap. */
const WAITING = { state: "waiting", configuration: null, clusterId: null, term: 0 } as const;

const asReceived = (reports: readonly NodeReport[], heartbeatMs = 50): readonly ReceivedReport[] =>
  reports.map((nodeReport) => ({ report: nodeReport, rttMs: 1, heartbeatMs, receivedWallMs: 0 }));
const merge = (...reports: NodeReport[]): ClusterStatus => mergeStatus(asReceived(reports), KEY);
const isCompleteWith = (...reports: NodeReport[]): boolean => isComplete(asReceived(reports));
const formatRows = (...reports: NodeReport[]) =>
  merge(...reports).nodes.map(
    ({ id, member, role, lastIndex, lag }) => `${id} ${member} ${role} ${lastIndex} ${lag}`,
  );

const leader = report(1, {
  role: "leader",
  leader: 1,
  leaderSinceMs: 7_000,
  peers: [peer(2, { lastContactMs: 130_000, matchIndex: 42, term: 1 }), peer(3)],
});

describe("mergeStatus", () => {
  it("counts a member's disk as full if it lacks the headroom that the leader requires", () => {
    const retention = { firstIndex: 7, retainedBytes: 50e6, isIncomplete: false };
    const store = { headroomBytes: 50e6, limitBytes: 256e6, retention };
    const diskWith = (freeBytes: number) => ({ ...leader.disk, freeBytes, diskBytes: 200e6 });
    const { nodes } = merge(
      { ...leader, disk: { ...diskWith(150e6), store } },
      report(2, { disk: diskWith(59e6) }),
      report(3, { disk: diskWith(61e6) }),
    );
    expect(nodes.map(({ diskFull }) => diskFull)).toEqual([false, true, false]);
  });

  it("suspects no quota on a member that lacks only the leader's headroom", () => {
    const retention = { firstIndex: 7, retainedBytes: 200e6, isIncomplete: false };
    const store = { headroomBytes: 200e6, limitBytes: 512e6, retention };
    const diskWith = (freeBytes: number) => ({ ...leader.disk, freeBytes, diskBytes: 100e9 });
    const diagnose = (acceptsEntries: boolean) =>
      diagnoseCluster(
        merge(
          { ...leader, disk: { ...diskWith(50e9), store } },
          report(2, { disk: diskWith(600e6), acceptsEntries }),
          report(3, { disk: diskWith(50e9) }),
        ),
      ).find(({ type }) => type === "disk full");
    expect(diagnose(true)).not.toHaveProperty("isQuotaLikely");
    expect(diagnose(false)).toHaveProperty("isQuotaLikely");
  });

  it("ignores a deposed leader that still reports itself as the leader", () => {
    const deposed = report(2, { role: "leader", term: 1, leader: 2 });
    expect(merge(deposed, leader).leader).toBe(1);
    expect(merge(deposed, report(3)).leader).toBe(null);
  });

  it("uses the newest committed configuration and ignores an uncommitted configuration", () => {
    const grown = { index: 60, members: [...MEMBERS, memberOf(4, "learner")] };
    expect(merge({ ...leader, configuration: grown }, report(3)).nodes).toHaveLength(3);
    expect(
      merge({ ...leader, configuration: grown, commitIndex: 60 }, report(3)).nodes.map(
        ({ id, member }) => `${id} ${member}`,
      ),
    ).toContain("4 learner");
  });

  it("lists non-members after the members, even if only the leader has heard from them", () => {
    const nonMemberReport = report(22, {
      state: "non-member",
      clusterId: null,
      configuration: null,
    });
    const leaderReport = {
      ...leader,
      peers: [
        ...leader.peers,
        peer(9, { member: false }),
        peer(8, { member: false, lastContactMs: 90_000 }),
        peer(7, { member: false, stopped: true }),
      ],
    };
    expect(formatRows(leaderReport, report(3), nonMemberReport).slice(3)).toEqual([
      "9 none non-member null null",
      "22 none non-member null null",
    ]);
  });

  it("does not count a responding voter toward the quorum if its voting is disabled", () => {
    const status = merge(leader, report(2, { votingDisabledReason: "corruption" }), report(3));
    expect(status).toMatchObject({ healthy: false, reachableVoters: 2, failureTolerance: 0 });
  });

  it("reports the cluster as unhealthy while a new member is catching up, and shows that member's progress", () => {
    const configuration = { index: 9, members: [...MEMBERS, memberOf(4, "joining")] };
    const leaderReportWith = (
      entries: number,
      lastContactsMs: readonly number[] = [],
    ): NodeReport => {
      const peers = [2, 3, 4].map((id, position) =>
        peer(id, { lastContactMs: lastContactsMs[position] ?? 12, matchIndex: entries }),
      );
      return { ...leader, configuration, peers };
    };
    const diagnostic = { type: "joining", id: 4, entries: 35, totalEntries: 57, waitingFor: [] };
    const status = merge(leaderReportWith(35), report(2), report(3), report(4));
    expect(status).toMatchObject({
      healthy: false,
      voters: 3,
      reachableVoters: 3,
      failureTolerance: 1,
    });
    expect(diagnoseCluster(status)).toEqual([diagnostic]);
    expect(diagnoseJoining(4, leaderReportWith(35, [9_000]))).toEqual({
      ...diagnostic,
      waitingFor: [2],
    });
    expect(diagnoseJoining(4, leaderReportWith(35, [0, 0, 9_000]))).toEqual({
      ...diagnostic,
      waitingFor: [4],
    });
    // A node that has copied nothing yet does not count as missing, because it rarely sent messages
    // as a non-member.
    expect(diagnoseJoining(4, leaderReportWith(0, [0, 0, 9_000]))).toEqual({
      ...diagnostic,
      entries: 0,
    });
    expect(diagnoseJoining(3, leaderReportWith(35))).toBeNull();
    // The index gap between a predecessor's log and the new cluster's own entries does not count as
    // entries.
    const predecessor = {
      clusterId: "",
      index: 57,
      term: 2,
      checksum: 0,
      gapEnd: 1e9,
      clockMs: null,
      firstIndex: 1,
      earlierGaps: [],
    };
    const successor = { ...leaderReportWith(35), predecessor, commitIndex: 1_000_000_003 };
    expect(diagnoseJoining(4, successor)).toEqual({ ...diagnostic, totalEntries: 60 });
    expect(merge(successor).nodes.find(({ id }) => id === 4)?.lag).toBe(25);
    // This cluster was restored twice. Its backup starts after the index gap of the first restore,
    // so the lag cannot take that gap into account and counts only retained entries.
    const trimmed = {
      ...successor,
      predecessor: { ...predecessor, index: 1_000_000_009, gapEnd: 2e9 },
      firstIndex: 1_000_000_005,
      commitIndex: 2_000_000_003,
    };
    expect(merge(trimmed).nodes.find(({ id }) => id === 4)?.lag).toBe(8);
  });

  it("shows a member that shut down gracefully as stopped, and does not wait for its report", () => {
    const stoppedPeer = peer(2, { stopped: true, lastContactMs: 50 });
    const leaderReport = { ...leader, peers: [stoppedPeer, peer(3)] };
    const row = merge(leaderReport, report(3)).nodes.find(({ id }) => id === 2);
    expect(row).toMatchObject({ role: "unreachable", stopped: true });
    expect(isCompleteWith(leaderReport, report(3))).toBe(true);
  });

  it("takes an unreachable member's last contact time from the reports of all nodes, not only the leader's", () => {
    const early = peer(2, { lastContactMs: 20_000, lastContactWallMs: 1_000, matchIndex: 42 });
    const late = peer(2, { lastContactMs: 13_000, lastContactWallMs: 8_000, stopped: true });
    const leaderReport = { ...leader, peers: [early, peer(3)] };
    const row = merge(leaderReport, report(3, { peers: [late] })).nodes.find(({ id }) => id === 2);
    expect(row).toMatchObject({ lastContactMs: 13_000, lastContactWallMs: 8_000, stopped: true });
    expect(row?.lastIndex).toBe(42);
  });

  it.each([
    [50, { lastContactMs: 390 }, true],
    [50, { lastContactMs: 600 }, false],
    [1_000, { lastContactMs: 600 }, true],
    [1_000, { lastContactMs: 600, stopped: true }, false],
    [1_000, { lastContactMs: null }, false],
  ])(
    "counts a voter as reachable if the leader heard from it recently, even if the client did not (heartbeat %d ms, %j: %s)",
    (heartbeatMs, peerFields, isReachable) => {
      const leaderReport = { ...leader, peers: [peer(2, peerFields), peer(3)] };
      const received = asReceived([leaderReport, report(3)], heartbeatMs);
      const row = mergeStatus(received, KEY).nodes.find(({ id }) => id === 2);
      expect(row).toMatchObject({ role: "unreachable", reachable: isReachable });
      // The client waits for the report of a reachable voter, because that voter will respond.
      expect(isComplete(received)).toBe(!isReachable);
    },
  );

  it.each([
    ["the leader receives nothing from the voter", 3_000, 12],
    ["the voter receives nothing from the leader", 12, 3_000],
  ])(
    "does not count a voter toward the quorum if its link to the leader works in only one direction: %s",
    (_, leaderContactMs, followerContactMs) => {
      const leaderReport = {
        ...leader,
        peers: [peer(2), peer(3, { lastContactMs: leaderContactMs })],
      };
      const cutOffReport = report(3, { peers: [peer(1, { lastContactMs: followerContactMs })] });
      const status = merge(leaderReport, report(2, { peers: [peer(3)] }), cutOffReport);
      expect(status).toMatchObject({ healthy: false, reachableVoters: 2, failureTolerance: 0 });
      expect(status.nodes[2]).toMatchObject({ role: "follower" });
      expect(status.nodes[2]?.cutOff).toContain(2);
      // The voter does not count as cut off if the leader was just elected or has a long heartbeat
      // interval.
      expect(merge({ ...leaderReport, leaderSinceMs: 500 }, report(2), cutOffReport).healthy).toBe(
        true,
      );
      expect(
        mergeStatus(asReceived([leaderReport, report(2), cutOffReport], 500), KEY).healthy,
      ).toBe(true);
    },
  );

  describe("while a member has not yet stored the replacement of another member", () => {
    /** The description of a replaced member by a node that still has the old configuration. */
    const replaced = (id: number, fields: Partial<PeerReport> = {}): PeerReport =>
      peer(id, { incarnation: incarnationOf(99), lastContactMs: null, ...fields });
    const leaderReport = { ...leader, peers: [peer(2), peer(3)] };

    it("does not report that member as cut off from a leader that is the replacement", () => {
      const behind = report(3, { peers: [replaced(1), peer(1, { member: false }), peer(2)] });
      expect(diagnoseCluster(merge(leaderReport, report(2), behind))).toEqual([]);
    });

    it("reports no broken link between that member and the replacement", () => {
      const uptimeMs = 60_000;
      const behind = report(3, { uptimeMs, peers: [peer(1), replaced(2)] });
      expect(diagnoseCluster(merge(leaderReport, report(2, { uptimeMs }), behind))).toEqual([]);
    });

    it("does not count contact with the old member as contact with the replacement", () => {
      const behind = report(3, { peers: [peer(1), replaced(2, { lastContactMs: 5 })] });
      expect(merge(leader, report(2), behind).nodes[1]?.cutOff).toEqual([]);
    });

    it("does not describe an unreachable replacement by the old member", () => {
      const old = replaced(2, { lastContactMs: 5, stopped: true });
      const behind = report(3, { peers: [peer(1), old] });
      expect(merge(leader, behind).nodes[1]).toMatchObject({
        stopped: false,
        lastContactMs: 130_000,
      });
    });

    it("does not wait for the replacement's report because the old member is running", () => {
      const behind = report(3, { peers: [peer(1), replaced(2, { lastContactMs: 5 })] });
      expect(isCompleteWith(leader, behind)).toBe(true);
    });
  });

  it("reports a cluster rebuilt from one surviving node as unhealthy until it has regained its fault tolerance", () => {
    const isHealthy = (voters: number, predecessorVoters: number): boolean => {
      const configuration = { index: 0, members: MEMBERS.slice(0, voters) };
      const [leaderId, ...others] = [1, 2, 3].slice(0, voters);
      const peers = others.map((id) => peer(id));
      const leaderFields = { role: "leader", leaderSinceMs: 500, peers } as const;
      const followers = others.map((id) => report(id, { configuration, predecessorVoters }));
      return merge(
        report(leaderId!, { configuration, predecessorVoters, ...leaderFields }),
        ...followers,
      ).healthy;
    };
    expect([1, 2, 3].map((voters) => isHealthy(voters, 3))).toEqual([false, false, true]);
    expect([isHealthy(1, 0), isHealthy(1, 1), isHealthy(3, 5)]).toEqual([true, true, true]);
  });

  it("lists wiped voters only if the remaining voters cannot form a quorum", () => {
    const wipedReport = (id: number): NodeReport =>
      report(id, { incarnation: incarnationOf(70 + id), state: "waiting", configuration: null });
    const alone = report(3, { leader: null, role: "pre-candidate" });
    expect(merge(alone, wipedReport(1), wipedReport(2)).votersWithoutData).toEqual([1, 2]);
    expect(merge(alone, wipedReport(1)).votersWithoutData).toEqual([]);
    expect(merge(leader, report(3), wipedReport(2)).votersWithoutData).toEqual([]);
  });

  it("shows a removed node as a non-member, whatever role the node itself reports", () => {
    const removed = report(4, { role: "pre-candidate", leader: null });
    expect(formatRows(leader, report(3), removed).at(-1)).toBe("4 none non-member 57 null");
  });
});

describe("mergeStatus with a non-member that uses a member's ID", () => {
  const nonMember = peer(2, { incarnation: incarnationOf(9), member: false, lastContactMs: 6_000 });
  const leaderReport = { ...leader, peers: [...leader.peers, nonMember] };
  const wiped = report(2, {
    incarnation: incarnationOf(9),
    state: "non-member",
    configuration: null,
  });

  it("shows the non-member in a separate row and leaves the member's row unchanged", () => {
    const status = merge(leaderReport, report(3), wiped);
    const rows = status.nodes.filter(({ id }) => id === 2);
    expect(rows.map(({ member, role, lastContactMs }) => [member, role, lastContactMs])).toEqual([
      ["voter", "unreachable", 130_000],
      ["none", "non-member", 6_000],
    ]);
  });

  it("shows the non-member even if only the leader, not the client, has heard from it", () => {
    expect(formatRows(leaderReport, report(3)).at(-1)).toBe("2 none non-member null null");
  });

  it("shows the non-member only if it was seen after the real member started", () => {
    const rows = (uptimeMs: number) =>
      merge(leaderReport, report(2, { uptimeMs }), report(3)).nodes.map(({ id }) => id);
    expect([rows(5_000), rows(60_000)]).toEqual([
      [1, 2, 3],
      [1, 2, 3, 2],
    ]);
  });

  it("considers the status incomplete until the non-member has sent its status report", () => {
    expect(isCompleteWith(leader, report(3))).toBe(true);
    expect(isCompleteWith(leaderReport, report(3))).toBe(false);
    expect(isCompleteWith(leaderReport, report(3), wiped)).toBe(true);
  });
});

describe("mergeStatus before bootstrap", () => {
  it("uses the list of initial members that most nodes have, and reports the disagreement", () => {
    const dissenter = report(3, { ...WAITING, initialVoters: [1, 2, 3, 4, 5] });
    const status = merge(dissenter, report(1, WAITING), report(2, WAITING));
    expect(status).toMatchObject({
      waitingFor: [],
      disagreement: [
        { initialVoters: [1, 2, 3], nodeIds: [1, 2] },
        { initialVoters: [1, 2, 3, 4, 5], nodeIds: [3] },
      ],
    });
    expect(status.nodes.map(({ id }) => id)).toEqual([1, 2, 3]);
  });

  it("lists the missing initial members even if the only node that responds is not an initial member", () => {
    const status = merge(report(5, { ...WAITING, state: "non-member" }));
    expect(status).toMatchObject({ waitingFor: [1, 2, 3], disagreement: null });
    expect(status.nodes.map(({ id, role }) => `${id} ${role}`)).toEqual([
      "1 undiscovered",
      "2 undiscovered",
      "3 undiscovered",
      "5 non-member",
    ]);
  });
});

describe("isComplete (whether all expected status reports have arrived)", () => {
  it("waits for the report of a recently seen initial member before bootstrap", () => {
    const complete = (lastContactMs: number): boolean =>
      isCompleteWith(report(1, { ...WAITING, peers: [peer(2, { lastContactMs })] }));
    expect([complete(4_000), complete(60_000)]).toEqual([false, true]);
  });

  it("waits for a new learner's report only if the learner was seen recently", () => {
    const configuration = { index: 9, members: [...MEMBERS, memberOf(4, "learner")] };
    const complete = (fields: Partial<PeerReport>, ...more: NodeReport[]): boolean => {
      const leaderReport = { ...leader, configuration, peers: [...leader.peers, peer(4, fields)] };
      return isCompleteWith(leaderReport, report(3), ...more);
    };
    expect(complete({ matchIndex: 0, lastContactMs: 4_000 })).toBe(false);
    expect(complete({ matchIndex: null, lastContactMs: 4_000 })).toBe(false);
    expect(complete({ matchIndex: 0, lastContactMs: 4_000 }, report(4))).toBe(true);
    expect(complete({ matchIndex: 0, lastContactMs: 60_000 })).toBe(true);
    expect(complete({ matchIndex: 57, lastContactMs: 4_000 })).toBe(true);
  });

  it("waits for a report from every member that is in contact with the leader", () => {
    expect(isCompleteWith()).toBe(false);
    expect(isCompleteWith(leader)).toBe(false);
    expect(isCompleteWith(leader, report(3))).toBe(true);
    expect(isCompleteWith(report(3))).toBe(false);
    expect(isCompleteWith(report(1), report(2), report(3))).toBe(true);
  });
});
