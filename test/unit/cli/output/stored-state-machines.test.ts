/** Tests the advice for a backup that lacks a part of the store or of a state machine. */

import { describe, expect, it } from "vitest";
import {
  formatComplete,
  formatIncomplete,
  formatSnapshotSteps,
  incompleteBackupAdvice,
  runningClusterAdvice,
  storedJson,
  successorAdvice,
} from "../../../../src/cli/output/stored-state-machines.ts";
import { CommandSuggestions } from "../../../../src/diagnostics/command-suggestions.ts";

const SUGGESTIONS = new CommandSuggestions("raft");

function rowsOf(...names: string[]) {
  return names.map((name) => ({ name, id: 2, version: 1, snapshot: null }));
}

function adviceFor(...names: string[]): string {
  return incompleteBackupAdvice(rowsOf(...names));
}

describe("incompleteBackupAdvice", () => {
  it("names the step that writes a snapshot of each incomplete state", () => {
    expect(adviceFor("kv")).toContain(
      "Otherwise, run 'raft kv defrag' on the machine of any member, and then",
    );
    expect(adviceFor("kv")).not.toContain("replica");
    expect(adviceFor("a", "b")).toContain("Otherwise, call snapshot() on a replica, and then");
    expect(adviceFor("kv", "a")).toContain(
      "'raft kv defrag' on the machine of any member and call snapshot()",
    );
  });
});

describe("the messages about the key-value store", () => {
  it("mention neither a state machine nor a replica", () => {
    const stateMachines = rowsOf("kv");
    const messages = [
      ...formatComplete({ stateMachines, firstIndex: 1 }),
      ...formatIncomplete({ stateMachines, firstIndex: 9 }, "this backup", (rows) => [
        incompleteBackupAdvice(rows),
        runningClusterAdvice(rows, SUGGESTIONS),
        successorAdvice(rows, SUGGESTIONS),
        formatSnapshotSteps(rows),
      ]),
    ];
    expect(messages).toHaveLength(2);
    expect(messages.join("\n")).not.toMatch(/state.machine|replica/i);
  });

  it("list the store apart from the state machines", () => {
    const stateMachines = rowsOf("kv", "a");
    expect(successorAdvice(stateMachines, SUGGESTIONS)).toMatch(
      /load the store and no replica can start.*help etcd delete-the-store/,
    );
    expect(storedJson({ stateMachines, firstIndex: 9 })).toEqual({
      store: { incomplete: true },
    });
  });
});
