/** Tests the problems that `diagnoseCluster` finds in the status of a cluster. */

import { describe, expect, it } from "vitest";
import { diagnoseStatus } from "../../../../src/client/status/diagnosis.ts";
import { diagnoseCluster } from "../../../../src/client/status/diagnostics.ts";
import { peerNameOfRow } from "../../../../src/client/status/rows.ts";
import type { ClusterStatus, NodeStatus } from "../../../../src/client/types.ts";
import { commandMessageContext } from "../../../../src/diagnostics/message-context.ts";
import type { NodeReport } from "../../../../src/formats/status-report.ts";
import { localTime, nodeStatus, clusterStatus } from "../../../support/cli/sample-data.ts";
import { nodeReportOf } from "../../../support/client/sample-messages.ts";

const address = { host: "10.0.0.7", port: 7_401 };
const voters = [nodeStatus(1, {}), nodeStatus(2, { role: "leader" }), nodeStatus(3, {})];

function nonMemberRow(id: number, changes: Partial<NodeStatus> = {}): NodeStatus {
  return nodeStatus(id, { member: "none", role: "non-member", term: null, lag: null, ...changes });
}

function unreachableRow(id: number, changes: Partial<NodeStatus> = {}): NodeStatus {
  return nodeStatus(id, { role: "unreachable", lastContactMs: 500, ...changes });
}

describe("diagnoseCluster", () => {
  it("returns no diagnostics for a healthy cluster", () =>
    expect(diagnoseCluster(clusterStatus(voters))).toEqual([]));

  it("offers no trim if a member that is still catching up has the corrupt entries", () => {
    const health = {
      ...{ writePendingMs: 0, diverged: false, superseded: false, corrupt: true },
      ...{ corruptHeader: false, intactFrom: 30, format: 2_000_001, stalledPeers: [] },
    };
    const diagnose = (lastIndex: number) => {
      const rows = [
        nodeStatus(1, { stalledMs: 5_000, lastIndex }),
        nodeStatus(2, { role: "leader", corrupt: true }),
      ];
      return diagnoseCluster({ ...clusterStatus(rows), reports: [nodeReportOf(2, { health })] });
    };
    const corruptLog = (intactFrom: number | null) =>
      expect.objectContaining({ type: "corrupt log", intactFrom });
    expect(diagnose(29)).toContainEqual(corruptLog(null));
    expect(diagnose(28)).toContainEqual(corruptLog(30));
  });

  it.each([2, null])("reports a diverged log as such if the leader is %s", (leader) => {
    const votingDisabledReason = "its log differs";
    const health = { ...nodeReportOf(3).health!, diverged: true };
    const rows = [...voters.slice(0, 2), nodeStatus(3, { votingDisabledReason })];
    const reports = [nodeReportOf(3, { votingDisabledReason, health })];
    expect(diagnoseCluster(clusterStatus(rows, { leader, reports }))).toContainEqual(
      expect.objectContaining({ type: "voting disabled", diverged: true }),
    );
  });

  describe("without a leader", () => {
    const votingDisabledReason = "any reason";
    const health = {
      ...{ writePendingMs: 0, diverged: false, superseded: false, corrupt: false },
      ...{ corruptHeader: false, intactFrom: null, format: 2_000_001, stalledPeers: [] },
    };
    /** Returns the remedies if the given nodes do not vote, and report the given changes. */
    function remediesOf(ids: readonly number[], changes: Partial<NodeReport> = {}) {
      const rows = [1, 2, 3].map((id) =>
        nodeStatus(id, ids.includes(id) ? { votingDisabledReason } : {}),
      );
      const reports = ids.map((id) =>
        nodeReportOf(id, { votingDisabledReason, health, ...changes }),
      );
      return diagnoseCluster(clusterStatus(rows, { leader: null, reports })).flatMap((each) =>
        each.type === "voting disabled" ? (each.remedy ?? []) : [],
      );
    }

    it("advises a recovery only if short logs leave too few voters", () => {
      expect(remediesOf([2, 3])).toEqual(["recover"]);
      expect(remediesOf([3])).toEqual([]);
    });

    it("advises no recovery for corrupt entries, which members repair without a leader", () => {
      expect(remediesOf([2, 3], { health: { ...health, corrupt: true } })).toEqual([]);
    });
  });

  it("reports each unreachable member with its last contact and whether it is stopped or suspended", () => {
    const stopped = unreachableRow(3, { lastContactWallMs: localTime(14, 12), stopped: true });
    const unreachable = {
      type: "unreachable",
      peers: [peerNameOfRow(stopped)],
      sinceMs: localTime(14, 12),
      unresponsiveMs: 500,
      voterCounts: null,
    };
    const diagnostics = diagnoseCluster(
      clusterStatus([nodeStatus(1, {}), unreachableRow(2), stopped]),
      new Map([[2, "suspended"]]),
    );
    expect(diagnostics).toEqual([
      {
        ...unreachable,
        peers: [peerNameOfRow(unreachableRow(2))],
        sinceMs: null,
        stopped: false,
        suspended: "suspended",
      },
      { ...unreachable, stopped: true, suspended: null },
    ]);
  });

  it("reports a node outside the cluster as not yet added, or as a conflict if it uses a member's ID", () => {
    const diagnose = (...rows: readonly NodeStatus[]): unknown =>
      diagnoseCluster(clusterStatus(rows));
    const members = [1, 2, 3];
    expect(diagnose(...voters, nonMemberRow(4))).toEqual([
      { type: "non-member", ids: [4], members },
    ]);
    expect(diagnose(...voters, nonMemberRow(2))).toEqual([
      { type: "duplicate id", peer: peerNameOfRow(nonMemberRow(2)) },
    ]);
    // Expect only the data mismatch. A second diagnostic would wrongly advise starting the
    // unreachable member.
    expect(
      diagnose(nodeStatus(1, {}), unreachableRow(2), nodeStatus(3, {}), nonMemberRow(2)),
    ).toEqual([{ type: "data mismatch", ids: [2], createdAtMs: null }]);
  });

  it("reports the same problem on several nodes once", () => {
    const lastHeard = (id: number) => unreachableRow(id, { lastContactWallMs: localTime(14, id) });
    const rows = [...voters, lastHeard(4), lastHeard(5), nonMemberRow(6), nonMemberRow(7)];
    expect(diagnoseCluster(clusterStatus(rows))).toMatchObject([
      { type: "unreachable", peers: [{ id: 4 }, { id: 5 }], sinceMs: localTime(14, 5) },
      { type: "non-member", ids: [6, 7] },
    ]);
  });

  it("does not suggest replacing a wiped member if there is no quorum to do so", () => {
    const diagnose = (...wiped: number[]): unknown => {
      const rows = [nodeStatus(1, {}), unreachableRow(2), unreachableRow(3)];
      const all = [...rows, ...wiped.map((id) => nonMemberRow(id))];
      return diagnoseCluster(clusterStatus(all, { leader: null }));
    };
    const older = { type: "older cluster", peers: [{ id: 1 }] };
    expect(diagnose(2, 3)).toMatchObject([{ ...older, emptyIds: [2, 3], awaitedIds: [] }]);
    expect(diagnose(2)).toMatchObject([
      { ...older, emptyIds: [2], awaitedIds: [3] },
      { type: "unreachable", peers: [{ id: 3 }] },
    ]);
  });

  it("tells copied data directories from wiped ones", () => {
    // These non-members run on copies of the voters' data directories, so the data is not lost.
    const copies = [1, 2].map((id) => nonMemberRow(id, { term: 2, lastIndex: 50 + id }));
    const all = clusterStatus([unreachableRow(1), unreachableRow(2), ...copies], {
      leader: null,
      votersWithoutData: [1, 2],
    });
    expect(diagnoseCluster(all)).toEqual([{ type: "data copied", id: 2, lost: [1, 2] }]);
  });

  it("reports members that are cut off from the leader, cannot vote, or have a full disk", () => {
    const votingDisabled = { votingDisabledReason: "the log is corrupt" };
    const disk = {
      freeBytes: 1e6,
      diskBytes: 250e9,
      logBytes: 16e6,
      fullInMs: null,
      scrubbedMs: 5,
      store: undefined,
    };
    const rows = [
      nodeStatus(1, { cutOff: [2, 3] }),
      nodeStatus(2, { role: "leader", diskFull: true, disk }),
      nodeStatus(3, votingDisabled),
    ];
    expect(diagnoseCluster(clusterStatus(rows))).toEqual([
      { type: "leader link down", ids: [1], leader: 2 },
      {
        type: "voting disabled",
        peers: [peerNameOfRow(nodeStatus(3, {}))],
        reason: votingDisabled.votingDisabledReason,
        lostData: false,
      },
      {
        type: "disk full",
        peers: [peerNameOfRow(nodeStatus(2, {}))],
        freeBytes: 512e6,
        logBytes: 16e6,
        diskBytes: 250e9,
        suggestedLimitBytes: null,
      },
    ]);
  });

  it("names the IP families of a mixed cluster, and omits what the nodes suspect instead", () => {
    const warnings = ["peer blocked", "clock skew"].map((type) => ({ type, text: type }));
    const reports = [address, { ...address, host: "fd00::8" }, address].map((each, at) => ({
      id: at + 1,
      address: each,
      warnings,
    })) as unknown as ClusterStatus["reports"];
    expect(diagnoseCluster(clusterStatus(voters, { reports }))).toMatchObject([
      { type: "family mismatch", ipv4Ids: [1, 3], ipv6Ids: [2] },
      { reportedType: "clock skew" },
    ]);
  });

  it("quotes only one node if several report the same type of problem", () => {
    const reports = [1, 2].map((id) => ({
      id,
      address,
      warnings: [{ type: "key mismatch", text: `seen by ${id}` }],
    }));
    const withWarnings = clusterStatus(voters, {
      reports: reports as unknown as ClusterStatus["reports"],
    });
    expect(diagnoseCluster(withWarnings)).toEqual([
      { type: "node warning", id: 1, text: "seen by 1", reportedType: "key mismatch", others: [2] },
    ]);
  });

  it("reports missing or disputed initial members as the reason that a cluster has not bootstrapped", () => {
    const rows = [...[1, 2, 3].map((id) => nonMemberRow(id, { role: "waiting" })), nonMemberRow(5)];
    const diagnose = (changes: Partial<ClusterStatus>): unknown =>
      diagnoseCluster(clusterStatus(rows, { bootstrapped: false, leader: null, ...changes }));
    expect(diagnose({ waitingFor: [3] })).toEqual([
      { type: "not bootstrapped", ids: [3] },
      { type: "not initial member", ids: [5], initialVoters: [1, 2, 3] },
    ]);
    const groups = [1, 5].map((id) => ({ initialVoters: [id], nodeIds: [id] }));
    expect(diagnose({ disagreement: groups })).toEqual([
      { type: "initial members mismatch", groups },
    ]);
    const warnings = ["shared id", "peer blocked"].map((type) => ({ type, text: type }));
    const report = { id: 1, address, warnings, initialVoters: [1] };
    const reports = [report] as unknown as ClusterStatus["reports"];
    expect(diagnose({ disagreement: groups, reports })).toMatchObject([
      { type: "node warning", reportedType: "shared id" },
      { type: "initial members mismatch" },
    ]);
  });
});

describe("diagnoseStatus", () => {
  it("does not suggest adding a node that was just removed, even if another one waits", () => {
    const status = clusterStatus([...voters, nonMemberRow(4), nonMemberRow(5)]);
    const local = { diagnoses: [], removed: 4 };
    expect(diagnoseStatus(status, commandMessageContext("raft"), local)).toMatchObject([
      { message: expect.stringMatching(/^node 4 was removed/) },
      { message: expect.stringMatching(/members add 5 --cluster raft$/) },
    ]);
  });
});
