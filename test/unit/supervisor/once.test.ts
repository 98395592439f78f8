/** Tests that `raft once` runs a job at most once, and does not abandon a key that it may hold. */

import { describe, expect, it } from "vitest";
import { outcomeUnknownError } from "../../../src/client/failures.ts";
import { runOnce } from "../../../src/supervisor/once.ts";
import {
  createSupervisorFixture,
  sampleLease,
  noResponse,
  exitCodeOfRun,
} from "../../support/supervisor/supervisor-fixture.ts";

describe("runOnce (runs a job on at most one machine)", () => {
  const MINUTE_MS = 60_000;

  it("gives up after ten minutes without a leader", async () => {
    const { time, runs, supervisor } = createSupervisorFixture({
      acquire: () => Promise.reject(noResponse()),
    });
    const code = exitCodeOfRun(runOnce(supervisor, "backup"));
    expect(await time.settled(code, 11 * MINUTE_MS)).toBe(4);
    expect([runs.length, Math.floor(time.nowMs / MINUTE_MS)]).toEqual([0, 10]);
  });

  it("keeps retrying through a long outage if its claim on the job may have been committed", async () => {
    const { time, runs, holderIds, supervisor } = createSupervisorFixture({
      acquire: async () => {
        if (time.nowMs > 11 * MINUTE_MS)
          return { acquired: true, lease: sampleLease({ kind: "once" }) };
        throw time.nowMs < 9 * MINUTE_MS ? outcomeUnknownError("unknown") : noResponse();
      },
    });
    const code = exitCodeOfRun(runOnce(supervisor, "backup"));
    await time.run(12 * MINUTE_MS);
    expect([runs.length, holderIds.size]).toEqual([1, 1]);
    runs[0]?.finish({ exitCode: 7 });
    expect(await time.settled(code)).toBe(7);
  });

  it.each([
    ["during a request", 1_000, "this process", 1],
    ["between two attempts", 2_500, "this process", 1],
    ["during a request", 1_000, "another process", 0],
  ])(
    "releases only its own claim on the job if a signal arrives before the job starts (signal %s at %i ms, claimed by %s)",
    async (_when, signalMs, owner, deletions) => {
      const { time, runs, count, holderIds, supervisor, signal } = createSupervisorFixture({
        async acquire() {
          await new Promise<void>((resolve) => void time.after(2_000, resolve));
          throw outcomeUnknownError("unknown");
        },
        // A new leader is elected at 3 s. At 3.5 s, the new leader commits the acquisition that the
        // previous leader had appended.
        async leases() {
          if (time.nowMs < 3_000) throw noResponse();
          const [id = ""] = owner === "this process" ? holderIds : [];
          const holder = { id, userHost: "ben@lab-08" };
          return time.nowMs < 3_500 ? [] : [sampleLease({ name: "backup", kind: "once", holder })];
        },
      });
      const code = exitCodeOfRun(runOnce(supervisor, "backup"));
      await time.run(signalMs);
      signal();
      expect(await time.settled(code)).toBe(143);
      expect([runs.length, count("deleteLease")]).toEqual([0, deletions]);
      expect(time.nowMs).toBeLessThan(4_000);
    },
  );

  it("never releases the key of a job that has run", async () => {
    const { time, runs, count, supervisor } = createSupervisorFixture();
    const code = exitCodeOfRun(runOnce(supervisor, "backup"));
    await time.run(1_000);
    runs[0]?.finish();
    expect(await time.settled(code)).toBe(0);
    expect([count("release"), count("deleteLease"), count("completeJob")]).toEqual([0, 0, 1]);
  });

  it("lets a running job finish and records its result even if a lease renewal fails", async () => {
    const completions: unknown[] = [];
    const { time, runs, count, supervisor } = createSupervisorFixture({
      renew: async () => time.nowMs < 40_000,
      completeJob: async (...args) => void completions.push(...args),
    });
    const code = exitCodeOfRun(runOnce(supervisor, "backup"));
    await time.run(39_900);
    expect(count("renew")).toBe(80);
    await time.run(1_100);
    runs[0]?.finish();
    expect(await time.settled(code)).toBe(0);
    expect([runs[0]?.notifications, count("release")]).toEqual([["confirmed 0"], 0]);
    expect(completions).toEqual(["backup", 4802, { exit: 0, tookMs: 41_000 }]);
  });
});
