/** Tests the advice for a backup that lacks a part of the store or of a state machine. */

import { describe, expect, it } from "vitest";
import { incompleteBackupAdvice } from "../../../../src/cli/output/stored-state-machines.ts";

function adviceFor(...names: string[]): string {
  return incompleteBackupAdvice(names.map((name) => ({ name, id: 2, version: 1, snapshot: null })));
}

describe("incompleteBackupAdvice", () => {
  it("names the step that writes a snapshot of each incomplete state", () => {
    expect(adviceFor("kv")).toContain("Otherwise, run 'raft kv defrag', and then");
    expect(adviceFor("kv")).not.toContain("replica");
    expect(adviceFor("a", "b")).toContain("Otherwise, call snapshot() on a replica, and then");
    expect(adviceFor("kv", "a")).toContain("'raft kv defrag' and call snapshot()");
  });
});
