/** Tests the progress line that `raft members` shows while a new member copies the log. */

import { describe, expect, it } from "vitest";
import { formatJoinProgress } from "../../../../src/cli/commands/members.ts";

describe("formatJoinProgress", () => {
  it.each([
    [0, 0, "Node 4 is joining: copied 25000 of 41000 entries (Ctrl-C only stops waiting)"],
    [
      8_000,
      4_000,
      "Node 4 is joining: copied 25000 of 41000 entries, 2000/s, 8s left (Ctrl-C only stops waiting)",
    ],
  ])(
    "shows a joining node's copy rate and remaining time once there is enough progress to measure (%i entries in %i ms)",
    (copied, elapsedMs, line) => {
      const diagnostic = {
        type: "joining",
        id: 4,
        entries: 25_000,
        totalEntries: 41_000,
        waitingFor: [],
      } as const;
      expect(formatJoinProgress(diagnostic, copied, elapsedMs)).toBe(line);
    },
  );
});
