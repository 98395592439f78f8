/** The data directory of a node: locked, named, and opened as log and hard state once there is a
 *  cluster. */

import { type Address, formatAddress, parseAddress, splitUserHost } from "../base/hosts.ts";
import { MAX_MEMBERS, diskReserveBytes } from "../base/limits.ts";
import type { ClusterId, BootstrapRecord, MonotonicMs, NodeId, WallMs } from "../base/types.ts";
import {
  corruptionText,
  goneSentence,
  heldSentence,
  identitySentence,
  noRoomSentence,
  type Refused,
  rejoinAdvice,
  UNSUPPORTED_FORMAT_ADVICE,
  unusableSentence,
  formatUnusable,
  reasonAt,
} from "../diagnostics/directory-errors.ts";
import { advice } from "../diagnostics/format.ts";
import type { Clock } from "../os/clock.ts";
import {
  type Disk,
  type DiskError,
  DiskFailure,
  type DiskSpace,
  isDiskFull,
  toDiskError,
} from "../os/disk.ts";
import { type Entropy, randomId } from "../os/entropy.ts";
import { clusterIdOf, logIdOf } from "../storage/directory/cluster-id.ts";
import { IDENTITY_FILE } from "../storage/directory/files.ts";
import {
  tryReadIdentity,
  openIdentity,
  readIdentity,
  type SuccessorMember,
  writeIdentity,
  writeIdentityAsync,
  type Identity,
} from "../storage/directory/identity.ts";
import type { acquireLock, DirectoryLock, LockHolder } from "../storage/directory/lock.ts";
import { wipeDisk } from "../storage/directory/wipe.ts";
import { listSegmentNames } from "../storage/log/file-names.ts";
import { inspectDisk } from "../storage/offline/inspect.ts";
import {
  createStore,
  type OpenedStore,
  openStore,
  type StoreOptions,
  type StoreProblem,
} from "../storage/open.ts";
import type { SpacePurpose, LogLimits } from "../storage/types.ts";
import type { ExistingState } from "./events.ts";
import { StartError } from "./start-error.ts";

/** Where data directories are. */
export interface StorageEnvironment {
  /** Throws DiskFailure where the directory cannot be written. */
  readonly lock: (path: string, holder: LockHolderInfo) => ReturnType<typeof acquireLock>;
  /** Makes the directory when missing. */
  readonly openDisk: (path: string) => Disk;
  readonly isNetworkDisk: (path: string) => boolean;
  /** Off the loop, where that takes time. Null: nobody can tell. */
  readonly queryDiskSpace: (path: string, done: (space: DiskSpace | null) => void) => void;
  readonly limits: LogLimits;
  /** Why synced bytes may not survive a power cut here; null where they do. */
  readonly syncProblem: string | null;
}

/** How often a running node looks whether its files are still there. Addresses are hints: changed
 *  ones are written then. */
const CHECK_INTERVAL_MS = 1_000;

interface DataDirectoryOptions extends Refused {
  readonly entropy: Entropy;
  readonly clock: Clock;
  /** "ana@lab-07" */
  readonly userHost: string;
  readonly storage: StorageEnvironment;
}

/** What the lock's text says; the ground adds the process. */
type LockHolderInfo = Omit<LockHolder, "pid" | "machineBootId">;

/** Locks the directory and reads whose it is. Throws StartError with a sentence (exit 7 or 8). */
export function openDataDirectory(options: DataDirectoryOptions): DataDirectory {
  const { path, storage: ground } = options;
  const sinceMs = options.clock.wallMs();
  const { user, host } = splitUserHost(options.userHost);
  const holder: LockHolderInfo = { user, host, address: "", sinceMs };
  let lock: DirectoryLock | null = null;
  let hasLog = false;
  try {
    const acquired = ground.lock(path, holder);
    if (!acquired.ok) {
      const owner = tryReadIdentity(ground.openDisk(path)) ?? options;
      throw new StartError(
        "DATA_DIR_LOCKED",
        `data directory ${path} is in use by another process`,
        {
          message: heldSentence(acquired.holder, options, owner),
        },
      );
    }
    lock = acquired.lock;
    const disk = ground.openDisk(path);
    hasLog = listSegmentNames(disk).length > 0;
    return openLocked(options, disk, lock);
  } catch (error) {
    lock?.release(true);
    if (error instanceof StartError) throw error;
    // The operating system's refusals become sentences.
    const isOutOfSpace = hasLog && error instanceof DiskFailure && isDiskFull(error);
    const text = isOutOfSpace ? noRoomSentence(error, options) : unusableSentence(path, error);
    const summary = formatUnusable(path, reasonAt(path, error));
    throw new StartError("DATA_DIR_UNUSABLE", summary, { message: text, cause: error });
  }
}

function openLocked(options: DataDirectoryOptions, disk: Disk, lock: DirectoryLock): DataDirectory {
  const { path, cluster, id } = options;
  const before = inspectDisk(disk);
  const unsupportedReason = before?.unsupportedReason ?? null;
  if (unsupportedReason !== null)
    throw new StartError("UNSUPPORTED_FORMAT", formatUnusable(path, unsupportedReason), {
      message: `${unusableSentence(path, unsupportedReason)}\n${UNSUPPORTED_FORMAT_ADVICE}`,
    });
  const opened = openIdentity(disk, {
    cluster,
    id,
    nowMs: options.clock.wallMs(),
    freshIncarnation: randomId(options.entropy),
  });
  if (!opened.ok) {
    const code = opened.problem === "unreadable" ? "DATA_CORRUPT" : "DATA_DIR_MISMATCH";
    const message = identitySentence(opened, options);
    throw new StartError(code, formatUnusable(path, opened.reason), { message });
  }
  const existingState: ExistingState | null =
    opened.fresh || before === null || before.identity === null
      ? null
      : {
          entries: before.entries ?? 0,
          createdAtMs: before.identity.createdAtMs,
          lastUsedMs: before.lastUsedMs ?? before.identity.lastUsedMs,
        };
  return new DataDirectory(options, disk, lock, opened.identity, existingState);
}

export class DataDirectory {
  /** What was here before this start; null: nothing. */
  readonly existingState: ExistingState | null;
  readonly networkDisk: boolean;
  /** The first fdatasync that was timed here, ms. */
  readonly syncMs: number;
  #identity: Identity;
  readonly #options: DataDirectoryOptions;
  readonly #disk: Disk;
  readonly #lock: DirectoryLock;
  #store: OpenedStore | null = null;
  #isClosed = false;
  /** Addresses have changed that are not written yet. */
  #isDirty = false;
  #isWriting = false;
  #nextCheckMs: MonotonicMs = 0;
  /** Null: not known. `recordBytes`: of the log then, and what segments taken since will hold. */
  #space: (DiskSpace & { readonly recordBytes: number }) | null = null;
  #isQueryingSpace = false;
  /** The segment that was written to at the last look, and which file that was (`Disk.fileId`). */
  #activeSegment: { readonly name: string; readonly file: string | null } | null = null;

  constructor(
    options: DataDirectoryOptions,
    disk: Disk,
    lock: DirectoryLock,
    identity: Identity,
    existingState: ExistingState | null,
  ) {
    this.#options = options;
    this.#disk = disk;
    this.#lock = lock;
    this.#identity = identity;
    this.existingState = existingState;
    this.networkDisk = options.storage.isNetworkDisk(options.path);
    const startMs = options.clock.monotonicMs();
    this.#save({});
    this.syncMs = options.clock.monotonicMs() - startMs;
  }

  get identity(): Identity {
    return this.#identity;
  }

  /** The previous run of this node, if it ended without a shutdown. */
  get uncleanShutdown(): { readonly startedMs: WallMs; readonly rebooted: boolean } | null {
    const crashed = this.#lock.crashedHolder;
    if (this.existingState === null || crashed?.wasNode !== true) return null;
    return { startedMs: crashed.startedMs, rebooted: crashed.rebooted };
  }

  get clusterId(): ClusterId | null {
    const { bootstrapRecord: record } = this.#identity;
    return record === null ? null : clusterIdOf(record);
  }

  /** It holds a member's log, and the members know that one by other data: it waits outside. */
  get isCopy(): boolean {
    const { member, incarnation, logIncarnation } = this.#identity;
    return !member && incarnation !== logIncarnation;
  }

  /** Once and for good; durable on return. */
  writeBootstrapRecord(record: BootstrapRecord, createdAtMs: WallMs): void {
    this.#save({ bootstrapRecord: record, createdAtMs });
  }

  /** Makes an empty log and hard state, and only then notes that this directory is a member's: from
   *  now on it never founds again, and a missing hard state is a loss. Durable on return. */
  becomeMember(record: BootstrapRecord): void {
    const created = createStore(this.#storeOptions(record, () => {}));
    if (!created.ok) throw this.#toStartError(created);
    this.#save({ member: true });
  }

  /** Opens log and hard state of a member. `onFatal`: the disk failed, nothing is tried again. */
  openStore(record: BootstrapRecord, onFatal: (text: string) => void): OpenedStore {
    const opened = openStore(this.#storeOptions(record, onFatal));
    if (!opened.ok) throw this.#toStartError(opened);
    this.#store = opened;
    return opened;
  }

  /** Durable on return. */
  writeSuccessorClusters(successorClusters: Identity["successors"]): void {
    this.#save({ successors: successorClusters });
  }

  rememberedAddresses(): readonly Address[] {
    return Object.values(this.#identity.addresses).flatMap((text) => parseAddress(text) ?? []);
  }

  /** Where that node was met last, perhaps before this start. */
  rememberedAddress(id: NodeId): Address | null {
    return parseAddress(this.#identity.addresses[id] ?? "");
  }

  /** Kept for the next start; written soon, not now. */
  rememberAddress(id: NodeId, address: Address): void {
    const text = formatAddress(address);
    if (this.#identity.addresses[id] === text) return;
    this.#identity = { ...this.#identity, addresses: { ...this.#identity.addresses, [id]: text } };
    this.#isDirty = true;
  }

  /** Records the successor cluster's node that uses a member's ID; null removes the record. Like an
   *  address, it is written within about a second. */
  rememberSuccessorMember(id: NodeId, successor: SuccessorMember | null): void {
    const known = this.#identity.successorMembers ?? [];
    const previous = known.find((member) => member.id === id) ?? null;
    if (JSON.stringify(previous) === JSON.stringify(successor)) return;
    const others = known.filter((member) => member !== previous);
    const all = successor === null ? others : [...others, successor].slice(-MAX_MEMBERS);
    this.#identity = { ...this.#identity, successorMembers: all.length > 0 ? all : undefined };
    this.#isDirty = true;
  }

  /** `port`: null when it is 7400 + ID. */
  rememberPort(port: number | null): void {
    if (this.#identity.port !== port) this.#save({ port });
  }

  /** By how much the log may still grow before this node has no room: the free space, as it was
   *  seen last, less what came since and what stays free. Infinity: nobody can tell. */
  get availableBytes(): number {
    const log = this.#store?.log;
    if (log?.acceptsEntries === false) return 0;
    if (this.#space === null) return Infinity;
    const { freeBytes, diskBytes, recordBytes } = this.#space;
    const writtenSinceBytes = Math.max(0, (log?.recordBytes ?? 0) - recordBytes);
    return Math.max(0, freeBytes - diskReserveBytes(diskBytes) - writtenSinceBytes);
  }

  /** As it was seen last; zeros: nobody can tell. */
  get space(): DiskSpace {
    const { freeBytes = 0, diskBytes = 0 } = this.#space ?? {};
    return { freeBytes, diskBytes };
  }

  /** Names the address in the lock's text. */
  recordAddressInLock(address: Address): void {
    this.#lock.updateHolder({ address: formatAddress(address) });
  }

  /** Looks once a second whether the files that are written to are still those in the directory:
   *  what goes into a removed one is on no disk, and nothing else would tell. Throws StartError.
   *  Then begins to write remembered addresses; on a full disk they wait on. */
  tick(nowMs: MonotonicMs): void {
    if (nowMs < this.#nextCheckMs) return;
    this.#nextCheckMs = nowMs + CHECK_INTERVAL_MS;
    const missingFileText = this.#describeMissingFile();
    if (missingFileText !== null) {
      const summary = formatUnusable(this.#options.path, "a file was deleted or replaced");
      throw new StartError("DATA_CORRUPT", summary, { message: missingFileText });
    }
    this.#queryDiskSpace();
    if (this.#isWriting) return;
    // A corrupt identity would prevent the next start, so it is written again from memory.
    if (!this.#isDirty && readIdentity(this.#disk)?.ok !== false) return;
    this.#isWriting = true;
    this.#isDirty = false;
    const onWritten = (error: DiskError | null): void => {
      this.#isWriting = false;
      if (error === null) return;
      if (!isDiskFull(error)) throw toDiskError(error, IDENTITY_FILE);
      this.#isDirty = true;
    };
    try {
      writeIdentityAsync(this.#disk, this.#identity, onWritten);
    } catch (error) {
      onWritten(toDiskError(error, IDENTITY_FILE));
    }
  }

  #queryDiskSpace(): void {
    const { storage: ground, path } = this.#options;
    // A network disk may take its time.
    if (this.#isQueryingSpace) return;
    this.#isQueryingSpace = true;
    ground.queryDiskSpace(path, (space) => {
      this.#isQueryingSpace = false;
      const recordBytes = this.#store?.log.recordBytes ?? 0;
      this.#space = space === null ? null : { ...space, recordBytes };
    });
  }

  /** Entries that a leader sends may take half of what stays free, for what cures a full disk
   *  stands behind them in the log. That itself may take all but the room of one segment, which the
   *  deletion needs that follows from it. */
  #canAllocate(bytes: number, unsupportedReason: SpacePurpose): boolean {
    if (this.#space === null) return true;
    const { minSegmentBytes } = this.#options.storage.limits;
    const freeBytes = this.#space.freeBytes - bytes;
    const halfReserveBytes = diskReserveBytes(this.#space.diskBytes) / 2;
    const minFreeBytes = {
      entries: Math.max(halfReserveBytes, 2 * minSegmentBytes),
      internal: minSegmentBytes,
      deletion: -Infinity,
    };
    if (freeBytes < minFreeBytes[unsupportedReason]) return false;
    // It counts at once, not when the disk is looked at next; the records that fill it not again.
    const recordBytes = this.#space.recordBytes + bytes;
    this.#space = { ...this.#space, freeBytes: Math.max(0, freeBytes), recordBytes };
    return true;
  }

  /** Null while every file is there, or nobody can tell. */
  #describeMissingFile(): string | null {
    const name = this.#store?.log.activeSegmentName;
    try {
      // Only a file that is held open keeps its number: on FAT others get new ones.
      if (this.#disk.fileId(IDENTITY_FILE, false) === null)
        return goneSentence(IDENTITY_FILE, this.#options);
      if (name === undefined) return null;
      const file = this.#disk.fileId(name, false);
      const before = this.#activeSegment?.name === name ? this.#activeSegment.file : file;
      if (file === null || file !== before) return goneSentence(name, this.#options);
      this.#activeSegment = { name, file };
    } catch (error) {
      // A disk that refuses even this fails at the next write.
      if (!(error instanceof DiskFailure)) throw error;
    }
    return null;
  }

  /** Lets go of the directory as a crash would: nothing is written. */
  abandon(): void {
    this.#unlock(false);
  }

  #unlock(isClean: boolean): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#store?.hardStateStore.close();
    if (isClean) this.#lock.release();
    else this.#lock.abandon();
  }

  /** Lets go of the directory after a start that failed. What only that start has made goes. */
  closeAfterFailedStart(): void {
    if (this.#isClosed || this.existingState !== null || this.#identity.bootstrapRecord !== null)
      return this.close();
    this.#isClosed = true;
    try {
      wipeDisk(this.#disk);
    } catch (error) {
      // What stays is a node that was never founded.
      if (!(error instanceof DiskFailure)) throw error;
    }
    this.#lock.release(true);
  }

  /** Notes the time of last use and lets go of the directory. May be called again. */
  close(): void {
    try {
      if (!this.#isClosed) this.#save({ lastUsedMs: this.#options.clock.wallMs() });
    } catch (error) {
      // A failed or full disk: nothing depends on the time of last use.
      if (!(error instanceof DiskFailure)) throw error;
    }
    this.#unlock(true);
  }

  #save(change: Partial<Identity>): void {
    this.#identity = { ...this.#identity, ...change };
    writeIdentity(this.#disk, this.#identity);
    this.#isDirty = false;
  }

  #storeOptions(record: BootstrapRecord, onFatal: (text: string) => void): StoreOptions {
    const { clock, path, storage: ground } = this.#options;
    return {
      disk: this.#disk,
      clusterId: logIdOf(record),
      incarnation: this.#identity.logIncarnation,
      bootstrapRecord: record,
      isInitialMember: record.initialMembers.some(
        ({ incarnation }) => incarnation === this.#identity.incarnation,
      ),
      nowMs: clock.monotonicMs(),
      clock: clock.monotonicMs,
      limits: ground.limits,
      canAllocate: (bytes, unsupportedReason) => this.#canAllocate(bytes, unsupportedReason),
      onFatal: ({ message }) =>
        onFatal(this.#describeMissingFile() ?? formatDiskFailure(path, message)),
    };
  }

  #toStartError(problem: StoreProblem): StartError {
    const code = problem.problem === "refused" ? "DATA_DIR_UNUSABLE" : "DATA_CORRUPT";
    const summary = formatUnusable(this.#options.path, problem.reason);
    return new StartError(code, summary, { message: this.#formatProblem(problem) });
  }

  #formatProblem({ problem, reason, file, offset }: StoreProblem): string {
    const { path, id, hints } = this.#options;
    if (problem === "refused") {
      const next = advice(
        "Do not delete any files in the data directory. After you have fixed the problem, start the node again:",
        hints.up(id),
      );
      return `cannot open the data directory ${path}: ${reason}\n${next}`;
    }
    return [
      corruptionText(path, { file, offset }, reason),
      problem === "corrupt"
        ? "The node cannot start. Nothing was changed."
        : "The node cannot start, because it might vote twice in the same term. Nothing was changed.",
      rejoinAdvice(hints.wipe(id), hints.up(id), hints.command(`members replace ${id}`)),
    ].join("\n");
  }
}

/** Explains that a node has stopped because of a disk error. */
export function formatDiskFailure(path: string, message: string): string {
  return `disk error in data directory ${path}: ${message}\nThe node has stopped. It did not acknowledge any entry that it failed to write. Check the disk before you start the node again.`;
}
