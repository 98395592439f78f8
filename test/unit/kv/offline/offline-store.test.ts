/** Tests the loading of the key-value store from a backup, at its end and at earlier revisions. */

import { describe, expect, it } from "vitest";
import { runToCompletion } from "../../../../src/base/steps.ts";
import { EMPTY_IMPORT, encodeRecords, IMPORT_STEP } from "../../../../src/formats/kv/import.ts";
import { RECORD_KIND } from "../../../../src/formats/record.ts";
import { findDeletion, loadRevision, loadStore } from "../../../../src/kv/offline/offline-store.ts";
import { BackupWriter } from "../../../../src/storage/recovery/backup.ts";
import { OfflineLog } from "../../../../src/storage/offline/offline-log.ts";
import { bytes, formatKvs, rangeRequest } from "../../../support/etcd/store-fixture.ts";
import { FakeDisk } from "../../../support/storage/fake-disk.ts";
import { BOOTSTRAP_RECORD } from "../../../support/storage/log-fixture.ts";
import { ALL_KEYS, StoreHistory } from "../../../support/storage/store-history.ts";

/** Returns a backup that begins at index `from`. */
function backUp(history: StoreHistory, from = 1): OfflineLog {
  const disk = new FakeDisk();
  const writer = BackupWriter.open(disk, BOOTSTRAP_RECORD) as BackupWriter;
  writer.seedStore(history.stateAt(), from);
  for (let index = from; index <= history.lastIndex; index++)
    expect(writer.add(history.read(index))).toBeNull();
  writer.close();
  return OfflineLog.open(disk)!;
}

/** Returns the keys at a revision, or else the revisions that the log holds. */
function read(log: OfflineLog, revision: number) {
  const result = runToCompletion(loadRevision(log, revision));
  if (result.type === "not held") return result.held;
  const response = result.store.range({ ...ALL_KEYS, revision });
  return typeof response === "string" ? response : formatKvs(response.kvs);
}

function deletionOf(log: OfflineLog, key: string, maxRevision?: number) {
  return runToCompletion(findDeletion(log, rangeRequest(key), maxRevision));
}

/** Builds a history in which every revision is compacted at once, also during the snapshots. */
function createBusyHistory() {
  const history = new StoreHistory();
  const starts: { readonly index: number; readonly revision: number }[] = [];
  const write = (): void => {
    history.put(`key${history.revision % 3}`);
    history.compact();
    history.send();
    history.delete(`key${(history.revision + 1) % 3}`);
    history.compact();
  };
  const begin = (): (() => number) => {
    starts.push({ index: history.lastIndex + 1, revision: history.revision });
    return history.beginSnapshot();
  };
  for (let round = 0; round < 3; round++) {
    write();
    // The second attempt begins before the first is complete.
    const finishFirst = begin();
    write();
    const finishSecond = begin();
    write();
    finishFirst();
    write();
    finishSecond();
  }
  write();
  return { history, starts };
}

describe("loadStore", () => {
  it("returns the store as it was after any entry", () => {
    const history = new StoreHistory();
    const first = history.put("a");
    const finish = history.beginSnapshot();
    const duringSnapshot = history.put("b");
    finish();
    const last = history.delete("a");
    const log = backUp(history);
    const revisionAt = (index?: number) => runToCompletion(loadStore(log, index))?.revision;
    expect([1, first, duringSnapshot, last - 1].map(revisionAt)).toEqual([1, 2, 3, 3]);
    expect(runToCompletion(loadStore(log))?.usage()).toMatchObject({ keys: 1, dataBytes: 102 });
  });

  it("returns null if the log lacks a command after the latest snapshot", () => {
    const history = new StoreHistory();
    history.delete("a");
    const finish = history.beginSnapshot();
    const index = history.put("a");
    finish();
    expect(runToCompletion(loadStore(backUp(history, index)))?.revision).toBe(2);
    expect(runToCompletion(loadStore(backUp(history, index + 1)))).toBeNull();
  });
});

describe("loadRevision", () => {
  it("reads every revision from the oldest usable snapshot on, and names them for any other", () => {
    const { history, starts } = createBusyHistory();
    for (const start of [{ index: 1, revision: 1 }, ...starts]) {
      const log = backUp(history, start.index);
      const held = [{ from: start.revision, to: history.revision }];
      for (let revision = 1; revision <= history.revision + 1; revision++) {
        const keys = revision < start.revision ? undefined : history.keysByRevision.get(revision);
        expect(read(log, revision), `revision ${revision} from ${start.index}`).toEqual(
          keys ?? held,
        );
      }
    }
  });

  it("names separate ranges if a restore has skipped revisions", () => {
    const history = new StoreHistory();
    history.put("a");
    for (let i = 0; i < 20; i++) history.send();
    history.restore();
    const from = history.revision;
    history.put("b");
    expect(read(backUp(history), 3)).toEqual([
      { from: 1, to: 2 },
      { from, to: from + 1 },
    ]);
  });

  it("reads the revisions before and after the store was emptied", () => {
    const history = new StoreHistory();
    history.put("old");
    history.snapshot();
    history.put("older");
    history.clear(50);
    history.put("new");
    const log = backUp(history);
    expect([read(log, 2), read(log, 50), read(log, 51)]).toEqual([["old=2"], [], ["new=51"]]);
    expect(read(log, 4)).toEqual([
      { from: 1, to: 3 },
      { from: 50, to: 51 },
    ]);
  });

  it("reads the revisions before an invalid command, and reports the command for later ones", () => {
    const history = new StoreHistory();
    history.put("a");
    history.compact();
    history.snapshot();
    const index = history.append(RECORD_KIND.command, Uint8Array.of(1));
    history.put("b");
    const log = backUp(history);
    expect([read(log, 1), read(log, 2)]).toEqual([[], ["a=2"]]);
    expect(() => read(log, 3)).toThrow(`cannot apply the command at index ${index}`);
  });
});

describe("findDeletion", () => {
  it("finds the latest deletion up to a revision, even behind a compaction and two snapshots", () => {
    const history = new StoreHistory();
    history.put("a");
    const first = history.delete("a");
    history.put("a");
    const second = history.delete("a");
    history.snapshot();
    history.put("b");
    history.delete("b");
    history.compact();
    history.snapshot();
    const log = backUp(history);
    expect(deletionOf(log, "a")).toEqual({ revision: 5, timeMs: second });
    expect(deletionOf(log, "a", 3)).toEqual({ revision: 3, timeMs: first });
    expect(deletionOf(log, "a", 2)).toBeNull();
    expect(deletionOf(log, "c")).toBeNull();
  });

  it("has no time if only the history in a snapshot has the deletion", () => {
    const history = new StoreHistory();
    history.put("a");
    history.delete("a");
    const log = backUp(history, history.snapshot() - 1);
    expect(deletionOf(log, "a")).toEqual({ revision: 3, timeMs: null });
    expect(read(log, 2)).toEqual(["a=2"]);
  });

  it("finds a deletion in an imported history", () => {
    const history = new StoreHistory();
    const kv = { key: bytes("a"), value: bytes("x"), lease: 0n, createRevision: 7, version: 1 };
    const tombstone = { ...kv, value: bytes(""), createRevision: 0, version: 0, modRevision: 8 };
    const [data] = encodeRecords([{ ...kv, modRevision: 7 }, tombstone]);
    for (const fields of [
      { step: IMPORT_STEP.begin, revision: 9, compactRevision: 5 },
      { step: IMPORT_STEP.chunk, data: data! },
      { step: IMPORT_STEP.commit, sequence: 1 },
    ])
      history.apply({ type: "import", request: { ...EMPTY_IMPORT, id: 1, ...fields } });
    const log = backUp(history);
    expect(deletionOf(log, "a")).toEqual({ revision: 8, timeMs: null });
    expect(read(log, 7)).toEqual(["a=x"]);
  });
});
