/** Tests which problem a user reads first, and which problems of several nodes become one. */

import { describe, expect, it } from "vitest";
import {
  causeOfFailure,
  diagnoseStatus,
  diagnoseUnreachable,
} from "../../../src/client/status/diagnosis.ts";
import { mergeStatus } from "../../../src/client/status/status.ts";
import type { Diagnostic } from "../../../src/diagnostics/diagnostics.ts";
import { mergeDiagnostics } from "../../../src/diagnostics/merge.ts";
import { commandMessageContext } from "../../../src/diagnostics/message-context.ts";
import type { UnreachableDiagnostic } from "../../../src/diagnostics/messages/availability.ts";
import { type Diagnosis, rankDiagnostics } from "../../../src/diagnostics/ranking.ts";
import type { NodeReport } from "../../../src/formats/status-report.ts";
import { KEY, nodeReportOf, peerReportOf } from "../../support/client/sample-messages.ts";

type Type = Diagnosis["type"];

const CONTEXT = commandMessageContext("raft");
const diagnosisOf = (type: Type, message = ""): Diagnosis => ({ type, message });
const typesOf = (diagnoses: readonly Diagnosis[]) => diagnoses.map(({ type }) => type);

describe("rankDiagnostics", () => {
  it.each<[first: Type, second: Type, reason: string]>([
    ["local node suspended", "local node silent", "a suspended node cannot respond"],
    ["no network", "multicast blocked", "no firewall rule helps without a network"],
    ["no network", "unreachable", "the other nodes may be healthy"],
    ["family mismatch", "peer blocked", "no firewall rule joins IPv4 and IPv6"],
    ["two clusters", "no quorum", "a recovery would create a third cluster"],
    ["wrong id", "data mismatch", "a replacement would discard intact data"],
    ["older cluster", "not bootstrapped", "the old data prevents the bootstrap"],
    ["shared id", "initial members mismatch", "the nodes may belong to two groups"],
    ["version mismatch", "unreachable", "the node is already running"],
    ["join only", "key mismatch", "the other key may be that of a neighbor"],
    ["key mismatch", "undiscovered", "the node is already running"],
    ["cluster name mismatch", "not bootstrapped", "the missing node runs under another name"],
    ["local node stopped", "cluster not found", "the user already has a cluster"],
    ["multicast blocked", "not bootstrapped", "the missing nodes may be running"],
    ["timeout too short", "cluster not found", "the search was incomplete"],
    ["disk full", "unreachable", "full disks can block writes even while a quorum responds"],
    ["disk full", "stalled", "a full disk stops replication"],
    ["unreachable", "no quorum", "a restart restores the quorum"],
    ["unreachable", "data mismatch", "a replacement needs a leader"],
    ["corrupt log", "voting disabled", "corruption disables the vote"],
    ["leader link down", "stalled", "a broken link stops replication"],
    ["no quorum", "store unavailable", "the store needs a quorum"],
    ["store stopped", "store unavailable", "a stopped store cannot serve"],
    ["service down", "store unavailable", "the services serve the store"],
    ["store full", "non-member", "an outage precedes a wrong setting"],
    ["too few voters", "disk filling", "a wrong setting precedes a risk"],
    ["retention blocked", "disk filling", "the log grows while retention is blocked"],
    ["clock skew", "open port", "the operator may have chosen to open the port"],
    ["uneven ports", "open port", "a node may have lost an option in an upgrade"],
  ])("puts %s before %s, because %s", (first, second) => {
    const ranked = rankDiagnostics([diagnosisOf(second), diagnosisOf(first)]);
    expect(typesOf(ranked)).toEqual([first, second]);
  });

  it("keeps the order of problems of the same type", () => {
    const diagnoses = ["b", "c", "a"].map((message) => diagnosisOf("stalled", message));
    expect(rankDiagnostics(diagnoses)).toEqual(diagnoses);
  });
});

describe("causeOfFailure", () => {
  it.each<[Type[], Type | null]>([
    [[], null],
    [["unreachable", "no quorum"], "unreachable"],
    [["store full", "disk filling"], "store full"],
    [["duplicate id"], null],
    [["disk filling"], null],
  ])("explains a failed request during %j with %s", (types, cause) => {
    expect(causeOfFailure(types.map((type) => diagnosisOf(type)))?.type ?? null).toBe(cause);
  });
});

describe("diagnoseStatus", () => {
  /** Returns the status of three voters, of which only the nodes 1 to `running` respond. */
  function statusOf(running: number, fields: Partial<NodeReport> = {}) {
    const ids = [1, 2, 3].slice(0, running);
    const reports = ids.map((id) =>
      nodeReportOf(id, {
        role: id === 1 && fields.leader !== null ? "leader" : "follower",
        leader: 1,
        peers: ids.filter((other) => other !== id).map((other) => peerReportOf(other)),
        ...fields,
      }),
    );
    return mergeStatus(
      reports.map((report) => ({ report, rttMs: 1, heartbeatMs: 50, receivedWallMs: 0 })),
      KEY,
    );
  }

  const STATUSES = {
    "a quorum": statusOf(2),
    "no quorum": statusOf(1),
    "no leader": statusOf(2, { leader: null }),
  };

  it.each<[keyof typeof STATUSES, Type, Type[]]>([
    ["a quorum", "service down", ["service down", "unreachable"]],
    ["a quorum", "store unavailable", ["store unavailable", "unreachable"]],
    ["a quorum", "store full", ["store full", "unreachable"]],
    ["a quorum", "store stopped", ["unreachable", "store stopped"]],
    ["a quorum", "disk filling", ["unreachable", "disk filling"]],
    ["a quorum", "no network", ["no network", "unreachable"]],
    ["no quorum", "store full", ["unreachable", "store full"]],
    ["no leader", "store full", ["unreachable", "store full"]],
  ])("ranks a missing member, with %s and %s, as %j", (situation, type, expected) => {
    const local = { diagnoses: [diagnosisOf(type)] };
    expect(typesOf(diagnoseStatus(STATUSES[situation], CONTEXT, local))).toEqual(expected);
  });

  it.each([
    ["key mismatch", ["key mismatch", "unreachable"]],
    ["clock skew", ["unreachable", "clock skew"]],
    ["a type of a later release", ["unreachable", "node warning"]],
  ])("ranks a missing member and a node's warning of %s as %j", (type, expected) => {
    const status = statusOf(2, { warnings: [{ type, text: "a warning" }] });
    expect(typesOf(diagnoseStatus(status, CONTEXT))).toEqual(expected);
  });
});

describe("diagnoseUnreachable", () => {
  it.each<[number, Type[], Type]>([
    [5, [], "cluster not found"],
    [0.01, [], "timeout too short"],
    [0.01, ["local node silent", "local node stopped"], "local node stopped"],
  ])("explains a search of %s s and the local problems %j with %s", (seconds, types, expected) => {
    const search = { interfaces: [], methods: [], discovered: [], diagnostics: [], seconds };
    const local = types.map((type) => diagnosisOf(type));
    const details = { ...search, cluster: "raft", auth: "none" } as const;
    expect(diagnoseUnreachable(details, CONTEXT, local).type).toBe(expected);
  });
});

describe("mergeDiagnostics", () => {
  const peerOf = (id: number) => ({ id, userHost: null, address: null });
  const unreachable = (ids: number[], fields: Partial<UnreachableDiagnostic> = {}): Diagnostic => ({
    type: "unreachable",
    peers: ids.map(peerOf),
    sinceMs: 1_000,
    unresponsiveMs: 9_000,
    stopped: false,
    suspended: null,
    voterCounts: null,
    ...fields,
  });
  const stalled = (ids: number[], stalledMs: number, cause: "disk" | "unknown"): Diagnostic => ({
    type: "stalled",
    peers: ids.map(peerOf),
    stalledMs,
    cause,
  });
  const cutOff = (ids: number[], leader = 1): Diagnostic => ({
    type: "leader link down",
    ids,
    leader,
  });
  const declined = (ids: number[]): Diagnostic => ({
    type: "bootstrap declined",
    peers: ids.map(peerOf),
  });
  const twoClusters = (one: number, other: number): Diagnostic => ({
    type: "two clusters",
    peers: [peerOf(one), peerOf(other)],
    newer: null,
  });
  const RECENT = { sinceMs: 7_000, unresponsiveMs: 3_000 };
  const STOPPED = { stopped: true };

  it.each<[string, Diagnostic[], Diagnostic[]]>([
    [
      "lists unreachable nodes by ID, with the latest contact",
      [unreachable([5]), unreachable([2], RECENT), unreachable([3])],
      [unreachable([2, 3, 5], RECENT)],
    ],
    [
      "keeps the time of a contact if another node has never responded",
      [unreachable([2], { sinceMs: null }), unreachable([3]), unreachable([4], { sinceMs: null })],
      [unreachable([2, 3, 4])],
    ],
    [
      "calls nodes stopped if all of them were stopped",
      [unreachable([2], STOPPED), unreachable([3], STOPPED)],
      [unreachable([2, 3], STOPPED)],
    ],
    [
      "does not call nodes stopped if one of them has crashed",
      [unreachable([2], STOPPED), unreachable([3]), unreachable([4], STOPPED)],
      [unreachable([2, 3, 4])],
    ],
    [
      "gives stalled nodes the shortest of their durations",
      [stalled([2], 8_000, "disk"), stalled([3], 6_000, "disk"), stalled([4], 7_000, "disk")],
      [stalled([2, 3, 4], 6_000, "disk")],
    ],
    ["names each ID once", [cutOff([2, 3]), cutOff([3, 4])], [cutOff([2, 3, 4])]],
    ["joins the peers of any other type", [declined([2]), declined([3])], [declined([2, 3])]],
    [
      "keeps one node of each of two clusters",
      [twoClusters(1, 2), twoClusters(3, 4)],
      [twoClusters(1, 2)],
    ],
    [
      "merges across a problem of another type",
      [cutOff([2]), declined([3]), cutOff([4])],
      [cutOff([2, 4]), declined([3])],
    ],
  ])("%s", (_, diagnostics, expected) => {
    expect(mergeDiagnostics(diagnostics)).toEqual(expected);
  });

  it.each<[string, Diagnostic[]]>([
    ["remedies", [unreachable([2]), unreachable([3], { suspended: "kill -CONT 7" })]],
    ["causes", [stalled([2], 6_000, "disk"), stalled([3], 6_000, "unknown")]],
    ["leaders", [cutOff([2], 1), cutOff([3], 4)]],
  ])("keeps problems with different %s apart", (_, diagnostics) => {
    expect(mergeDiagnostics(diagnostics)).toEqual(diagnostics);
  });
});
