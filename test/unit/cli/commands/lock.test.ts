/** Tests the tables that list run-once jobs and consumers. */

import { describe, expect, it } from "vitest";
import { formatLeaseTable } from "../../../../src/cli/commands/lock.ts";
import type { LeaseKind, Lease } from "../../../../src/protocol/leases.ts";
import { localTime } from "../../../support/cli/sample-data.ts";
import { sampleLease } from "../../../support/supervisor/supervisor-fixture.ts";

describe("formatLeaseTable", () => {
  const list = (kind: LeaseKind, rows: readonly Lease[], lastEntry = 4_112): readonly string[] =>
    formatLeaseTable(kind, rows, {
      nowMs: localTime(14, 10),
      countFrom: 1,
      lastEntry,
      predecessor: null,
    }).split("\n");
  const live = { lastContactMs: 400, waiting: 1 };

  it("shows whether each `raft once` job has finished, is running or has lost contact with the cluster", () => {
    const jobs = [
      sampleLease({
        name: "backup 1",
        sinceMs: localTime(3, 0),
        done: { exit: 3, tookMs: 41_000 },
        ageMs: 0,
      }),
      sampleLease({ name: "backup 2", live }),
      sampleLease({ name: "backup 3", live: { ...live, lastContactMs: 7_200_000 } }),
    ];
    expect(list("once", jobs)).toEqual([
      "KEY       RUN BY           STARTED  DURATION  EXIT CODE",
      "backup 1  ben@lab-08  14 Nov 03:00       41s  3",
      "backup 2  ben@lab-08  14 Nov 14:02     8m00s  still running",
      "backup 3  ben@lab-08  14 Nov 14:02         -  no contact since 12:10:00",
    ]);
  });

  it("shows each consumer's saved position in the log and how far the consumer lags behind", () => {
    const consumers = [
      sampleLease({ name: "mailer", offset: 4_106, live }),
      sampleLease({ name: "index", offset: 4_120, holder: null }),
    ];
    expect(list("consumer", consumers)).toEqual([
      "NAME    HOLDER      LAST CONTACT  OFFSET  LAG",
      "mailer  ben@lab-08         400ms    4106    6",
      "index   -                      -    4112    0",
    ]);
    // If all entries have been trimmed, the lag is 0.
    expect(list("consumer", consumers, 0)[1]).toBe("mailer  ben@lab-08         400ms    4106    0");
  });
});
