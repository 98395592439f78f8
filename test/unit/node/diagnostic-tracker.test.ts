/** Tests when a node reports a diagnostic: after a short delay, and in full only once. */

import { describe, expect, it } from "vitest";
import type { Diagnostic } from "../../../src/diagnostics/diagnostics.ts";
import { DiagnosticTracker } from "../../../src/node/diagnostic-tracker.ts";

/**
 * Updates a tracker twice a second, and returns the times in seconds at which it reports a
 * diagnostic.
 *
 * @param diagnosticAt - Returns the diagnostic that applies at a given time, or null if none does.
 */
function reportTimes(
  seconds: number,
  diagnosticAt: (second: number) => Diagnostic | null,
): readonly number[] {
  const tracker = new DiagnosticTracker();
  const reported: number[] = [];
  for (let nowMs = 0; nowMs <= seconds * 1_000; nowMs += 500) {
    const diagnostic = diagnosticAt(nowMs / 1_000);
    const events = tracker.update(diagnostic === null ? [] : [diagnostic], nowMs);
    if (events.some(({ type }) => type === "diagnostic")) reported.push(nowMs / 1_000);
  }
  return reported;
}

const NON_MEMBER: Diagnostic = { type: "non-member", ids: [4], members: [1, 2, 3] };

describe("DiagnosticTracker", () => {
  it("reminds of a lasting problem every 10 minutes", () => {
    expect(reportTimes(1_900, () => NON_MEMBER)).toEqual([2, 602, 1_202, 1_802]);
  });

  it("keeps the latest details of a problem for the status report", () => {
    const tracker = new DiagnosticTracker();
    const superseded = { type: "superseded", id: 1, clusterId: "a", successor: "b" } as const;
    tracker.update([{ ...superseded, entries: null }], 0);
    tracker.update([{ ...superseded, entries: 0 }], 2_000);
    expect(tracker.reported).toEqual([{ ...superseded, entries: 0 }]);
  });

  it("explains a problem once, and a symptom only if it outlasts its cause", () => {
    const tracker = new DiagnosticTracker();
    const reports = (nowMs: number, ...diagnostics: Diagnostic[]) =>
      tracker
        .update(diagnostics, nowMs)
        .flatMap((event) =>
          event.type === "diagnostic" ? [[event.diagnostic.type, event.isBrief]] : [],
        );
    const symptom: Diagnostic = { type: "no quorum", peers: [], quorum: 2, voters: 3 };
    const cause: Diagnostic = { type: "version mismatch", host: "10.0.0.8", version: "older" };
    reports(0, symptom, NON_MEMBER, cause);
    expect(reports(2_000, symptom, NON_MEMBER, cause)).toEqual([
      ["version mismatch", false],
      ["no quorum", true],
      ["non-member", false],
    ]);
    expect(reports(3_000, symptom)).toEqual([]);
    expect(reports(4_000, symptom)).toEqual([["no quorum", false]]);
    expect(reports(604_000, symptom)).toEqual([["no quorum", true]]);
  });

  it("waits 10 s before it warns about missing nodes, because they may be about to start", () => {
    const undiscovered: Diagnostic = { type: "undiscovered", ids: [3], localHost: "10.0.0.7" };
    expect(reportTimes(61, () => undiscovered)).toEqual([10]);
  });

  it("reports a problem only after it has lasted 2 s without interruption", () => {
    expect(reportTimes(13, (second) => (second === 5 ? null : NON_MEMBER))).toEqual([2, 7.5]);
    expect(reportTimes(13, (second) => (second % 2 === 0 ? null : NON_MEMBER))).toEqual([]);
  });

  it("does not report a problem as resolved if only its details change", () => {
    const tracker = new DiagnosticTracker();
    const changed: Diagnostic = { type: "non-member", ids: [4], members: [1, 2] };
    for (const nowMs of [0, 2_000]) tracker.update([NON_MEMBER], nowMs);
    expect(tracker.update([changed], 2_100)).toEqual([]);
    expect(tracker.update([], 2_200)).toEqual([
      { type: "diagnostic resolved", diagnostic: changed },
    ]);
  });

  it("lists a problem as active from its first report until it is resolved", () => {
    const tracker = new DiagnosticTracker();
    const reported = [0, 1_900, 2_000].map((nowMs) => {
      tracker.update([NON_MEMBER], nowMs);
      return tracker.reported.length;
    });
    expect([reported, tracker.update([], 2_100), tracker.reported]).toEqual([
      [0, 0, 1],
      [{ type: "diagnostic resolved", diagnostic: NON_MEMBER }],
      [],
    ]);
  });

  it("reports a problem again only if it now affects different nodes", () => {
    const dataMismatch = (createdAtMs: number): Diagnostic => ({
      type: "data mismatch",
      ids: [2],
      createdAtMs,
    });
    expect(reportTimes(9, dataMismatch)).toEqual([2]);
    expect(reportTimes(9, (second) => ({ ...NON_MEMBER, members: [second < 5 ? 1 : 2] }))).toEqual([
      2, 7,
    ]);
  });
});
