/** Tests the list of `raft state-machine`. */

import { describe, expect, it } from "vitest";
import { formatStateMachineTable } from "../../../../src/cli/output/state-machines.ts";
import { CommandSuggestions } from "../../../../src/diagnostics/command-suggestions.ts";

describe("formatStateMachineTable", () => {
  it("marks a state machine as incomplete only if the log lacks an entry after its snapshot", () => {
    const snapshot = {
      lastIncludedIndex: 99,
      recordIndex: 120,
      attemptId: 1,
      bytes: 5e6,
      timeMs: 0,
    };
    const rows = [
      { name: "bank", id: 2, snapshot, retainedBytes: 32e6, version: 1 },
      { name: "counter", id: 98, snapshot: null, retainedBytes: 32e6, version: 1 },
    ];
    const text = formatStateMachineTable(rows, 100, 180_000, new CommandSuggestions("raft"));
    const [table, ...warnings] = text.split("\n\n");
    expect(table?.split("\n")).toEqual([
      "NAME     ID  VERSION  SNAPSHOT  AGE  RETAINED LOG  ENTRIES",
      "bank      2        1      5 MB   3m         32 MB  complete",
      "counter  98        1      none    -         32 MB  incomplete",
    ]);
    expect(warnings).toEqual([
      expect.stringMatching(
        /^warning: .*"counter" is incomplete[^]* state-machine delete counter$/,
      ),
    ]);
  });
});
