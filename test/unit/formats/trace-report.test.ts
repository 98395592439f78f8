/** Tests how a client decodes the trace report of a node that is newer or malicious. */

import { describe, expect, it } from "vitest";
import { pack } from "../../../src/base/msgpack.ts";
import { decodeResponse } from "../../../src/formats/request-codec.ts";
import { MAX_LABEL_BYTES, MAX_TERM_RUNS } from "../../../src/formats/trace/events.ts";
import { TRACE_REPORT } from "../../support/fuzz/sample-trace.ts";

const event = TRACE_REPORT.events[0]!;
const { state } = event;

/** Decodes a report whose only event has the given fields. Returns that event, or the defect. */
function decodeEvent(fields: object): unknown {
  const report = { ...TRACE_REPORT, events: [{ ...event, ...fields }] };
  const response = decodeResponse(pack([11, Buffer.from(JSON.stringify(report))]));
  return typeof response !== "string" && response.type === "trace"
    ? response.report.events[0]
    : response;
}

describe("the decoder of trace reports", () => {
  it("ignores the keys that a later release has added", () => {
    expect(decodeEvent({ added: 1, state: { ...state, added: 2 } })).toEqual(event);
  });

  it("drops a change of an unknown type or with an unknown reason, and keeps the others", () => {
    const known = { type: "yield", to: 2, durationMs: 50 };
    const vote = { type: "vote", isPreVote: true, candidate: 2, term: 1, reason: "new" };
    const changes = [{ type: "new" }, null, { type: "constructor" }, vote, known];
    expect(decodeEvent({ changes })).toEqual({ ...event, changes: [known] });
  });

  it.each([
    ["an event of an unknown type", { type: "new" }],
    ["a message of an unknown type", { type: "send", to: 2, message: { type: "new" } }],
  ])("turns %s into a plain change with the same state", (_, fields) => {
    expect(decodeEvent(fields)).toEqual({ ...event, type: "change" });
  });

  it("escapes control characters in a reason", () => {
    const change = { type: "leader", leader: 1, term: 1, reason: "\u001b[2J" };
    expect(JSON.stringify(decodeEvent({ changes: [change] }))).toMatch(/"reason":"\\\\.*\[2J"/);
  });

  const label = { ...TRACE_REPORT.tail[0], text: "x".repeat(MAX_LABEL_BYTES + 1) };
  const termRuns = Array<unknown>(MAX_TERM_RUNS + 1).fill(state.termRuns[0]);
  it.each([
    ["an event of another node", { node: 2 }],
    ["an event without a state", { state: null }],
    ["a time that is not a number", { timeMs: "1" }],
    ["a negative index", { state: { ...state, lastIndex: -1 } }],
    ["too many term runs", { state: { ...state, termRuns } }],
    ["a label that is too long", { entries: [label] }],
  ])("rejects a report with %s", (_, fields) => {
    expect(decodeEvent(fields)).toBe("report: invalid value");
  });
});
