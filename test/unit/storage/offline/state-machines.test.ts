/** Tests that backups of a trimmed log, and the logs restored from them, keep state machines. */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import {
  incompleteReasonOf,
  lastIncludedIndexOf,
  MAX_STATE_MACHINES,
  type StateMachineRow,
} from "../../../../src/protocol/state-machines.ts";
import { listSegmentNames } from "../../../../src/storage/log/file-names.ts";
import { runToCompletion } from "../../../../src/base/steps.ts";
import { BackupWriter } from "../../../../src/storage/offline/backup.ts";
import { OfflineLog } from "../../../../src/storage/offline/offline-log.ts";
import { firstRestorableIndex, restore } from "../../../../src/storage/offline/restore.ts";
import { FakeDisk } from "../../../support/storage/fake-disk.ts";
import { BOOTSTRAP_RECORD } from "../../../support/storage/log-fixture.ts";
import { loadState, StateMachineHistory } from "../../../support/storage/state-machine-history.ts";

/** Adds one file with the records `from` to `to` to a backup. `rows` is the table that it read. */
function backUp(
  history: StateMachineHistory,
  disk: FakeDisk,
  from: number,
  to: number,
  rows: readonly StateMachineRow[],
): void {
  const writer = BackupWriter.open(disk, BOOTSTRAP_RECORD) as BackupWriter;
  if (writer.lastIndex < writer.firstIndex) writer.seedStateMachines(rows, from);
  for (let index = from; index <= to; index++) expect(writer.add(history.read(index))).toBeNull();
  writer.close();
}

function restored(backup: FakeDisk, to?: number): OfflineLog {
  const disk = new FakeDisk();
  const member = {
    cluster: "raft",
    id: 7,
    incarnation: "7".repeat(32),
    nowMs: 5,
    requiresKey: false,
  };
  runToCompletion(restore(OfflineLog.open(backup)!, disk, member, to));
  return OfflineLog.open(disk)!;
}

describe("a backup of a trimmed log", () => {
  it("stores a state machine that is created later", () => {
    const [history, disk] = [new StateMachineHistory(), new FakeDisk()];
    backUp(history, disk, history.send(), history.change({ type: "create", name: "a" }), []);
    backUp(history, disk, history.send(), history.send(), []);
    expect(OfflineLog.open(disk)?.stateMachines()).toEqual(history.rowsAt());
  });

  it("keeps the version of a state machine whose upgrade record was trimmed", () => {
    const [history, disk] = [new StateMachineHistory(), new FakeDisk()];
    const id = history.change({ type: "create", name: "a" });
    const upgrade = history.change({ type: "upgrade", id, version: 2 });
    backUp(history, disk, upgrade + 1, history.snapshot(id), history.rowsAt());
    backUp(history, disk, history.send(), history.send(), history.rowsAt());
    expect(restored(disk).stateMachines()).toMatchObject([{ id, version: 2 }]);
  });

  it("is usable from an older snapshot if it ends before the latest snapshot record", () => {
    const [history, disk] = [new StateMachineHistory(), new FakeDisk()];
    const id = history.change({ type: "create", name: "a" });
    const first = history.propose(id);
    const older = history.snapshot(id);
    const second = history.propose(id);
    backUp(history, disk, first + 1, history.snapshot(id) - 1, history.rowsAt());
    const log = restored(disk);
    expect(log.stateMachines()).toEqual(history.rowsAt(older));
    expect(loadState(log, log.stateMachines()[0]!)).toEqual({ applied: [first, second] });
  });

  it("restores the cluster's state or reports it as incomplete, wherever it starts and ends", () => {
    const seen = { complete: 0, incomplete: 0, fullTable: 0, deletedMeanwhile: 0 };
    const step = fc.tuple(fc.constantFrom(...STEPS), fc.nat(17), fc.nat(6));
    const steps = fc.array(step, { minLength: 20, maxLength: 100, size: "max" });
    const choices = fc.infiniteStream(fc.noBias(fc.nat()));
    fc.assert(
      fc.property(fc.nat(MAX_STATE_MACHINES), steps, choices, (initialRows, script, stream) => {
        const between = (min: number, max: number) => min + (stream.next().value % (max - min + 1));
        const history = createHistory(initialRows, script);
        const disk = new FakeDisk();
        // The log is trimmed at most as far as the leader allows. The table is read after that.
        const trimmedAt = between(1, history.lastIndex);
        const limit = Math.min(
          trimmedAt,
          ...history.rowsAt(trimmedAt).map((row) => lastIncludedIndexOf(row) + 1),
        );
        const first = Math.max(1, limit - between(0, 2));
        const last = between(0, 1) === 0 ? history.lastIndex : between(first, history.lastIndex);
        const firstReadAt = between(trimmedAt, history.lastIndex);
        for (let from = first, readAt = firstReadAt; from <= last;) {
          const to = between(from, last);
          backUp(history, disk, from, to, history.rowsAt(readAt));
          from = to + 1;
          readAt = between(Math.min(Math.max(readAt, from), history.lastIndex), history.lastIndex);
        }
        const files = listSegmentNames(disk);
        const pruned = between(0, 1) === 0 ? [] : files.slice(0, between(0, files.length - 1));
        for (const name of pruned) disk.remove(name);

        const log = restored(disk);
        const rows = log.stateMachines();
        expect(rows).toEqual(OfflineLog.open(disk)?.stateMachines());
        // Only a state machine that the cluster deleted before the table was read may be missing.
        const expected = history
          .rowsAt(last)
          .filter(
            ({ id }) => id >= first || history.rowsAt(firstReadAt).some((row) => row.id === id),
          );
        expect(rows.map(({ name, id }) => [name, id])).toEqual(
          expected.map(({ name, id }) => [name, id]),
        );
        for (const [i, row] of rows.entries()) {
          const isComplete = incompleteReasonOf(row, log.firstIndex) === null;
          expect(isComplete).toBe(incompleteReasonOf(expected[i]!, log.firstIndex) === null);
          if (pruned.length === 0 && last >= trimmedAt) expect(isComplete).toBe(true);
          if (isComplete) {
            expect(row).toEqual(expected[i]);
            expect(loadState(log, row)).toEqual(history.stateAt(row.id, last));
          }
          seen[isComplete ? "complete" : "incomplete"] += 1;
        }
        if (rows.length === MAX_STATE_MACHINES) seen.fullTable += 1;
        if (expected.length < history.rowsAt(last).length) seen.deletedMeanwhile += 1;
      }),
      { numRuns: 400 },
    );
    expect(Object.entries(seen).filter(([, count]) => count === 0)).toEqual([]);
  });
});

const STEPS = [
  "send",
  "create",
  "create",
  "delete",
  "upgrade",
  "propose",
  "propose",
  "snapshot",
  "snapshot all",
] as const;

/** Builds a history. Each step has a number that selects a name or row, and a snapshot's lag. */
function createHistory(
  initialRows: number,
  script: readonly (readonly [(typeof STEPS)[number], number, number])[],
): StateMachineHistory {
  const history = new StateMachineHistory();
  for (let i = 0; i < initialRows; i++) history.change({ type: "create", name: `m${i}` });
  for (const [step, choice, lag] of script) {
    const rows = history.rowsAt();
    const id = rows[choice % rows.length]?.id;
    const name = `m${choice}`;
    const canCreate = rows.length < MAX_STATE_MACHINES && !rows.some((row) => row.name === name);
    if (step === "create" && canCreate) history.change({ type: "create", name });
    else if (id === undefined) history.send();
    else if (step === "delete") history.change({ type: "delete", id });
    else if (step === "upgrade")
      history.change({ type: "upgrade", id, version: history.versionAt(id) + 1 });
    else if (step === "propose") history.propose(id);
    else if (step === "snapshot") history.snapshot(id, Math.max(id, history.lastIndex - lag));
    else if (step === "snapshot all" && lag < 2) for (const row of rows) history.snapshot(row.id);
    else history.send();
  }
  return history;
}

describe("firstRestorableIndex", () => {
  it("is the end of the first usable snapshot, from which on every index has the right state", () => {
    const [history, disk] = [new StateMachineHistory(), new FakeDisk()];
    const id = history.change({ type: "create", name: "a" });
    const tooOld = history.propose(id);
    const from = history.propose(id) + 1;
    history.snapshot(id, tooOld);
    const usable = history.snapshot(id);
    history.propose(id);
    history.snapshot(id);
    const deleted = history.change({ type: "delete", id });
    backUp(history, disk, from, deleted, history.rowsAt(usable));
    expect(firstRestorableIndex(OfflineLog.open(disk)!)).toBe(usable);
    for (let to = usable; to < deleted; to++) {
      const log = restored(disk, to);
      expect([log.lastIndex, log.stateMachines()]).toEqual([to, history.rowsAt(to)]);
      expect(loadState(log, log.stateMachines()[0]!)).toEqual(history.stateAt(id, to));
    }
  });

  it("is the deletion of a state machine of which the backup has no row", () => {
    const [history, disk] = [new StateMachineHistory(), new FakeDisk()];
    const id = history.change({ type: "create", name: "a" });
    const from = history.propose(id) + 1;
    history.snapshot(id);
    const deleted = history.change({ type: "delete", id });
    backUp(history, disk, from, history.send(), []);
    expect(firstRestorableIndex(OfflineLog.open(disk)!)).toBe(deleted);
  });
});
