/** Founding by meeting and signing, rule by rule. */

import { describe, expect, it } from "vitest";
import type { BootstrapRecord, NodeId } from "../../../src/base/types.ts";
import type { Diagnostic } from "../../../src/diagnostics/diagnostics.ts";
import {
  nameOf,
  diagnosePeers,
  type ObservedCluster,
} from "../../../src/node/bootstrap/bootstrap-diagnostics.ts";
import { createBootstrapRecord } from "../../../src/node/bootstrap/bootstrap-record.ts";
import { BootstrapState } from "../../../src/node/bootstrap/bootstrap-state.ts";
import { resolveIdConflict } from "../../../src/node/bootstrap/id-conflict.ts";
import type { NodeHello } from "../../../src/protocol/hello.ts";
import { clusterIdOf } from "../../../src/storage/directory/cluster-id.ts";
import { CLUSTER, hear, helloOf } from "../../support/node/bootstrap-fixture.ts";

function recordOf(...incarnations: string[]): BootstrapRecord {
  return createBootstrapRecord(
    CLUSTER,
    incarnations.map((incarnation) => ({ id: Number.parseInt(incarnation, 10), incarnation })),
  );
}

const R = recordOf("1a", "2a", "3a");

function founder(
  id: NodeId,
  record: BootstrapRecord | null = null,
  { incarnation = `${id}a`, member = false } = {},
): BootstrapState {
  const founders = [1, 2, 3];
  const formation = new BootstrapState({
    cluster: CLUSTER,
    id,
    incarnation,
    initialVoters: founders,
    record,
    isMember: member,
  });
  formation.update([]);
  return formation;
}

/** Founder 1 of a founded cluster. */
const memberOne = (): BootstrapState => founder(1, R, { member: true });

/** Founder 2 on an empty disk, under a new incarnation. */
const wipedTwo = (): BootstrapState => founder(2, null, { incarnation: "2b" });

/** What a founder says that has met node 1. */
const metOne: typeof helloOf = (parts) =>
  helloOf({ connectedMembers: [{ id: 1, incarnation: "1a" }], ...parts });

const signed = (id: NodeId): NodeHello => helloOf({ id, bootstrapRecord: R });
const member = (id: NodeId): NodeHello => helloOf({ id, bootstrapRecord: R, isMember: true });

/** What people are told where that node hears these. */
function told(
  formation: BootstrapState,
  hellos: readonly NodeHello[],
  cluster: ObservedCluster | null = null,
): readonly Diagnostic[] {
  hear(formation, ...hellos);
  return diagnosePeers(formation, cluster);
}

describe("signing", () => {
  it("is not finished by the successor of a founder that was wiped", () => {
    const one = founder(1, R);
    hear(one, signed(3));
    hear(one, helloOf({ id: 2, incarnation: "2b", bootId: "2b.1", bootstrapRecord: R }));
    expect(one.isMember).toBe(false);
    hear(one, signed(2));
    expect(one.isMember).toBe(true);
  });

  it("waits until all others have met it, and nobody who has met a second process of one id", () => {
    const one = founder(1);
    const [self, two, double] = ["1a", "2a", "2b"].map((incarnation) => {
      return { id: Number.parseInt(incarnation, 10), incarnation };
    });
    hear(one, helloOf({ id: 2 }));
    hear(one, metOne({ id: 3 }));
    hear(one, helloOf({ id: 3, connectedMembers: [self!, two!, double!] }));
    hear(one, metOne({ id: 2 }));
    hear(one, helloOf({ id: 3, connectedMembers: [self!, double!] }));
    expect(one.record).toBeNull();
    hear(one, helloOf({ id: 3, connectedMembers: [self!, two!] }));
    expect(one.record).toEqual(R);
  });

  it("waits for founders that disagree on the founders, and names both sets", () => {
    const one = founder(1);
    const said = [
      { initialVoters: [1, 2, 3], nodeIds: [1, 3] },
      { initialVoters: [1, 2], nodeIds: [2] },
    ];
    const hellos = [metOne({ id: 2, initialVoters: [1, 2] }), metOne({ id: 3 })];
    expect(told(one, hellos)).toContainEqual({ type: "initial members mismatch", groups: said });
    expect(one.record).toBeNull();
  });

  it("does not take a record of another incarnation or cluster, nor sign beside it", () => {
    const three = founder(3);
    const other = helloOf({ id: 1, bootstrapRecord: recordOf("1a", "2a", "3b") });
    expect(told(three, [helloOf({ id: 2 }), other])).toMatchObject([
      { type: "bootstrap conflict" },
    ]);
    hear(three, helloOf({ id: 1, bootstrapRecord: { ...R, cluster: "g4" } }));
    expect(three.record).toBeNull();
  });

  it("never signs when the id is not a founder's", () => {
    const four = founder(4);
    const hellos = [1, 2, 3].map((id) => helloOf({ id }));
    const fact = { type: "not initial member", id: 4, initialVoters: [1, 2, 3] };
    expect([told(four, hellos), four.record, four.phase]).toEqual([[fact], null, "non-member"]);
  });
});

describe("becoming a member", () => {
  it("by admission needs a directory without another record, and survives being cut off", () => {
    expect(founder(4).canJoin(R)).toBe(true);
    // Killed after the record was written and before there was a log: the next start goes on.
    const four = founder(4, R);
    hear(four, member(2));
    expect([four.phase, four.canJoin(R)]).toEqual(["copy", true]);
    expect(four.canJoin(recordOf("1a", "2b", "3a"))).toBe(false);
    four.join(R);
    expect([four.phase, four.canJoin(R)]).toEqual(["member", false]);
  });
});

describe("what people are told", () => {
  const older = { type: "older cluster", lost: [] };
  const two = helloOf({ id: 2, incarnation: "2b" });
  const inForce = [1, 2, 3].map((id) => ({ id, incarnation: `${id}a`, role: "voter" }) as const);
  const living = { clusterId: null, members: inForce, isActive: true };

  it.each<[string, BootstrapState, readonly NodeHello[], readonly object[], ObservedCluster?]>([
    [
      "a founder that only a peer hears",
      founder(1),
      [helloOf({ id: 2, connectedMembers: [{ id: 3, incarnation: "3a" }] })],
      [{ type: "peer blocked", reachableFrom: 2, blockedId: 3 }],
    ],
    [
      "to a wiped founder: that one member holds what it had",
      wipedTwo(),
      [member(1)],
      [{ ...older, peer: nameOf(member(1)), selfIsOlder: false, otherMembers: [3] }],
    ],
    [
      "... that a majority does, and knows it by other data",
      wipedTwo(),
      [member(1), member(3)],
      [{ type: "data mismatch", id: 2, createdAtMs: null }],
    ],
    [
      "... whose data is lost when too few are left to go on without it",
      wipedTwo(),
      [member(1), helloOf({ id: 3, incarnation: "3b" })],
      [{ ...older, peer: nameOf(member(1)), otherMembers: [], lost: [2, 3] }],
    ],
    [
      "... who has signed with the one before",
      wipedTwo(),
      [signed(1)],
      [{ type: "bootstrap conflict" }],
    ],
    [
      "to who has signed: that the other was wiped",
      founder(1, R),
      [two],
      [{ type: "bootstrap conflict" }],
    ],
    [
      "to a member: that founders of its own founding are new",
      memberOne(),
      [two],
      [{ ...older, peer: nameOf(two), selfIsOlder: true, otherMembers: [3] }],
    ],
    ["... nothing of it where a majority goes on without it", memberOne(), [member(3), two], []],
    ["... nor in a cluster that lives, however few of it are met", memberOne(), [two], [], living],
    [
      "to a wiped founder of one that lives",
      wipedTwo(),
      [member(1)],
      [{ type: "data mismatch" }],
      living,
    ],
    [
      "an id outside a living cluster that it waits to be admitted",
      founder(22),
      [member(1)],
      [{ type: "non-member", id: 22, members: [1, 2, 3] }],
    ],
    [
      "to a copy of a member's data, which waits; nobody is told to wipe it",
      founder(3, R, { incarnation: "3b" }),
      [member(1)],
      [{ type: "data copied", id: 3, lost: [] }],
    ],
    [
      "... that nobody can be let in, with two copies of three",
      founder(3, R, { incarnation: "3b" }),
      [member(1), helloOf({ id: 2, incarnation: "2b", bootstrapRecord: R })],
      [{ type: "data copied", id: 3, lost: [2, 3] }],
    ],
    [
      "... and to a wiped founder that such a copy has old data",
      wipedTwo(),
      [helloOf({ id: 3, incarnation: "3b", bootstrapRecord: R })],
      [older],
    ],
  ])("%s", (_, formation, hellos, facts, cluster) => {
    expect(told(formation, hellos, cluster)).toMatchObject(facts);
  });

  it("says nothing of a dead founder's directory where its successor has signed", () => {
    const founding = recordOf("1a", "2b", "3a");
    const successor = helloOf({
      id: 2,
      incarnation: "2b",
      bootId: "2b.1",
      bootstrapRecord: founding,
    });
    const one = founder(1);
    expect([told(one, [helloOf({ id: 2 }), successor]), one.record]).toEqual([[], founding]);
    expect([told(one, [helloOf({ id: 3, bootstrapRecord: founding })]), one.isMember]).toEqual([
      [],
      true,
    ]);
  });

  it("goes by the members in force, not by those who founded the cluster", () => {
    const members = inForce.map((one) => (one.id === 2 ? { ...one, incarnation: "2b" } : one));
    const cluster = { clusterId: null, members, isActive: false };
    const one = memberOne();
    const renewed = helloOf({ id: 2, incarnation: "2b", bootstrapRecord: R, isMember: true });
    expect(told(one, [renewed, helloOf({ id: 3, incarnation: "3b" })], cluster)).toEqual([]);
    one.update(one.hellos.filter((hello) => hello !== renewed));
    expect(told(one, [], cluster)).toMatchObject([{ ...older, otherMembers: [2] }]);
    // Of five founders two are left, and they are a majority of three.
    const five = recordOf("1a", "2a", "3a", "4a", "5a");
    const wiped = wipedTwo();
    const holders = [1, 3].map((id) => helloOf({ id, bootstrapRecord: five, isMember: true }));
    expect(told(wiped, holders)).toMatchObject([{ type: "older cluster" }]);
    expect(told(wiped, [], cluster)).toMatchObject([{ type: "data mismatch" }]);
  });
});

describe("an id claimed twice", () => {
  it("is settled alike by both sides, whoever they are", () => {
    const claims = [null, R, recordOf("1b", "2b", "3b")].flatMap((founding) =>
      [false, true].flatMap((member) =>
        ["2a", "2b", "2c"].flatMap((incarnation) =>
          ["x", "y"].flatMap((bootId) =>
            [0, 1_000, 60_000].map((uptimeMs) =>
              helloOf({
                id: 2,
                bootstrapRecord: founding,
                isMember: member,
                incarnation,
                bootId,
                uptimeMs,
              }),
            ),
          ),
        ),
      ),
    );
    const answers = { local: "remote", remote: "local", neither: "neither", both: "both" };
    for (const mine of claims)
      for (const theirs of claims)
        expect(resolveIdConflict(theirs, mine)).toBe(answers[resolveIdConflict(mine, theirs)]);
  });

  const fresh = helloOf({ id: 2, bootId: "x", incarnation: "2x", uptimeMs: 60_000 });
  const late = helloOf({ id: 2, bootId: "y", incarnation: "2y", uptimeMs: 10_000 });
  const signed = helloOf({
    id: 2,
    bootId: "z",
    incarnation: "2a",
    uptimeMs: 1,
    bootstrapRecord: R,
  });
  const member = { ...signed, bootId: "m", incarnation: "2m", isMember: true };
  const founderOf2 = { ...member, bootId: "f", incarnation: "2a", uptimeMs: 90_000 };
  const elsewhere = { ...founderOf2, bootstrapRecord: recordOf("1b", "2a", "3b") };
  const twin = helloOf({ id: 2, bootId: "t", incarnation: "2x", uptimeMs: 70_000 });
  const parent = { clusterId: clusterIdOf(R), index: 9, term: 1, checksum: 1, earlierIndexes: [] };
  const heir = { ...member, bootstrapRecord: { ...recordOf("1h"), predecessor: parent } };
  const copy = { ...member, bootstrapRecord: { ...recordOf("2m"), predecessor: parent } };
  const together = helloOf({ id: 2, bootId: "w", incarnation: "2w", uptimeMs: 60_500 });

  it.each([
    ["a member before one who has signed", member, signed, "local"],
    ["a member before a fresh node", member, fresh, "local"],
    ["one who has signed before a fresh node", signed, fresh, "local"],
    ["the one that has run longer", fresh, late, "local"],
    ["the larger incarnation when they started together", fresh, together, "local"],
    ["a replacement before the founder that comes back", member, founderOf2, "local"],
    ["the member that has run longer when they are of two clusters", elsewhere, member, "local"],
    ["nobody when the directory was copied", fresh, twin, "neither"],
    ["itself", fresh, fresh, "both"],
    ["a member of each, when one cluster was founded on the other's log", founderOf2, heir, "both"],
    [
      "the one that has run longer, when that was founded on a copy of it",
      founderOf2,
      copy,
      "local",
    ],
  ] as const)("belongs to %s", (_, mine, theirs, outcome) => {
    expect(resolveIdConflict(mine, theirs)).toBe(outcome);
    expect(resolveIdConflict(theirs, mine)).toBe(outcome === "local" ? "remote" : outcome);
  });
});
