/** What a person sees while a member joins. */

import { expect, it } from "vitest";
import { formatJoinProgress } from "../../../src/cli/commands/members.ts";

it.each([
  [0, 0, "Node 4 is joining: copied 25000 of 41000 entries (Ctrl-C only stops waiting)"],
  [
    8_000,
    4_000,
    "Node 4 is joining: copied 25000 of 41000 entries, 2000/s, 8s left (Ctrl-C only stops waiting)",
  ],
])("after %i entries in %i ms: %s", (copied, spentMs, line) => {
  const fact = {
    type: "joining",
    id: 4,
    entries: 25_000,
    totalEntries: 41_000,
    waitingFor: [],
  } as const;
  expect(formatJoinProgress(fact, copied, spentMs)).toBe(line);
});
