/** What `raft simulate` watches: each of the paper's properties is seen broken. */

import { expect, it } from "vitest";
import { Properties } from "../../../src/sim/properties.ts";
import { DoctoredMember } from "../../support/simulator/fake-observations.ts";

const leads = { role: "leader" } as const;

it.each<[broken: string, node1: Partial<DoctoredMember>, node2: Partial<DoctoredMember>]>([
  ["Election Safety: nodes 1 and 2 were both elected leader in term 1", leads, leads],
  [
    "Log Matching: two logs contain an entry with index 2 and term 1, but are not identical up to that entry",
    { chains: [11, 12] },
    { chains: [11, 22] },
  ],
  [
    "Leader Completeness: leader 2 lacks the committed entry at index 2",
    { ...leads, chains: [11, 12], commitIndex: 2 },
    { ...leads, chains: [11], term: 2 },
  ],
  [
    "State Machine Safety: node 2 committed a different entry at index 2 than was committed before",
    { chains: [11, 12], commitIndex: 2 },
    { chains: [11, 22, 23], commitIndex: 2 },
  ],
])("%s", (broken, node1, node2) => {
  const found: string[] = [];
  const properties = new Properties((sentence) => found.push(sentence));
  expect(found).toEqual([]);
  properties.look(1, new DoctoredMember(node1).asMember);
  expect(found).toEqual([]);
  properties.look(2, new DoctoredMember(node2).asMember);
  expect(found).toEqual([broken]);
});

it("Leader Completeness: leader 2 misses what its cluster was founded on", () => {
  const found: string[] = [];
  const parent = { clusterId: "", index: 2, term: 1, checksum: 12, earlierIndexes: [] };
  const properties = new Properties((sentence) => found.push(sentence), parent);
  properties.look(1, new DoctoredMember({ ...leads, term: 2, chains: [11, 12, 13] }).asMember);
  expect(found).toEqual([]);
  properties.look(2, new DoctoredMember({ ...leads, term: 3, chains: [11, 22] }).asMember);
  expect(found).toEqual(["Leader Completeness: leader 2 lacks the committed entry at index 2"]);
});

it("Leader Append-Only: leader 1 changed its entry 2; to append is what it may", () => {
  const found: string[] = [];
  const properties = new Properties((sentence) => found.push(sentence));
  const member = new DoctoredMember({ ...leads, chains: [11] });
  properties.look(1, member.asMember);
  member.chains = [11, 12];
  properties.look(1, member.asMember);
  expect(found).toEqual([]);
  member.chains = [11, 13, 14];
  properties.look(1, member.asMember);
  expect(found).toEqual(["Leader Append-Only: leader 1 overwrote or deleted its entry at index 2"]);
});
