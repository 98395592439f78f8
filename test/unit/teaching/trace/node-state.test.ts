/** Tests the helpers that the replay and the page share. */

import { describe, expect, it } from "vitest";
import { formatEntryText } from "../../../../src/teaching/trace/entry-text.ts";
import {
  isOldLeader,
  latestLeaderTerm,
  termAt,
} from "../../../../src/teaching/trace/node-state.ts";
import { sampleState } from "../../../support/trace/sample-events.ts";

describe("termAt", () => {
  it("returns the term of each listed entry, and undefined for the others", () => {
    const termRuns = [
      { firstIndex: 2, term: 1 },
      { firstIndex: 4, term: 3 },
    ];
    const terms = [1, 2, 3, 4, 5].map((index) => termAt({ termRuns, lastIndex: 4 }, index));
    expect(terms).toEqual([undefined, 1, 1, 3, undefined]);
  });
});

describe("isOldLeader", () => {
  const leader = sampleState({ role: "leader" });

  it.each([
    ["a candidate of a later term", { role: "candidate", leader: null }, false],
    ["a leader of a later term", { role: "leader", leader: 2 }, true],
    ["a follower of a later leader", { leader: 3 }, true],
    ["an entry of a later term", { leader: null, termRuns: [{ firstIndex: 1, term: 2 }] }, true],
  ] as const)("judges a leader next to %s", (_, other, expected) => {
    const term = latestLeaderTerm([leader, null, sampleState({ term: 2, ...other })]);
    expect(isOldLeader(leader, term)).toBe(expected);
  });
});

describe("formatEntryText", () => {
  it.each([
    ["leaves a text of the maximum length unchanged", "abcdef", "abcdef"],
    ["shortens a longer text", "abcdefg", "abcde…"],
    ["makes control characters visible", "a\nb", "a\\nb"],
    ["makes a text-direction override visible", "\u202e", "\\u202e"],
    ["does not cut an escape", "abc\x1bd", "abc…"],
    ["does not cut a surrogate pair", "\u{1d400}".repeat(7), `${"\u{1d400}".repeat(5)}…`],
  ])("%s", (_, text, expected) => {
    expect(formatEntryText(text, 6)).toBe(expected);
  });
});
