/** Which entries a rule lets go, and what a leader makes of an operator's wish and of its
 *  copies. */

import { describe, expect, it } from "vitest";
import type { RetentionPolicy } from "../../../src/base/types.ts";
import {
  firstRetainedBySegment,
  LogTrimmer,
  type LogTrimmerDependencies,
} from "../../../src/node/replica/log-trimmer.ts";
import { encodeRetention, encodeTrim } from "../../../src/protocol/control-command.ts";
import { RECORD_KIND } from "../../../src/protocol/record.ts";
import { stub } from "../../support/stub.ts";

const ALL: RetentionPolicy = { bytes: null, ageMs: null };

/** Closed segments of so many bytes and ten entries each, the newest of them written at 1, 2, 3 ms;
 *  and what is in the one in use. */
function logOf(closed: readonly number[], inUse: number, firstEntry = 1) {
  return {
    closedSegments: closed.map((recordBytes, at) => ({
      firstIndex: at * 10 + 1,
      lastIndex: at * 10 + 10,
      lastClientIndex: at * 10 + 10,
      recordBytes,
      newestTimeMs: at + 1,
    })),
    recordBytes: closed.reduce((sum, bytes) => sum + bytes, inUse),
    firstEntry,
    commitIndex: 0,
    state: {
      leases: { active: [] },
      summary: { trim: { index: 0, firstEntry }, retention: { index: 0, policy: ALL } },
    },
  };
}

describe("the first entry that is kept", () => {
  it.each<
    [string, Partial<RetentionPolicy>, ReturnType<typeof logOf>, number, number | null, number]
  >([
    ["by no rule", {}, logOf([4, 4, 4], 2), 32, 99, 1],
    ["by size: at least that much stays", { bytes: 8 }, logOf([4, 4, 4], 2), 32, null, 11],
    ["... and of a quiet log nothing more goes", { bytes: 8 }, logOf([4, 4, 2], 0), 32, null, 1],
    ["... if there is more than that", { bytes: 15 }, logOf([4, 4, 4], 2), 32, null, 1],
    [
      "by age: what is newer stays with all behind it",
      { ageMs: 5 },
      logOf([4, 4, 4], 2),
      32,
      8,
      21,
    ],
    ["... if anybody knows what time it is", { ageMs: 5 }, logOf([4, 4, 4], 2), 32, null, 1],
    ["by both: the age is reached first", { bytes: 14, ageMs: 5 }, logOf([4, 4], 2), 32, 8, 21],
    ["by both: the size is reached first", { bytes: 2, ageMs: 9 }, logOf([4, 4], 2), 32, 8, 21],
    ["is committed, and so is one that stays", { bytes: 1 }, logOf([4, 4, 4], 2), 20, null, 11],
    ["never falls", { bytes: 8 }, logOf([4, 4, 4], 2, 15), 32, null, 15],
    ["counts no more what goes already", { bytes: 4 }, logOf([4, 4, 4], 2, 11), 32, null, 21],
  ])("%s", (_, rule, log, commitIndex, wallMs, expected) => {
    expect(firstRetainedBySegment({ ...ALL, ...rule }, log, { commitIndex }, wallMs)).toBe(
      expected,
    );
  });
});

/** A leader whose log ends at 32, of which all is committed. */
function leader(log = logOf([4, 4, 4], 2)) {
  const core = { commitIndex: 32, term: 3, termAt: (index: number) => (index < 32 ? 2 : 3) };
  const written: { kind: number; payload: Uint8Array }[] = [];
  /** What most voters agree on, and for how long they have. */
  const time: { agreed: number | null; steady: number | null } = { agreed: 8, steady: null };
  const clusterClock = { agreedTimeMs: () => time.agreed, steadyTimeMs: () => time.steady };
  const append = (kind: number, payload: Uint8Array): number =>
    32 + written.push({ kind, payload });
  const keeping = new LogTrimmer(stub<LogTrimmerDependencies>({ core, log, clusterClock, append }));
  return { core, log, written, keeping, time };
}

describe("a rule that is typed", () => {
  const rule = { bytes: 8, ageMs: null };
  const request = { type: "retention", replacesIndex: 0, policy: rule } as const;

  it("is told what it would let go, and changes nothing while it is tried", () => {
    const { keeping, written } = leader();
    const answer = { index: 0, response: { type: "retained", firstEntry: 11 } };
    expect(keeping.handleRequest({ ...request, replacesIndex: null })).toEqual(answer);
    expect(written).toEqual([]);
  });

  it("is written once, however often it comes, and no late copy of it replaces the next one", () => {
    const { keeping, written, log } = leader();
    const answer = { index: 34, response: { type: "retained", firstEntry: 11 } };
    expect(keeping.handleRequest(request)).toEqual(answer);
    log.state.summary.retention = { index: 33, policy: rule };
    log.state.summary.trim = { index: 34, firstEntry: 11 };
    expect(keeping.handleRequest(request)).toEqual(answer);
    expect(written).toEqual([
      { kind: RECORD_KIND.retention, payload: encodeRetention(rule) },
      { kind: RECORD_KIND.trim, payload: encodeTrim(11) },
    ]);
    log.state.summary.retention = { index: 40, policy: ALL };
    expect(keeping.handleRequest(request).response).toMatchObject({ code: "outdated" });
    expect(written).toHaveLength(2);
  });

  it("lets entries go once it is committed, and does not say so twice", () => {
    const { keeping, written, log } = leader();
    log.state.summary.retention = { index: 33, policy: rule };
    keeping.applyRetentionPolicy(0);
    expect(written).toEqual([]);
    log.state.summary.retention = { index: 32, policy: rule };
    keeping.applyRetentionPolicy(0);
    expect(written).toEqual([{ kind: RECORD_KIND.trim, payload: encodeTrim(11) }]);
    log.state.summary.trim = { index: 33, firstEntry: 11 };
    keeping.applyRetentionPolicy(1_000);
    expect(written).toHaveLength(1);
  });

  it("waits for a leader that knows what it inherited", () => {
    const { keeping, written, log, core } = leader();
    log.state.summary.retention = { index: 5, policy: rule };
    core.commitIndex = 31;
    keeping.applyRetentionPolicy(0);
    expect(keeping.handleRequest(request).response).toMatchObject({ code: "busy" });
    expect(written).toEqual([]);
  });
});

describe("entries that are let go once", () => {
  it("go by one record, whatever copies come", () => {
    const { keeping, written, log } = leader();
    const request = { type: "trim", firstEntry: 15 } as const;
    const answer = { index: 33, response: { type: "retained", firstEntry: 15 } };
    expect(keeping.handleRequest(request)).toEqual(answer);
    log.state.summary.trim = { index: 33, firstEntry: 15 };
    expect(keeping.handleRequest(request)).toEqual(answer);
    expect(keeping.handleRequest({ ...request, firstEntry: 2 })).toEqual(answer);
    expect(written).toEqual([{ kind: RECORD_KIND.trim, payload: encodeTrim(15) }]);
  });

  it("are committed ones: more is refused, not lowered, or each copy would let go more", () => {
    const { keeping, written } = leader();
    expect(keeping.handleRequest({ type: "trim", firstEntry: 33 }).response).toMatchObject({
      code: "bad request",
      text: "cannot trim before index 33 because the last committed index is 32",
    });
    expect(written).toEqual([]);
  });
});

it("entries go by their age once most voters have agreed on the time for long enough", () => {
  const { keeping, log, written, time } = leader();
  expect(keeping.lacksAgreedTime).toBe(false);
  log.state.summary.retention = { index: 5, policy: { bytes: null, ageMs: 5 } };
  keeping.applyRetentionPolicy(0);
  expect([keeping.lacksAgreedTime, written.length]).toEqual([false, 0]);
  time.steady = 8;
  keeping.applyRetentionPolicy(0);
  expect(written).toEqual([{ kind: RECORD_KIND.trim, payload: encodeTrim(21) }]);
  time.agreed = null;
  expect(keeping.lacksAgreedTime).toBe(true);
});
