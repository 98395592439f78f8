/** Tests how `raft test` validates the answers of a program. */

import { describe, expect, it } from "vitest";
import { parseAnswer } from "../../../../src/teaching/tester/protocol.ts";

const DISK = { term: 1, votedFor: null, log: [[1, null]] };
const ANSWER = { send: [], resetTimer: false, role: "follower", commitIndex: 0, disk: DISK };

const parse = (changes: object) =>
  parseAnswer(JSON.stringify({ ...ANSWER, ...changes }), 1, [1, 2, 3]);
const sending = (message: object) => ({ send: [{ to: 2, term: 1, ...message }] });

describe("parseAnswer", () => {
  it("accepts further fields and types, and sorts the messages by receiver", () => {
    const send = [
      { to: 3, type: "Hello" },
      { to: 2, type: "AppendEntriesReply", term: 1, success: false, hint: 4 },
    ];
    const changes = { send, disk: { ...DISK, boots: 2 } };
    expect(parse(changes)).toEqual({ ...ANSWER, ...changes, send: send.toReversed() });
  });

  it.each([
    ["lists", "[", "]"],
    ["objects", '{"a":', "}"],
  ])("accepts %s that are nested 1,000 levels deep, and no deeper", (_, open, close) => {
    const withDepth = (depth: number) => {
      const nested = `${open.repeat(depth - 1)}0${close.repeat(depth - 1)}`;
      return parseAnswer(`${JSON.stringify(ANSWER).slice(0, -1)},"extra":${nested}}`, 1, [1, 2, 3]);
    };
    expect(withDepth(1_000)).toEqual(ANSWER);
    for (const depth of [1_001, 30_000])
      expect(withDepth(depth)).toMatchObject({
        name: "field",
        text: expect.stringContaining("more than 1000 levels deep"),
      });
  });

  it("does not take further fields for an error", () => {
    expect(parse({ kind: "error", name: "exit" })).toEqual(ANSWER);
  });

  it.each([
    [
      { commitIndex: undefined, commit_index: 0 },
      'lacks the field "commitIndex", which must be an integer from 0. It has "commit_index".',
    ],
    [{ commitIndex: -1 }, 'has "commitIndex": -1, but that must be an integer from 0.'],
    [
      { role: "Leader" },
      'has "role": "Leader", but that must be "follower", "candidate" or "leader".',
    ],
    [{ send: null }, 'has "send": null, but that must be a list of objects.'],
    [{ disk: { ...DISK, term: "1" } }, 'The disk has "term": "1", but that must be an integer.'],
    [{ disk: { ...DISK, log: [{ term: 1 }] } }, 'must be a list of entries such as [[1, "x1"]].'],
    [sending({ type: "Hello", to: 0 }), 'A message has "to": 0, but the nodes are 1, 2 and 3.'],
    [sending({}), 'A message lacks the field "type"'],
    [
      sending({ type: "RequestVoteReply", voteGranted: 1 }),
      'has "voteGranted": 1, but that must be true or false.',
    ],
    [sending({ type: "AppendEntriesReply", success: true }), 'lacks the field "matchIndex"'],
  ])("names the wrong field of %j", (changes, text) => {
    expect(parse(changes)).toMatchObject({ name: "field", text: expect.stringContaining(text) });
  });

  it.each(["debugging", "5", "", '{"to": 2}', "{'send': []}"])(
    "takes %j for stray output",
    (line) => {
      expect(parseAnswer(line, 1, [1, 2, 3])).toMatchObject({ name: "output" });
    },
  );
});
