/** Tests how a node combines the times at which leases were served, despite wrong clocks. */

import { describe, expect, it } from "vitest";
import { LeaseAvailability } from "../../../../src/node/store/lease-availability.ts";

describe("LeaseAvailability", () => {
  it("keeps the latest time, however late a report arrives", () => {
    const availability = new LeaseAvailability({ wallMs: () => 90_000 });
    availability.handleReport(20_000, 21_000);
    availability.handleReport(10_000, 90_000);
    expect(availability.servedAtMs).toBe(20_000);
  });

  it("corrects the time of a member whose clock is ahead", () => {
    const availability = new LeaseAvailability({ wallMs: () => 90_000 });
    availability.handleReport(80_000, 150_000);
    expect(availability.servedAtMs).toBe(20_000);
  });

  it("forgets the time if the clock is set back before it", () => {
    let nowMs = 90_000;
    const availability = new LeaseAvailability({ wallMs: () => nowMs });
    availability.handleReport(80_000);
    nowMs = 30_000;
    availability.handleReport(25_000, 30_000);
    expect(availability.servedAtMs).toBe(25_000);
  });
});
