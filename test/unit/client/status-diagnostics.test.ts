/** Tests the problems that `diagnoseCluster` finds in the status of a cluster. */

import { describe, expect, it } from "vitest";
import { diagnoseCluster } from "../../../src/client/status-diagnostics.ts";
import { peerNameOfRow } from "../../../src/client/status-rows.ts";
import type { ClusterStatus, NodeStatus } from "../../../src/client/types.ts";
import { localTime, nodeStatus, clusterStatus } from "../../support/cli/sample-data.ts";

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

  it("reports each unreachable member with its last contact and whether it is stopped or suspended", () => {
    const stopped = unreachableRow(3, { lastContactWallMs: localTime(14, 12), stopped: true });
    const unreachable = {
      type: "unreachable",
      peer: peerNameOfRow(stopped),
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
        peer: peerNameOfRow(unreachableRow(2)),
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
    expect(diagnose(...voters, nonMemberRow(4))).toEqual([{ type: "non-member", id: 4, members }]);
    expect(diagnose(...voters, nonMemberRow(2))).toEqual([
      { type: "duplicate id", peer: peerNameOfRow(nonMemberRow(2)) },
    ]);
    // Expect only the data mismatch. A second diagnostic would wrongly advise starting the
    // unreachable member.
    expect(
      diagnose(nodeStatus(1, {}), unreachableRow(2), nodeStatus(3, {}), nonMemberRow(2)),
    ).toEqual([{ type: "data mismatch", id: 2, createdAtMs: null }]);
  });

  it("names the node with the longest log if too many voters have lost their data to form a quorum", () => {
    const rows = (commitIndex: number): readonly NodeStatus[] => [
      nodeStatus(1, { lastIndex: 57, commitIndex }),
      ...[unreachableRow(2), unreachableRow(3), nonMemberRow(2), nonMemberRow(3)],
    ];
    const dataLost = { type: "quorum data lost", ids: [2, 3], needed: 1 };
    const longestLog = { id: 1, entries: 57, knowsCommitted: true };
    const diagnose = (commitIndex: number): unknown =>
      diagnoseCluster(
        clusterStatus(rows(commitIndex), { leader: null, votersWithoutData: [2, 3] }),
      );
    expect(diagnose(57)).toEqual([{ ...dataLost, longestLog }]);
    expect(diagnose(0)).toEqual([
      { ...dataLost, longestLog: { ...longestLog, knowsCommitted: false } },
    ]);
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
      { type: "leader link down", id: 1, leader: 2, reachableFrom: [3] },
      {
        type: "voting disabled",
        peer: peerNameOfRow(nodeStatus(3, {})),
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

  it("reports a warning only once if several nodes report it", () => {
    const reports = [1, 2].map((id) => ({ id, warnings: ["10.0.0.9 uses another key"] }));
    const withWarnings = clusterStatus(voters, {
      reports: reports as unknown as ClusterStatus["reports"],
    });
    expect(diagnoseCluster(withWarnings)).toEqual([
      { type: "node warning", id: 2, text: "10.0.0.9 uses another key" },
    ]);
  });

  it("reports missing or disputed initial members as the reason that a cluster has not bootstrapped", () => {
    const rows = [...[1, 2, 3].map((id) => nonMemberRow(id, { role: "waiting" })), nonMemberRow(5)];
    const diagnose = (changes: Partial<ClusterStatus>): unknown =>
      diagnoseCluster(clusterStatus(rows, { bootstrapped: false, leader: null, ...changes }));
    expect(diagnose({ waitingFor: [3] })).toEqual([
      { type: "not bootstrapped", ids: [3], initialVoters: [1, 2, 3] },
      { type: "not initial member", id: 5, initialVoters: [1, 2, 3] },
    ]);
    const groups = [1, 5].map((id) => ({ initialVoters: [id], nodeIds: [id] }));
    expect(diagnose({ disagreement: groups })).toEqual([
      { type: "initial members mismatch", groups },
    ]);
  });
});
