/** Decides whether a backup or a stopped node's log can bring back everything that it should. */

import type { LogIndex } from "../../base/types.ts";
import { UnusableEntryError } from "../replica/errors.ts";
import type { Disk } from "../../base/os/disk.ts";
import type { Revision } from "../../formats/kv/messages.ts";
import { isStoreUsed } from "../../formats/store-log.ts";
import { isIncomplete, isRestorable, type StoreInLog } from "../../storage/offline/inspect.ts";
import { readIndexGaps, readManifest } from "../../storage/recovery/manifest.ts";
import { isBackupDirectory, type OfflineLog } from "../../storage/offline/offline-log.ts";
import { loadStore, type LogSteps } from "./offline-store.ts";
import { findLostStateMachines, type LostStateMachine } from "./state-machines.ts";

/** The evidence that a backup does not reach the end of any finished run. */
export type UnfinishedRun =
  | { readonly type: "no manifest" }
  /** The last run began a new stretch, and stopped before its snapshots. `--to` can avoid that. */
  | { readonly type: "interrupted"; readonly restoreIndex: LogIndex }
  | { readonly type: "ends early"; readonly lastIndex: LogIndex; readonly expectedIndex: LogIndex };

/** A reason why a cluster that is restored from a log would lack data. */
export type LogDefect =
  | UnfinishedRun
  | { readonly type: "incomplete"; readonly stored: StoreInLog }
  | { readonly type: "unusable store"; readonly error: UnusableEntryError }
  | { readonly type: "unfinished import" };

/** The contents of a key-value store. */
export interface StoreSummary {
  readonly keys: number;
  readonly leases: number;
  /** The size that counts toward the quota. */
  readonly dataBytes: number;
  readonly revision: Revision;
}

/** The result of {@link checkCompleteness}. */
export interface Completeness {
  readonly stored: StoreInLog;
  /** The store, or null if it has never been used or cannot be loaded. */
  readonly store: StoreSummary | null;
  /** The URLs in the store's member list, at which the cluster has served etcd's API. */
  readonly etcdUrls: readonly string[];
  /** The defects, or none if the log is complete. */
  readonly defects: readonly LogDefect[];
  /** The state machines that could not start. Unlike a defect, they do not prevent a restore. */
  readonly lostStateMachines: readonly LostStateMachine[];
}

/**
 * Checks that a log is complete, and loads its key-value store to prove that a node could.
 *
 * @param disk - The directory of the log.
 * @param to - The last entry that the user wants. The backup then need not reach its manifest's
 *   end. Null for the whole log.
 * @throws {CorruptionError} If a record that is needed is corrupt.
 * @throws {DiskFailure} If a file cannot be read.
 */
export function* checkCompleteness(
  log: OfflineLog,
  disk: Disk,
  to: LogIndex | null = null,
): LogSteps<Completeness> {
  if (log.corruption !== null) throw log.corruption;
  const stored = { store: log.storeState(), firstIndex: log.firstIndex };
  const unfinished = to === null ? findUnfinishedRun(log, disk) : null;
  const defects: LogDefect[] = unfinished === null ? [] : [unfinished];
  const withoutStore = { stored, store: null, etcdUrls: [], lostStateMachines: [] };
  if (unfinished?.type === "interrupted") return { ...withoutStore, defects };
  if (isIncomplete(stored)) defects.push({ type: "incomplete", stored });
  const lastIndex = to ?? log.lastIndex;
  try {
    const store = isStoreUsed(stored.store) ? yield* loadStore(log, lastIndex) : null;
    if (store === null) return { ...withoutStore, defects };
    // A node that stopped during an import has lost nothing, because it continues when it starts.
    if (store.isImporting && isBackupDirectory(disk)) defects.push({ type: "unfinished import" });
    const { keys, leases, dataBytes } = store.usage();
    const etcdUrls = [...new Set(store.members.flatMap(({ clientUrls }) => clientUrls))];
    return {
      stored,
      store: { keys, leases, dataBytes, revision: store.revision },
      etcdUrls,
      defects,
      lostStateMachines: yield* findLostStateMachines(store, log, lastIndex, readIndexGaps(disk)),
    };
  } catch (error) {
    if (!(error instanceof UnusableEntryError)) throw error;
    return { ...withoutStore, defects: [...defects, { type: "unusable store", error }] };
  }
}

/**
 * Compares the end of a backup with its manifest. Returns null for a node's log, and for a backup
 * that has all entries of its latest finished run, even if a later run was interrupted, unless that
 * has left the end of the backup without a complete state.
 *
 * @throws {DiskFailure} If the manifest cannot be read.
 */
export function findUnfinishedRun(log: OfflineLog, disk: Disk): UnfinishedRun | null {
  const { firstIndex, lastIndex } = log;
  if (!isBackupDirectory(disk)) return null;
  const expectedIndex = readManifest(disk)?.lastIndex;
  if (expectedIndex === undefined) return { type: "no manifest" };
  if (
    firstIndex > expectedIndex &&
    !isRestorable({ firstIndex, lastIndex, store: log.storeState() })
  )
    return { type: "interrupted", restoreIndex: expectedIndex };
  return lastIndex < expectedIndex ? { type: "ends early", lastIndex, expectedIndex } : null;
}
