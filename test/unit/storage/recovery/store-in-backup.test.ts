/** Tests that backups of a trimmed log, and the logs restored from them, keep the store. */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import {
  incompleteReasonOf,
  isStoreUsed,
  lastIncludedIndexOf,
  type StoreState,
} from "../../../../src/formats/store-log.ts";
import { loadStore } from "../../../../src/kv/offline/offline-store.ts";
import { listSegmentNames } from "../../../../src/storage/log/file-names.ts";
import { runToCompletion } from "../../../../src/base/steps.ts";
import { BackupWriter } from "../../../../src/storage/recovery/backup.ts";
import { OfflineLog } from "../../../../src/storage/offline/offline-log.ts";
import { firstRestorableIndex, restore } from "../../../../src/storage/recovery/restore.ts";
import { formatKvs, succeeded } from "../../../support/etcd/store-fixture.ts";
import { FakeDisk } from "../../../support/storage/fake-disk.ts";
import { BOOTSTRAP_RECORD } from "../../../support/storage/log-fixture.ts";
import { ALL_KEYS, StoreHistory } from "../../../support/storage/store-history.ts";

/** Adds one file with the records `from` to `to` to a backup. `store` is the state that it read. */
function backUp(
  history: StoreHistory,
  disk: FakeDisk,
  from: number,
  to: number,
  store: StoreState,
): void {
  const writer = BackupWriter.open(disk, BOOTSTRAP_RECORD) as BackupWriter;
  if (writer.lastIndex < writer.firstIndex) writer.seedStore(store, from);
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

/** Returns the keys that a new service loads from a log. */
function loadKeys(log: OfflineLog): string[] {
  return formatKvs(succeeded(runToCompletion(loadStore(log))!.range(ALL_KEYS)).kvs);
}

describe("a backup of a trimmed log", () => {
  it("has the complete store if its first command comes later", () => {
    const [history, disk] = [new StoreHistory(), new FakeDisk()];
    backUp(history, disk, history.send(), history.put("a"), history.stateAt());
    backUp(history, disk, history.send(), history.send(), history.stateAt());
    expect(loadKeys(OfflineLog.open(disk)!)).toEqual(["a=2"]);
  });

  it("is usable from an older snapshot if it ends before the latest snapshot record", () => {
    const [history, disk] = [new StoreHistory(), new FakeDisk()];
    const first = history.put("a");
    const older = history.snapshot();
    history.put("b");
    backUp(history, disk, first + 1, history.snapshot() - 1, history.stateAt());
    const log = restored(disk);
    expect(log.storeState()).toEqual(history.stateAt(older));
    expect(loadKeys(log)).toEqual(["a=2", "b=3"]);
  });

  it("restores the cluster's store or reports it as incomplete, wherever it starts and ends", async () => {
    const seen = { unused: 0, complete: 0, incomplete: 0, clearedMeanwhile: 0 };
    const steps = fc.array(fc.constantFrom(...STEPS), { maxLength: 40, size: "max" });
    const choices = fc.iterator(fc.noBias(fc.nat()), { minLength: Infinity });
    await fc.assert(
      fc.property(steps, choices, (script, stream) => {
        const between = (min: number, max: number) =>
          min + (stream.next().value! % (max - min + 1));
        const history = createHistory(script);
        const disk = new FakeDisk();
        // The log is trimmed at most as far as the leader allows. The state is read after that.
        const trimmedAt = between(1, history.lastIndex);
        const atTrim = history.stateAt(trimmedAt);
        const limit = isStoreUsed(atTrim) ? lastIncludedIndexOf(atTrim) + 1 : trimmedAt;
        const first = Math.max(1, Math.min(trimmedAt, limit) - between(0, 2));
        const last = between(0, 1) === 0 ? history.lastIndex : between(first, history.lastIndex);
        const firstReadAt = between(trimmedAt, history.lastIndex);
        for (let from = first, readAt = firstReadAt; from <= last;) {
          const to = between(from, last);
          backUp(history, disk, from, to, history.stateAt(readAt));
          from = to + 1;
          readAt = between(Math.min(Math.max(readAt, from), history.lastIndex), history.lastIndex);
        }
        const files = listSegmentNames(disk);
        const pruned = between(0, 1) === 0 ? [] : files.slice(0, between(0, files.length - 1));
        for (const name of pruned) disk.remove(name);

        const log = restored(disk);
        const [store, expected] = [log.storeState(), history.stateAt(last)];
        expect(store).toEqual(OfflineLog.open(disk)?.storeState());
        expect(store.firstCommandIndex).toBe(expected.firstCommandIndex);
        const isComplete = incompleteReasonOf(store, log.firstIndex) === null;
        const isClearedMeanwhile = (history.stateAt(firstReadAt).clear?.index ?? 0) > last;
        // The backup cannot learn of a clear record just before its start if another has followed.
        if (!isClearedMeanwhile || expected.clear?.index !== first - 1) {
          expect(isComplete).toBe(incompleteReasonOf(expected, log.firstIndex) === null);
          if (pruned.length === 0 && last >= trimmedAt) expect(isComplete).toBe(true);
        }
        if (isComplete) expect(loadKeys(log)).toEqual(history.keysAt(last));
        seen[!isStoreUsed(store) ? "unused" : isComplete ? "complete" : "incomplete"] += 1;
        if (isClearedMeanwhile) seen.clearedMeanwhile += 1;
      }),
      { numRuns: 400 },
    );
    expect(Object.entries(seen).filter(([, count]) => count === 0)).toEqual([]);
  });
});

const STEPS = ["send", "send", "put", "put", "begin snapshot", "end snapshot", "clear"] as const;

function createHistory(script: readonly (typeof STEPS)[number][]): StoreHistory {
  const history = new StoreHistory();
  const attempts: (() => number)[] = [];
  for (const step of script) {
    const isUsed = isStoreUsed(history.stateAt());
    if (step === "put") history.put(`key${history.lastIndex % 5}`);
    else if (step === "begin snapshot" && isUsed) attempts.push(history.beginSnapshot());
    else if (step === "end snapshot") attempts.shift()?.();
    else if (step === "clear" && isUsed) history.clear();
    else history.send();
  }
  return history;
}

describe("firstRestorableIndex", () => {
  it("is the end of the first usable snapshot, from which on every index has the right keys", () => {
    const [history, disk] = [new StoreHistory(), new FakeDisk()];
    history.put("a");
    const finishTooOld = history.beginSnapshot();
    const from = history.put("b") + 1;
    finishTooOld();
    const usable = history.snapshot();
    history.put("c");
    history.snapshot();
    backUp(history, disk, from, history.clear(), history.stateAt(usable));
    expect(firstRestorableIndex(OfflineLog.open(disk)!)).toBe(usable);
    for (let to = usable; to <= history.lastIndex; to++) {
      const log = restored(disk, to);
      expect([log.lastIndex, log.storeState()]).toEqual([to, history.stateAt(to)]);
      expect(loadKeys(log)).toEqual(history.keysAt(to));
    }
  });

  it("is the record that empties a store whose start the backup lacks", () => {
    const [history, disk] = [new StoreHistory(), new FakeDisk()];
    const from = history.put("a") + 1;
    history.put("b");
    const cleared = history.clear();
    backUp(history, disk, from, history.send(), history.stateAt());
    expect(firstRestorableIndex(OfflineLog.open(disk)!)).toBe(cleared);
  });
});
