/** Tests the words with which the page describes a node and an entry. */

import { describe, expect, it } from "vitest";
import type { NodeState } from "../../../../../src/formats/trace/events.ts";
import type { NodeView, Scene } from "../../../../../src/teaching/trace/steps.ts";
import { describeNode, formatShortLabel } from "../../../../../src/web/page/cluster/describe.ts";
import { sceneOf } from "../../../../support/browser/scenes.ts";

const TIMER = "election timer at 120 of 300 ms";

function describeFirst(
  state: Partial<NodeState>,
  view: Partial<NodeView> = {},
  cuts: Scene["cuts"] = [],
): string {
  const scene = { ...sceneOf(state, {}, {}), cuts };
  return describeNode({ ...scene.nodes[0]!, ...view }, scene);
}

describe("describeNode", () => {
  it("counts the votes of a candidate and the pre-votes of a pre-candidate", () => {
    expect(describeFirst({ role: "candidate", votes: [1, 3] })).toBe(
      `Node 1: candidate, term 1, 2 of 2 votes, ${TIMER}`,
    );
    expect(describeFirst({ role: "pre-candidate", votes: [1] })).toContain("1 of 2 pre-votes");
  });

  it("counts a candidate's own vote while that vote is being written to disk", () => {
    expect(describeFirst({ role: "candidate", votedFor: 1, votes: [] })).toContain("1 of 2 votes");
  });

  it("names a follower's vote only until it knows the leader", () => {
    const describeVoter = (leader: number | null) => {
      const scene = sceneOf({ votedFor: 2, leader }, { role: "leader" }, {});
      return describeNode(scene.nodes[0]!, scene);
    };
    expect(describeVoter(null)).toContain("voted for 2");
    expect(describeVoter(2)).toBe(`Node 1: follower, term 1, ${TIMER}`);
  });

  it("does not name a vote from an election that is over", () => {
    expect(describeFirst({ votedFor: 2, leader: null })).not.toContain("voted");
  });

  it("does not guess the role of a node whose events are missing", () => {
    expect(describeFirst({}, { state: null })).toBe("Node 1: unknown");
  });

  it("distinguishes learners and non-members from followers", () => {
    expect(describeFirst({ voters: [2, 3], learners: [1] })).toContain("learner");
    expect(describeFirst({ voters: [2, 3] })).toContain("non-member");
  });

  it("calls a node cut off only if it can reach no other node", () => {
    const cuts = [2, 3].map((other) => [1, other] as const);
    expect(describeFirst({ role: "leader" }, { isOldLeader: true }, cuts)).toBe(
      "Node 1: old leader, term 1, cut off",
    );
    expect(describeFirst({ role: "leader" }, {}, cuts.slice(1))).toBe("Node 1: leader, term 1");
  });

  it("shows neither the role nor the timer of a node that is down", () => {
    expect(describeFirst({ role: "candidate" }, { down: "killed" })).toBe("Node 1: killed, term 1");
  });
});

describe("formatShortLabel", () => {
  const shorten = (kind: string, text: string) =>
    formatShortLabel({ index: 1, term: 1, kind, text });

  it.each([
    ["put color = blue", "put color = blue"],
    ["put lease = 7", "put lease = 7"],
    ["put if = 7", "put if = 7"],
    ["put owner = ana with lease 1886007212345678901", "put owner = ana"],
    ["put a = 1 if revision(a) = 4", "put a = 1"],
    ["grant a lease for 5s without a grace period", "grant a lease"],
    ["grant lease 7 for 5s", "grant lease"],
    ["renew lease 7", "renew lease"],
    ["revoke lease -7", "revoke lease"],
    ["expire lease 7 unless renewed after index 5", "expire lease"],
    ["put locks/job/1a2c71a170e4b001 = ana with lease 188…", "put locks/job/…"],
    ['delete "locks/my job/1a2…', 'delete "locks/my job/…'],
    ["if createRevision(job/694d71a170e4b001) = 0 then put…", "if createRevision(job/…"],
    ["if lease(a) = 7 then delete a else get a", "if lease(a) = …"],
  ])("shows the command %s as %s", (text, short) => {
    expect(shorten("command", text)).toBe(short);
  });

  it("returns a placeholder if the label is not known", () => {
    expect(formatShortLabel(undefined)).toBe("…");
  });

  it("leaves the text of a client entry unchanged", () => {
    expect(shorten("entry", "revoke lease 7")).toBe("revoke lease 7");
  });
});
