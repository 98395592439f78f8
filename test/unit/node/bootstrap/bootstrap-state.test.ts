/** Tests the rules of the bootstrap protocol, and the diagnostics for conflicts between nodes. */

import { describe, expect, it } from "vitest";
import type { BootstrapRecord, NodeId } from "../../../../src/base/types.ts";
import type { Diagnostic } from "../../../../src/diagnostics/diagnostics.ts";
import {
  nameOf,
  diagnosePeers,
  diagnoseWrongId,
  type ObservedCluster,
} from "../../../../src/node/bootstrap/bootstrap-diagnostics.ts";
import { createBootstrapRecord } from "../../../../src/node/bootstrap/bootstrap-record.ts";
import { BootstrapState } from "../../../../src/node/bootstrap/bootstrap-state.ts";
import type { NodeHello } from "../../../../src/formats/hello.ts";
import { CLUSTER, receiveHellos, helloOf } from "../../../support/node/bootstrap-fixture.ts";

/** Returns a bootstrap record. Each incarnation starts with its node's ID, for example "2a". */
function recordOf(...incarnations: string[]): BootstrapRecord {
  return createBootstrapRecord(
    CLUSTER,
    incarnations.map((incarnation) => ({ id: Number.parseInt(incarnation, 10), incarnation })),
  );
}

const RECORD = recordOf("1a", "2a", "3a");

/** Returns the bootstrap state of a node whose initial voters are 1, 2 and 3. */
function nodeOf(
  id: NodeId,
  record: BootstrapRecord | null = null,
  { incarnation = `${id}a`, hasJoined = false } = {},
): BootstrapState {
  const options = { cluster: CLUSTER, id, incarnation, initialVoters: [1, 2, 3] };
  const state = new BootstrapState({ ...options, record, hasJoined });
  state.update([]);
  return state;
}

/** Returns the state of node 1 as a member of a bootstrapped cluster. */
const memberNode1 = (): BootstrapState => nodeOf(1, RECORD, { hasJoined: true });

/** Returns the state of node 2 after a wipe, which has given it a new incarnation. */
const wipedNode2 = (): BootstrapState => nodeOf(2, null, { incarnation: "2b" });

/** Returns the hello of a node that is connected to node 1. */
const helloConnectedToNode1: typeof helloOf = (overrides) =>
  helloOf({ connectedMembers: [{ id: 1, incarnation: "1a" }], ...overrides });

/** Returns the hello of a node that has accepted `RECORD` but is not a member yet. */
const acceptedHello = (id: NodeId): NodeHello => helloOf({ id, bootstrapRecord: RECORD });
const memberHello = (id: NodeId): NodeHello =>
  helloOf({ id, bootstrapRecord: RECORD, hasJoined: true });

/**
 * Passes `hellos` to a node's bootstrap state, and returns the diagnostics that the node reports.
 */
function diagnoseAfter(
  state: BootstrapState,
  hellos: readonly NodeHello[],
  cluster: ObservedCluster | null = null,
): readonly Diagnostic[] {
  receiveHellos(state, ...hellos);
  return diagnosePeers(state, cluster);
}

describe("BootstrapState", () => {
  it("does not finish creating a cluster if an initial member is wiped midway", () => {
    const node1 = nodeOf(1, RECORD);
    receiveHellos(node1, acceptedHello(3));
    receiveHellos(
      node1,
      helloOf({ id: 2, incarnation: "2b", bootId: "2b.1", bootstrapRecord: RECORD }),
    );
    expect(node1.hasJoined).toBe(false);
    receiveHellos(node1, acceptedHello(2));
    expect(node1.hasJoined).toBe(true);
  });

  it("proposes a new cluster only when all initial members are connected and no node ID is duplicated", () => {
    const node1 = nodeOf(1);
    const [self, node2, duplicate] = ["1a", "2a", "2b"].map((incarnation) => {
      return { id: Number.parseInt(incarnation, 10), incarnation };
    });
    receiveHellos(node1, helloOf({ id: 2 }));
    receiveHellos(node1, helloConnectedToNode1({ id: 3 }));
    receiveHellos(node1, helloOf({ id: 3, connectedMembers: [self!, node2!, duplicate!] }));
    receiveHellos(node1, helloConnectedToNode1({ id: 2 }));
    receiveHellos(node1, helloOf({ id: 3, connectedMembers: [self!, duplicate!] }));
    expect(node1.record).toBeNull();
    receiveHellos(node1, helloOf({ id: 3, connectedMembers: [self!, node2!] }));
    expect(node1.record).toEqual(RECORD);
  });

  it("refuses to create a cluster if the nodes disagree about the initial voters", () => {
    const node1 = nodeOf(1);
    const groups = [
      { initialVoters: [1, 2, 3], nodeIds: [1, 3] },
      { initialVoters: [1, 2], nodeIds: [2] },
    ];
    const hellos = [
      helloConnectedToNode1({ id: 2, initialVoters: [1, 2] }),
      helloConnectedToNode1({ id: 3 }),
    ];
    expect(diagnoseAfter(node1, hellos)).toContainEqual({
      type: "initial members mismatch",
      groups,
    });
    expect(node1.record).toBeNull();
  });

  it("refuses a proposal to create a cluster if the proposal names the wrong cluster or data directory", () => {
    const node3 = nodeOf(3);
    const other = helloOf({ id: 1, bootstrapRecord: recordOf("1a", "2a", "3b") });
    expect(diagnoseAfter(node3, [helloConnectedToNode1({ id: 2 }), other])).toMatchObject([
      { type: "bootstrap conflict" },
    ]);
    receiveHellos(node3, helloOf({ id: 1, bootstrapRecord: { ...RECORD, cluster: "g4" } }));
    expect(node3.record).toBeNull();
  });

  it("takes no part in creating a cluster if the node is not one of the initial voters", () => {
    const node4 = nodeOf(4);
    const hellos = [1, 2, 3].map((id) => helloOf({ id }));
    const diagnostic = { type: "not initial member", ids: [4], initialVoters: [1, 2, 3] };
    expect([diagnoseAfter(node4, hellos), node4.record, node4.phase]).toEqual([
      [diagnostic],
      null,
      "non-member",
    ]);
  });

  it("lets a node join only the same cluster after a crash in the middle of joining", () => {
    expect(nodeOf(4).canJoin(RECORD)).toBe(true);
    // Node 4 crashed after writing the bootstrap record, but before creating its log.
    const node4 = nodeOf(4, RECORD);
    receiveHellos(node4, memberHello(2));
    expect([node4.phase, node4.canJoin(RECORD)]).toEqual(["copy", true]);
    expect(node4.canJoin(recordOf("1a", "2b", "3a"))).toBe(false);
    node4.join(RECORD);
    expect([node4.phase, node4.canJoin(RECORD)]).toEqual(["member", false]);
  });
});

describe("a node with --join-only", () => {
  const options = { cluster: CLUSTER, id: 1, incarnation: "1a", hasJoined: false };
  const joinOnlyNode = (record: BootstrapRecord | null = null): BootstrapState =>
    new BootstrapState({ ...options, initialVoters: [], record });

  it("neither creates a record, nor accepts one from before it had the option", () => {
    const node1 = joinOnlyNode();
    node1.update([2, 3].map((id) => helloConnectedToNode1({ id })));
    node1.update([2, 3].map((id) => helloOf({ id, bootstrapRecord: RECORD })));
    expect([node1.record, node1.canJoin(RECORD)]).toEqual([null, true]);
  });

  it("completes a bootstrap whose record it has already stored", () => {
    const node1 = joinOnlyNode(RECORD);
    node1.update([memberHello(2)]);
    expect(node1.phase).toBe("member");
  });

  it("advises no restart after the members have disconnected", () => {
    const node1 = joinOnlyNode();
    node1.update([{ ...memberHello(2), bootstrapRecord: recordOf("1old", "2a", "3a") }]);
    node1.update([]);
    expect(diagnosePeers(node1)).toEqual([{ type: "join only", ids: [1] }]);
  });
});

describe("an empty node that is connected to a member with a higher ID", () => {
  const emptyPeers = [2, 3].map((id) => helloConnectedToNode1({ id }));
  const oldRecord = recordOf("1old", "2old", "3old");
  const oldMemberHello = (id: NodeId): NodeHello =>
    helloOf({ id, bootstrapRecord: oldRecord, hasJoined: true });

  it.each([
    ["a member", oldMemberHello(4)],
    ["a copy of a member", { ...oldMemberHello(4), hasJoined: false }],
  ])("creates no record and confirms no peer, until %s has been wiped", (_, hello) => {
    const node1 = nodeOf(1);
    node1.update([...emptyPeers, hello]);
    expect([node1.record, node1.connectedMembers()]).toEqual([null, []]);
    // `raft recover` stops the member.
    node1.update(emptyPeers);
    expect([node1.record, diagnosePeers(node1)]).toMatchObject([
      null,
      [{ type: "older cluster", isDisconnected: true }],
    ]);
    node1.update([...emptyPeers, helloOf({ id: 4, incarnation: "4b" })]);
    expect(node1.record).toEqual(RECORD);
  });

  it("says why it still waits after a cluster with other IDs has disappeared", () => {
    const members = [4, 5, 6].map((id) => ({ id, incarnation: `${id}a` }));
    const bootstrapRecord = createBootstrapRecord(CLUSTER, members);
    const node1 = nodeOf(1);
    node1.update(members.map(({ id }) => helloOf({ id, bootstrapRecord, hasJoined: true })));
    node1.update(emptyPeers);
    expect(diagnosePeers(node1)).toMatchObject([
      { type: "older cluster", emptyIds: [1, 2, 3], awaitedIds: [], isDisconnected: true },
    ]);
  });

  it("does not suspect old data on the machines of peers that decline for the same reason", () => {
    const declining = helloOf({ id: 2, incarnation: "2b" });
    const diagnostics = diagnoseAfter(nodeOf(1), [declining, oldMemberHello(4)]);
    expect(diagnostics.map(({ type }) => type)).toEqual(["older cluster"]);
  });

  it("creates no record beside a member with its own ID either", () => {
    const node1 = nodeOf(1);
    node1.update([{ ...oldMemberHello(1), incarnation: "1old" }, ...emptyPeers, oldMemberHello(4)]);
    expect(node1.record).toBeNull();
  });

  it("confirms its peers once an initial voter is a member, which prevents a bootstrap", () => {
    const node1 = nodeOf(1);
    node1.update([oldMemberHello(2), emptyPeers[1]!, oldMemberHello(4)]);
    expect([node1.record, node1.connectedMembers().length]).toEqual([null, 2]);
  });

  it("is not told to replace a member if the voters 4 to 6 have lost their quorum", () => {
    const members = [4, 5, 6].map((id) => ({ id, incarnation: `${id}a`, role: "voter" }) as const);
    const hellos = [oldMemberHello(4), helloOf({ id: 6, incarnation: "6b" })];
    const node5 = nodeOf(5, null, { incarnation: "5b" });
    expect(
      diagnoseAfter(node5, hellos, { clusterId: null, members, isActive: false }),
    ).toMatchObject([{ type: "older cluster", emptyIds: [5, 6], awaitedIds: [] }]);
  });
});

describe("an empty node whose machine has the data of a member", () => {
  const local = (id: NodeId, incarnation = `${id}a`) => {
    return { id, incarnation, startCommand: "", wipeCommand: "", isLocked: false };
  };
  const oldMember = local(2, "2old");
  const emptyPeers = [2, 3].map((id) => helloConnectedToNode1({ id }));

  it("creates no record and confirms no peer, until that data is gone", () => {
    const node1 = nodeOf(1);
    node1.update(emptyPeers, [oldMember]);
    expect([node1.record, node1.connectedMembers()]).toEqual([null, []]);
    node1.update(emptyPeers, []);
    expect([node1.record, node1.connectedMembers().length]).toEqual([RECORD, 2]);
  });

  it("accepts no record", () => {
    const node1 = nodeOf(1);
    node1.update([acceptedHello(2), acceptedHello(3)], [oldMember]);
    expect(node1.record).toBeNull();
  });

  it("joins an existing cluster", () => {
    const node2 = wipedNode2();
    node2.update([memberHello(1)], [local(3)]);
    node2.join(RECORD);
    expect([node2.phase, node2.connectedMembers().length]).toEqual(["member", 1]);
  });

  it("is reported by an empty peer, and by a member instead of the offer to wipe it", () => {
    const declining = [2, 3].map((id) => helloOf({ id, incarnation: `${id}b` }));
    for (const state of [nodeOf(1), memberNode1()])
      expect(diagnoseAfter(state, declining)).toMatchObject([
        { type: "bootstrap declined", peers: [{ id: 2 }, { id: 3 }] },
      ]);
  });

  /** Returns the diagnosis of an empty node 3 whose peers have sent `hellos`. */
  function diagnose(hellos: readonly NodeHello[], localMembers: ReturnType<typeof local>[]) {
    const node3 = nodeOf(3, null, { incarnation: "3b" });
    node3.update(hellos, localMembers);
    return diagnoseWrongId(node3, null, localMembers, diagnosePeers(node3));
  }

  it("names a stopped member if it has found no cluster", () => {
    const stored = local(1);
    expect(diagnose([], [stored, oldMember])).toEqual({ type: "wrong id", id: 3, stored });
  });

  it("does not call a member stopped that runs but is not connected", () => {
    expect(diagnose([], [{ ...local(1), isLocked: true }])).toBeNull();
  });

  it("names the one stopped member of the cluster that it has found", () => {
    expect(diagnose([memberHello(1)], [local(2)])).toMatchObject({ stored: { id: 2 } });
  });

  it.each([
    ["the member is connected", [local(1)]],
    ["the machine has several members", [local(2), local(1)]],
    ["the data is from another cluster", [oldMember]],
  ])("leaves the advice to the cluster that it has found if %s", (_, localMembers) => {
    expect(diagnose([memberHello(1)], localMembers)).toBeNull();
  });
});

describe("diagnosePeers", () => {
  it("reports a second cluster even beside a node that is stuck in another bootstrap", () => {
    const stuck = helloOf({ id: 7, bootstrapRecord: recordOf("7a", "8a", "9a") });
    const other = helloOf({ id: 5, bootstrapRecord: recordOf("5a"), hasJoined: true });
    expect(diagnoseAfter(memberNode1(), [stuck, other]).map(({ type }) => type)).toEqual([
      "two clusters",
      "bootstrap conflict",
    ]);
  });

  const olderCluster = { type: "older cluster" };
  const node2 = helloConnectedToNode1({ id: 2, incarnation: "2b" });
  const currentMembers = [1, 2, 3].map(
    (id) => ({ id, incarnation: `${id}a`, role: "voter" }) as const,
  );
  const activeCluster = { clusterId: null, members: currentMembers, isActive: true };
  const waitingAt = (incarnation: string, host: string): NodeHello =>
    helloOf({
      id: 2,
      incarnation,
      bootId: `${incarnation}.1`,
      addresses: [{ host, port: 7_402 }],
      connectedMembers: [{ id: 1, incarnation: "1a" }],
    });

  it.each<[string, BootstrapState, readonly NodeHello[], readonly object[], ObservedCluster?]>([
    [
      "reports two waiting peers with one ID",
      nodeOf(1),
      [waitingAt("2a", "10.0.0.2"), waitingAt("2b", "10.0.0.22")],
      [{ type: "shared id", first: { id: 2 }, second: { address: { host: "10.0.0.22" } } }],
    ],
    [
      "reports no shared ID if a peer was killed, wiped and restarted",
      nodeOf(1),
      [waitingAt("2a", "10.0.0.2"), waitingAt("2b", "10.0.0.2")],
      [],
    ],
    [
      "reports a blocked connection if only other nodes can reach an initial member",
      nodeOf(1),
      [helloOf({ id: 2, connectedMembers: [{ id: 3, incarnation: "3a" }] })],
      [{ type: "peer blocked", reachableFrom: 2, blockedId: 3 }],
    ],
    [
      "warns a wiped node that its old cluster still exists, even if only one member responds",
      wipedNode2(),
      [memberHello(1)],
      [{ ...olderCluster, peers: [nameOf(memberHello(1))], emptyIds: [2], awaitedIds: [3] }],
    ],
    [
      "tells a wiped node that it lacks the cluster's data if the node reaches a quorum of the members",
      wipedNode2(),
      [memberHello(1), memberHello(3)],
      [{ type: "data mismatch", ids: [2], createdAtMs: null }],
    ],
    [
      "tells a wiped node which members have lost their data if too few remain for a quorum",
      wipedNode2(),
      [memberHello(1), helloConnectedToNode1({ id: 3, incarnation: "3b" })],
      [{ ...olderCluster, peers: [nameOf(memberHello(1))], emptyIds: [2, 3], awaitedIds: [] }],
    ],
    [
      "reports a conflict if this node was wiped in the middle of creating a cluster",
      wipedNode2(),
      [acceptedHello(1)],
      [{ type: "bootstrap conflict" }],
    ],
    [
      "reports a conflict if a peer was wiped in the middle of creating a cluster",
      nodeOf(1, RECORD),
      [node2],
      [{ type: "bootstrap conflict" }],
    ],
    [
      "warns a member about a wiped peer if the remaining members do not form a quorum",
      memberNode1(),
      [node2],
      [{ ...olderCluster, peers: [{ id: 1 }], emptyIds: [2], awaitedIds: [3] }],
    ],
    [
      "does not warn a member about a wiped peer if the remaining members form a quorum",
      memberNode1(),
      [memberHello(3), node2],
      [],
    ],
    [
      "does not warn a member about a wiped peer if the cluster has already elected a leader",
      memberNode1(),
      [node2],
      [],
      activeCluster,
    ],
    [
      "warns a member that kept running while a quorum of the voters was wiped",
      memberNode1(),
      [node2, helloConnectedToNode1({ id: 3, incarnation: "3b" })],
      [{ ...olderCluster, emptyIds: [2, 3], awaitedIds: [] }],
      activeCluster,
    ],
    [
      "tells a wiped node that it lacks the cluster's data if the cluster has already elected a leader",
      wipedNode2(),
      [memberHello(1)],
      [{ type: "data mismatch" }],
      activeCluster,
    ],
    [
      "tells a node that it is a non-member if the existing cluster does not include its ID",
      nodeOf(22),
      [memberHello(1)],
      [{ type: "non-member", ids: [22], members: [1, 2, 3] }],
    ],
    [
      "warns a node that its data directory is a copy of a member's directory",
      nodeOf(3, RECORD, { incarnation: "3b" }),
      [memberHello(1)],
      [{ type: "data copied", id: 3, lost: [] }],
    ],
    [
      "reports which members can no longer vote if two of three nodes run on copied data directories",
      nodeOf(3, RECORD, { incarnation: "3b" }),
      [memberHello(1), helloOf({ id: 2, incarnation: "2b", bootstrapRecord: RECORD })],
      [{ type: "data copied", id: 3, lost: [2, 3] }],
    ],
    [
      "warns a wiped node that its old cluster still exists, even if the only peer runs on a copied data directory",
      wipedNode2(),
      [helloOf({ id: 3, incarnation: "3b", bootstrapRecord: RECORD })],
      [olderCluster],
    ],
  ])("%s", (_, state, hellos, diagnostics, cluster) => {
    expect(diagnoseAfter(state, hellos, cluster)).toMatchObject(diagnostics);
  });

  it("creates the cluster without a conflict if a node is wiped early in the bootstrap", () => {
    const bootstrapRecord = recordOf("1a", "2b", "3a");
    const replacement = helloOf({
      id: 2,
      incarnation: "2b",
      bootId: "2b.1",
      bootstrapRecord,
    });
    const node1 = nodeOf(1);
    expect([diagnoseAfter(node1, [helloOf({ id: 2 }), replacement]), node1.record]).toEqual([
      [],
      bootstrapRecord,
    ]);
    expect([diagnoseAfter(node1, [helloOf({ id: 3, bootstrapRecord })]), node1.hasJoined]).toEqual([
      [],
      true,
    ]);
  });

  it("uses the current members, not the initial members, to check for a quorum", () => {
    const members = currentMembers.map((row) =>
      row.id === 2 ? { ...row, incarnation: "2b" } : row,
    );
    const cluster = { clusterId: null, members, isActive: false };
    const node1 = memberNode1();
    const replacement = helloOf({
      id: 2,
      incarnation: "2b",
      bootstrapRecord: RECORD,
      hasJoined: true,
    });
    expect(
      diagnoseAfter(
        node1,
        [replacement, helloConnectedToNode1({ id: 3, incarnation: "3b" })],
        cluster,
      ),
    ).toEqual([]);
    node1.update(node1.hellos.filter((hello) => hello !== replacement));
    expect(diagnoseAfter(node1, [], cluster)).toMatchObject([{ ...olderCluster, awaitedIds: [2] }]);
    // Only two of the five initial members remain, but they are a quorum of the three current
    // members.
    const recordOfFive = recordOf("1a", "2a", "3a", "4a", "5a");
    const wiped = wipedNode2();
    const memberHellos = [1, 3].map((id) =>
      helloOf({ id, bootstrapRecord: recordOfFive, hasJoined: true }),
    );
    expect(diagnoseAfter(wiped, memberHellos)).toMatchObject([{ type: "older cluster" }]);
    expect(diagnoseAfter(wiped, [], cluster)).toMatchObject([{ type: "data mismatch" }]);
  });
});
