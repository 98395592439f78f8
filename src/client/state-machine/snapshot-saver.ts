/** Decides when a replica saves a snapshot. It skips a save if another replica has just saved. */

import { onAbort } from "../../base/abort.ts";
import { type Clock, sleep } from "../../base/os/clock.ts";
import { messageOf } from "../../base/text.ts";
import type { LogIndex } from "../../base/types.ts";
import { isConfirmed, type SnapshotHead } from "../../formats/snapshot-head.ts";
import { ignoreRaftError, isRaftError } from "../errors.ts";
import { DATA } from "../kv/conversions.ts";
import type { KvWriteOptions } from "../kv/types.ts";
import type { CallOptions } from "../options.ts";
import { checkArgument, type Rule } from "../validation.ts";
import { firstSaveFailedError, snapshotPassedError } from "./errors.ts";
import type { EncodedSnapshot, SnapshotStore } from "./snapshot-store.ts";
import { requireSynchronous } from "./synchronous.ts";
import type { SnapshotData } from "./types.ts";

/** The longest time between two attempts, and the age of a snapshot at which a start saves. */
const SAVE_INTERVAL_MS = 600_000;
/** The size of the new user entries that causes an attempt, unless the snapshot is larger. */
const MIN_UNSAVED_BYTES = 4 << 20;
/** The size that each entry counts in addition, because a small one also takes time to apply. */
const ENTRY_OVERHEAD_BYTES = 100;
/** The time for which `saveSnapshot` and the first save wait for the save of another replica. */
const MAX_WAIT_MS = 60_000;
/** The interval at which the first save checks whether another replica has saved instead. */
const FIRST_SAVE_RETRY_MS = 100;
/** The number of times that a save tries to get its first head ahead of the trims. */
const MAX_CONFIRM_ATTEMPTS = 5;

/** UTF-8 would replace half of a surrogate pair, so `restore` would get another string. */
const SNAPSHOT_RULE: Rule = {
  expected: "a Uint8Array, or a string without half of a surrogate pair",
  accepts: (value) => (typeof value === "string" ? value.isWellFormed() : DATA.accepts(value)),
};

/** The parts of a replica that its saver uses. */
export interface SaverDependencies {
  readonly name: string;
  readonly store: SnapshotStore;
  readonly clock: Clock;
  /** Aborted when the replica stops. */
  readonly stopped: AbortSignal;
  /** Calls `select` once the state includes every committed command. */
  readonly read: <T>(select: () => T) => Promise<T>;
  /** Returns the index of the last entry that the state includes. */
  readonly appliedIndex: () => LogIndex;
  /** Returns the result of the definition's `snapshot` for the current state. */
  readonly snapshot: () => SnapshotData;
}

/** The work of a save under the lock. It gets the head in the store, and returns the new one. */
type Save = (head: SnapshotHead | null, fence: KvWriteOptions) => Promise<SnapshotHead>;

/** Saves the snapshots of one replica. */
export class SnapshotSaver {
  readonly #deps: SaverDependencies;
  /** The newest snapshot that this replica has loaded, saved or seen. */
  #known: SnapshotHead | null;
  /** The hash of the latest snapshot that this replica itself has loaded or written, or null. */
  #ownSha256: string | null;
  /** The size of the latest snapshot of this replica, even if it could not be saved. */
  #snapshotBytes: number;
  /** Whether the replica has applied any command. */
  #hasCommand = false;
  /** An upper bound for the index of the last command that the state includes. */
  #lastCommandIndex: LogIndex;
  /** The size of the user entries since the last attempt began, with their overhead. */
  #unsavedBytes = 0;
  /** Aborted to end the wait for the next attempt. */
  #due = new AbortController();

  /**
   * @param loaded - The snapshot from which the replica starts, if any.
   * @param index - The index of the last entry that the replica's first state includes.
   */
  constructor(deps: SaverDependencies, loaded: SnapshotHead | null, index: LogIndex) {
    this.#deps = deps;
    this.#known = loaded;
    this.#ownSha256 = loaded?.sha256 ?? null;
    this.#snapshotBytes = loaded?.bytes ?? 0;
    this.#lastCommandIndex = index;
    onAbort(deps.stopped, () => this.#due.abort());
  }

  /** Counts a user entry. Other entries than commands count too, because a start reads them. */
  handleEntry(index: LogIndex, bytes: number, isCommand: boolean): void {
    if (isCommand) this.#lastCommandIndex = index;
    this.#hasCommand ||= isCommand;
    this.#unsavedBytes += bytes + ENTRY_OVERHEAD_BYTES;
    const dueBytes = Math.max(MIN_UNSAVED_BYTES, this.#snapshotBytes, this.#known?.bytes ?? 0);
    if (this.#unsavedBytes >= dueBytes && !this.#due.signal.aborted) this.#due.abort();
  }

  /**
   * Completes a save that is due, because the program may end soon, and then starts the automatic
   * saves. Call it once the replica has caught up. It waits for another saver only while no head is
   * confirmed.
   *
   * @returns False if the replica must start again from a first snapshot that is unconfirmed, or
   *   that another one has saved. The states differ if the two had different values of `from`.
   * @throws If the first save fails, unless the state machine already has commands or a head. Any
   *   other failed save causes a warning.
   */
  async start(options: CallOptions): Promise<boolean> {
    const { name, clock, stopped } = this.#deps;
    const interruption = new AbortController();
    const { signal } = interruption;
    const removers = [stopped, options.signal].map((each) =>
      onAbort(each, () => interruption.abort()),
    );
    // The clock of the saver may have been ahead.
    const isRecent = Math.abs(clock.wallMs() - (this.#known?.timeMs ?? 0)) < SAVE_INTERVAL_MS;
    const waitMs = options.timeoutMs ?? MAX_WAIT_MS;
    try {
      if (this.#known === null) {
        const head = await this.#saveUntil(() => true, waitMs, signal);
        if (!isConfirmed(head) || head.sha256 !== this.#ownSha256) return false;
      } else if (!isConfirmed(this.#known)) await this.#saveUntil(isConfirmed, waitMs, signal);
      else if (this.#due.signal.aborted || !isRecent) await this.#attempt(0, signal);
    } catch (error) {
      if (signal.aborted) throw error;
      if (this.#known === null && !this.#hasCommand) throw firstSaveFailedError(name, error);
      if (!isConfirmed(this.#known) || !isRaftError(error, "LOCK_BUSY")) this.#warn(error);
    } finally {
      for (const remove of removers) remove();
    }
    void this.#run();
    return true;
  }

  /** Saves a snapshot with every command that was committed before, and returns its index. */
  async save(): Promise<LogIndex> {
    const write: Save = (head, fence) => this.#write(head, fence);
    return (await this.#withLock(write, MAX_WAIT_MS, this.#deps.stopped)).index;
  }

  /**
   * Makes or completes the first save, unless a head that `suffices` appears otherwise. It does not
   * queue for the lock, because it would then also wait for the saves that follow the first one.
   *
   * @returns The head that suffices, whoever has saved it.
   */
  async #saveUntil(
    suffices: (head: SnapshotHead) => boolean,
    waitMs: number,
    signal: AbortSignal,
  ): Promise<SnapshotHead> {
    const { store, clock } = this.#deps;
    for (const deadlineMs = clock.monotonicMs() + waitMs; ;) {
      try {
        // The attempt returns the head of another replica if that was faster.
        const head = await this.#attempt(0, signal);
        if (suffices(head)) return head;
      } catch (error) {
        const head = (await store.readHead({ signal }).catch(ignoreRaftError))?.head;
        if (head && suffices(head)) return (this.#known = head);
        const isBusy = isRaftError(error, "LOCK_BUSY") || isRaftError(error, "BUSY");
        if (!isBusy || clock.monotonicMs() >= deadlineMs) throw error;
        await sleep(clock, FIRST_SAVE_RETRY_MS, signal);
      }
    }
  }

  /** Saves whenever a snapshot is due, until the replica stops. Never rejects. */
  async #run(): Promise<void> {
    const { clock, stopped } = this.#deps;
    while (!stopped.aborted) {
      await sleep(clock, SAVE_INTERVAL_MS, this.#due.signal);
      await this.#attempt(SAVE_INTERVAL_MS, stopped).catch((error: unknown) => this.#warn(error));
    }
  }

  /** Makes one automatic save, unless another replica has just saved, and returns the head. */
  #attempt(waitMs: number, signal: AbortSignal): Promise<SnapshotHead> {
    this.#due = new AbortController();
    this.#unsavedBytes = 0;
    return this.#withLock(
      (head, fence) => this.#saveIfNeeded(head, this.#known, fence),
      waitMs,
      signal,
    );
  }

  #warn(error: unknown): void {
    const { name, stopped } = this.#deps;
    if (stopped.aborted) return;
    const risk = isConfirmed(this.#known)
      ? ""
      : `\nThe state ${this.#known === null ? "is" : "may be"} unprotected until a save succeeds: a trim or a retention policy can delete its commands.`;
    const message = `cannot save a snapshot of state machine "${name}": ${messageOf(error)}${risk}`;
    process.emitWarning(message, "RaftSnapshotWarning");
  }

  async #withLock(save: Save, waitMs: number, signal: AbortSignal): Promise<SnapshotHead> {
    const { store } = this.#deps;
    const saveLocked = async (fence: KvWriteOptions): Promise<SnapshotHead> => {
      const { head } = await store.readHead({ signal: fence.signal });
      if (head === null) this.#known = null;
      const saved = await save(head, fence);
      const needsCheck = !isConfirmed(head) && saved !== head;
      return needsCheck ? this.#confirmFirst(saved, fence) : saved;
    };
    return (this.#known = await store.withLock(saveLocked, { waitMs, signal }));
  }

  /**
   * Makes sure that the leader retains the entries after a head that has replaced no confirmed one.
   *
   * A trim that the leader has planned without that head can still be on its way, but it ends
   * before the entry that wrote the head. A second head includes that entry, so it is safe from
   * such a trim. It is safe from all later ones if the first head has held the log until then.
   * Only a third write marks the head as confirmed, because the program can end before the check.
   */
  async #confirmFirst(first: SnapshotHead, fence: KvWriteOptions): Promise<SnapshotHead> {
    const { name, store } = this.#deps;
    for (let head = first, attempt = 0; attempt < MAX_CONFIRM_ATTEMPTS; attempt++) {
      const next = await this.#saveIfNeeded(head, head, fence);
      if (!(await store.isPassedByTrim(head, { signal: fence.signal })))
        return store.confirm(next, fence);
      head = next;
    }
    throw snapshotPassedError(name);
  }

  /**
   * Does the least work after which the store has a recent snapshot, and returns its head.
   *
   * @param head - The head in the store.
   * @param outdated - The head that has made this save necessary. Any other one is recent.
   */
  async #saveIfNeeded(
    head: SnapshotHead | null,
    outdated: SnapshotHead | null,
    fence: KvWriteOptions,
  ): Promise<SnapshotHead> {
    const { store, read, appliedIndex } = this.#deps;
    const [index, lastCommandIndex] = await read(
      () => [appliedIndex(), this.#lastCommandIndex] as const,
    );
    // A head beyond `index` was imported from another continuation of the log.
    const isUsable = head !== null && head.index <= index;
    if (isUsable && head.index !== outdated?.index) return head;
    // Without new commands, only the index advances, which lets the leader trim the log.
    // The snapshot must be this replica's own, so that it never vouches for a different state.
    const isCurrent = isUsable && head.index >= lastCommandIndex && head.sha256 === this.#ownSha256;
    const advanced = isCurrent ? await store.advance(head, index, fence) : null;
    return advanced ?? this.#write(head, fence);
  }

  /** Saves the state. It is read under the lock, so its index is not lower than that of `old`. */
  async #write(old: SnapshotHead | null, fence: KvWriteOptions): Promise<SnapshotHead> {
    const { store, read, appliedIndex, snapshot } = this.#deps;
    const encoded = await read(() => encode(snapshot(), appliedIndex()));
    this.#snapshotBytes = encoded.data.length;
    const head = await store.write(encoded, old, fence);
    this.#ownSha256 = head.sha256;
    return head;
  }
}

/** Copies a result of `snapshot`, because later commands may change the bytes that it returned. */
function encode(snapshot: SnapshotData, index: LogIndex): EncodedSnapshot {
  checkArgument(
    "the result of snapshot()",
    requireSynchronous("snapshot", snapshot),
    SNAPSHOT_RULE,
  );
  return { data: Buffer.from(snapshot), index, isText: typeof snapshot === "string" };
}
