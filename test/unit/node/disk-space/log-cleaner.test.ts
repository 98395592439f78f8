/** Tests when the leader may start a cleaning. scenarios-cleaning.test.ts tests the cleaning. */

import { describe, expect, it } from "vitest";
import {
  LogCleaner,
  type LogCleanerDependencies,
} from "../../../../src/node/disk-space/log-cleaner.ts";
import { stub } from "../../../support/stub.ts";

describe("LogCleaner", () => {
  it("waits until the previous cleaning is durable, because it would overlook those copies", () => {
    const summary = { cleaning: { index: 30, before: 11 }, trim: { firstEntry: 1 } };
    const log = {
      state: { summary },
      durableIndex: 29,
      firstReadableIndex: 11,
      firstRetainedIndex: 11,
      readRetained: () => null,
      isRetainedReadPending: () => true,
    };
    const core = { role: "leader", term: 2, commitIndex: 31 } as const;
    const clock = { monotonicMs: () => 0 };
    const cleaner = new LogCleaner(stub<LogCleanerDependencies>({ core, log, clock }));
    cleaner.maybeStart(21, 0);
    expect(cleaner.isBusy).toBe(false);
    Object.assign(log, { durableIndex: 30, firstRetainedIndex: 1 });
    cleaner.maybeStart(21, 0);
    expect(cleaner.isBusy).toBe(true);
  });
});
