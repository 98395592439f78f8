/**
 * Tests which entries a retention policy trims, and how the leader handles retention and trim
 * requests and their retries.
 */

import { describe, expect, it } from "vitest";
import type { RetentionPolicy } from "../../../../src/base/types.ts";
import {
  LogTrimmer,
  type LogTrimmerDependencies,
} from "../../../../src/node/disk-space/log-trimmer.ts";
import { firstRetainedBySegment } from "../../../../src/node/disk-space/trim-points.ts";
import { encodeRetention, encodeTrim } from "../../../../src/formats/control-command.ts";
import { RECORD_KIND } from "../../../../src/formats/record.ts";
import { UNUSED_STORE } from "../../../../src/formats/store-log.ts";
import { NO_CLEANING } from "../../../../src/storage/state/retention.ts";
import { stub } from "../../../support/stub.ts";

const RETAIN_ALL: RetentionPolicy = { bytes: null, ageMs: null };

/**
 * Returns a fake log whose closed segments have ten entries each. The newest entry of the Nth
 * segment has the timestamp N ms.
 *
 * @param closedBytes - The size of each closed segment.
 * @param activeBytes - The size of the segment that is still being written.
 */
function logOf(closedBytes: readonly number[], activeBytes: number, firstEntry = 1) {
  return {
    closedSegments: closedBytes.map((recordBytes, i) => ({
      firstIndex: i * 10 + 1,
      lastIndex: i * 10 + 10,
      lastClientIndex: i * 10 + 10,
      recordBytes,
      newestTimeMs: i + 1,
    })),
    recordBytes: closedBytes.reduce((sum, bytes) => sum + bytes, activeBytes),
    firstReadableIndex: firstEntry,
    copiedBytes: 0,
    get firstRetainedIndex(): number {
      return this.firstReadableIndex;
    },
    // The records cannot be read, so a search for user entries returns an upper bound.
    readRetained: () => null,
    isRetainedReadPending: () => false,
    commitIndex: 0,
    state: {
      leases: { active: [] },
      summary: {
        lastClientIndex: 32,
        trim: { index: 0, firstEntry },
        cleaning: NO_CLEANING,
        retention: { index: 0, policy: RETAIN_ALL },
        store: UNUSED_STORE,
      },
    },
  };
}

describe("firstRetainedBySegment", () => {
  it.each<
    [string, Partial<RetentionPolicy>, ReturnType<typeof logOf>, number, number | null, number]
  >([
    ["retains everything if the policy has no limits", {}, logOf([4, 4, 4], 2), 32, 99, 1],
    [
      "trims segments as long as the remaining log is at least as large as the size limit",
      { bytes: 8 },
      logOf([4, 4, 4], 2),
      32,
      null,
      11,
    ],
    [
      "retains a segment if the log would be smaller than the size limit without it",
      { bytes: 8 },
      logOf([4, 4, 2], 0),
      32,
      null,
      1,
    ],
    [
      "retains everything if the log is smaller than the size limit",
      { bytes: 15 },
      logOf([4, 4, 4], 2),
      32,
      null,
      1,
    ],
    [
      "trims the segments that are older than the age limit and retains all later segments",
      { ageMs: 5 },
      logOf([4, 4, 4], 2),
      32,
      8,
      21,
    ],
    [
      "ignores the age limit if the current time is unknown",
      { ageMs: 5 },
      logOf([4, 4, 4], 2),
      32,
      null,
      1,
    ],
    [
      "trims by age if the age limit is reached before the size limit",
      { bytes: 14, ageMs: 5 },
      logOf([4, 4], 2),
      32,
      8,
      21,
    ],
    [
      "trims by size if the size limit is reached before the age limit",
      { bytes: 2, ageMs: 9 },
      logOf([4, 4], 2),
      32,
      8,
      21,
    ],
    [
      "retains the last committed entry and all later entries",
      { bytes: 1 },
      logOf([4, 4, 4], 2),
      20,
      null,
      11,
    ],
    [
      "never returns an index before the current start of the log",
      { bytes: 8 },
      logOf([4, 4, 4], 2, 15),
      32,
      null,
      15,
    ],
    [
      "does not count segments that are already trimmed toward the size limit",
      { bytes: 4 },
      logOf([4, 4, 4], 2, 11),
      32,
      null,
      21,
    ],
  ])("%s", (_, policy, log, commitIndex, wallMs, expected) => {
    expect(firstRetainedBySegment({ ...RETAIN_ALL, ...policy }, log, { commitIndex }, wallMs)).toBe(
      expected,
    );
  });
});

/** Creates the log trimmer of a leader whose log ends at index 32 and is fully committed. */
function createLeader(log = logOf([4, 4, 4], 2)) {
  const core = { commitIndex: 32, term: 3, termAt: (index: number) => (index < 32 ? 2 : 3) };
  const appended: { kind: number; payload: Uint8Array }[] = [];
  /** The values that `ClusterClock.agreedTimeMs` and `ClusterClock.steadyTimeMs` return. */
  const time: { agreed: number | null; steady: number | null } = { agreed: 8, steady: null };
  const clusterClock = { agreedTimeMs: () => time.agreed, steadyTimeMs: () => time.steady };
  const append = (kind: number, payload: Uint8Array): number =>
    32 + appended.push({ kind, payload });
  const diskQuorum = { availableBytes: () => Infinity };
  const trimmer = new LogTrimmer(
    stub<LogTrimmerDependencies>({
      oldestHead: { retention: null },
      core,
      log,
      clusterClock,
      diskQuorum,
      append,
    }),
  );
  return { core, log, appended, trimmer, time };
}

describe("LogTrimmer", () => {
  const policy = { bytes: 8, ageMs: null };
  const request = { type: "retention", replacesIndex: 0, policy } as const;

  it("previews the effect of a retention policy without changing the log (dry run)", () => {
    const { trimmer, appended } = createLeader();
    const pending = { index: 0, response: { type: "retained", firstEntry: 11 } };
    expect(trimmer.handleRequest({ ...request, replacesIndex: null }, Infinity)).toEqual(pending);
    expect(appended).toEqual([]);
  });

  it("does not let a retried request for an old retention policy overwrite a newer policy", () => {
    const { trimmer, appended, log } = createLeader();
    const pending = { index: 34, response: { type: "retained", firstEntry: 11 } };
    expect(trimmer.handleRequest(request, Infinity)).toEqual(pending);
    log.state.summary.retention = { index: 33, policy };
    log.state.summary.trim = { index: 34, firstEntry: 11 };
    expect(trimmer.handleRequest(request, Infinity)).toEqual(pending);
    expect(appended).toEqual([
      { kind: RECORD_KIND.retention, payload: encodeRetention(policy) },
      { kind: RECORD_KIND.trim, payload: encodeTrim(11, 10) },
    ]);
    log.state.summary.retention = { index: 40, policy: RETAIN_ALL };
    expect(trimmer.handleRequest(request, Infinity).response).toMatchObject({ code: "outdated" });
    expect(appended).toHaveLength(2);
  });

  it("trims the log once for a new retention policy, and only after the policy is committed", () => {
    const { trimmer, appended, log } = createLeader();
    log.state.summary.retention = { index: 33, policy };
    trimmer.applyRetentionPolicy(0, Infinity);
    expect(appended).toEqual([]);
    log.state.summary.retention = { index: 32, policy };
    trimmer.applyRetentionPolicy(0, Infinity);
    expect(appended).toEqual([{ kind: RECORD_KIND.trim, payload: encodeTrim(11, 10) }]);
    log.state.summary.trim = { index: 33, firstEntry: 11 };
    trimmer.applyRetentionPolicy(1_000, Infinity);
    expect(appended).toHaveLength(1);
  });

  it("does not trim the log until a new leader has committed an entry in its own term", () => {
    const { trimmer, appended, log, core } = createLeader();
    log.state.summary.retention = { index: 5, policy };
    core.commitIndex = 31;
    trimmer.applyRetentionPolicy(0, Infinity);
    expect(trimmer.handleRequest(request, Infinity).response).toMatchObject({ code: "busy" });
    expect(appended).toEqual([]);
  });

  it("appends only one trim entry if a trim request is retried", () => {
    const { trimmer, appended, log } = createLeader();
    const request = { type: "trim", firstEntry: 15 } as const;
    const pending = { index: 33, response: { type: "retained", firstEntry: 15 } };
    expect(trimmer.handleRequest(request, Infinity)).toEqual(pending);
    log.state.summary.trim = { index: 33, firstEntry: 15 };
    expect(trimmer.handleRequest(request, Infinity)).toEqual(pending);
    expect(trimmer.handleRequest({ ...request, firstEntry: 2 }, Infinity)).toEqual(pending);
    expect(appended).toEqual([{ kind: RECORD_KIND.trim, payload: encodeTrim(15) }]);
  });

  it("rejects a trim request for an index after the commit index", () => {
    const { trimmer, appended } = createLeader();
    expect(
      trimmer.handleRequest({ type: "trim", firstEntry: 33 }, Infinity).response,
    ).toMatchObject({
      code: "bad request",
      text: "cannot trim before index 33 because the last committed index is 32",
    });
    expect(appended).toEqual([]);
  });

  it("deletes expired entries only after the clocks of a quorum have agreed on the time for a while", () => {
    const { trimmer, log, appended, time } = createLeader();
    expect(trimmer.lacksAgreedTime).toBe(false);
    log.state.summary.retention = { index: 5, policy: { bytes: null, ageMs: 5 } };
    trimmer.applyRetentionPolicy(0, Infinity);
    expect([trimmer.lacksAgreedTime, appended.length]).toEqual([false, 0]);
    time.steady = 8;
    trimmer.applyRetentionPolicy(0, Infinity);
    expect(appended).toEqual([{ kind: RECORD_KIND.trim, payload: encodeTrim(21) }]);
    time.agreed = null;
    expect(trimmer.lacksAgreedTime).toBe(true);
  });
});
