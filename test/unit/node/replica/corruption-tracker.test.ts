/**
 * Tests when a leader gives up because its uncommitted entries are corrupt, and when a node may
 * clear its corruption marker.
 */

import { describe, expect, it, vi } from "vitest";
import {
  CorruptionTracker,
  type CorruptionTrackerDependencies,
} from "../../../../src/node/replica/corruption-tracker.ts";
import { STUCK_ELECTION_TIMEOUTS } from "../../../../src/node/replica/leadership-transfer.ts";
import { stub } from "../../../support/stub.ts";

describe("CorruptionTracker", () => {
  it("waits longer for a leader's first commit if the election timeout has grown", () => {
    const timings = { electionMaxMs: 400 };
    const reportLogCorrupt = vi.fn<(isMembershipUnknown: boolean) => void>();
    const log = { isStateKnown: true, repair: { corruptRanges: [{ from: 5, to: 6 }] } };
    const configuration = { members: [] };
    const tracker = new CorruptionTracker(
      stub<CorruptionTrackerDependencies>({
        core: {
          role: "leader",
          term: 2,
          commitIndex: 0,
          durableIndex: 7,
          termAt: () => 0,
          configuration,
          timings,
          reportLogCorrupt,
        },
        storage: { log, hardState: { term: 1 }, minCommitIndexToVote: 0 },
      }),
    );
    tracker.tick(0);
    timings.electionMaxMs = 1_600;
    tracker.tick(STUCK_ELECTION_TIMEOUTS * 1_600 - 1);
    expect(reportLogCorrupt).not.toHaveBeenCalled();
    tracker.tick(STUCK_ELECTION_TIMEOUTS * 1_600);
    expect(reportLogCorrupt).toHaveBeenCalledOnce();
  });

  it("counts the lost end of a log as one corrupt range, until the log has it again", () => {
    const headerScrubber = { repaired: 0, unrepairable: 0, corrupt: [] };
    const log = { lastIndex: 20, lostUpTo: 30, repair: { corruptRanges: [] }, headerScrubber };
    const storage = { log, hardState: { term: 1 }, minCommitIndexToVote: 30 };
    const tracker = new CorruptionTracker(stub<CorruptionTrackerDependencies>({ storage }));
    expect(tracker.metrics.entries).toEqual({ found: 1, repaired: 0, unrepaired: 1 });
    log.lastIndex = 30;
    expect(tracker.metrics.entries).toEqual({ found: 1, repaired: 1, unrepaired: 0 });
  });

  it("keeps the corruption marker during the installation of a snapshot from a later term", () => {
    const clearCorruptionMarker = vi.fn<() => void>();
    const log = {
      isInstalling: true,
      isStateKnown: true,
      lastIndex: 20,
      lostUpTo: 30,
      repair: { corruptRanges: [] },
      state: {},
      clearCorruptionMarker,
    };
    const tracker = new CorruptionTracker(
      stub<CorruptionTrackerDependencies>({
        core: {
          role: "follower",
          commitIndex: 20,
          durableIndex: 20,
          termAt: () => 2,
          timings: { electionMaxMs: 400 },
          reportLogRepaired: () => {},
        },
        storage: { log, hardState: { term: 1 }, minCommitIndexToVote: 30 },
      }),
    );
    tracker.tick(0);
    expect(clearCorruptionMarker).not.toHaveBeenCalled();
    log.isInstalling = false;
    tracker.tick(1);
    expect(clearCorruptionMarker).toHaveBeenCalledOnce();
  });
});
