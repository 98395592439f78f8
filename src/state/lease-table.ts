/**
 * The table of leases, which are locks, run-once jobs and consumers, and the rules for changing it.
 *
 * Each change is one log entry and is undone if that entry is truncated. The rules exist only here:
 * the leader calls `preview` and appends a change only if it would have an effect.
 *
 * The table has no timers. A lease expires when the leader appends a release entry for it
 * (node/replica/lease-manager.ts).
 */

import { partitionPoint } from "../base/lists.ts";
import type { LogIndex, WallMs } from "../base/types.ts";
import {
  type HeldLock,
  isHeldBy,
  type LeaseChange,
  type Lease,
  MAX_FINISHED_JOBS,
} from "../protocol/leases.ts";

/**
 * The limit on locks and consumers together, and separately the limit on unfinished jobs.
 *
 * If the job limit is reached, the leader first ends the job whose holder has been out of contact
 * for the longest time, and then appends the new job.
 */
const MAX_ACTIVE_LEASES = 1_024;

/** The contents of the lease table, as stored in a segment header. */
export interface LeaseSnapshot {
  /** The active leases, followed by the finished jobs in the order in which they finished. */
  readonly rows: readonly Lease[];
  /** The highest fencing token of any lease that was released, deleted or evicted. */
  readonly maxReleasedToken: LogIndex;
}

/** The snapshot of an empty lease table. */
export const NO_LEASES: LeaseSnapshot = { rows: [], maxReleasedToken: 0 };

/** The values that the entry at `index` overwrote, which `rollback` restores. */
interface LeaseUndo {
  readonly index: LogIndex;
  readonly name: string;
  readonly previous: Lease | undefined;
  /** The finished job that this entry evicted from the table, if any. */
  readonly evicted: Lease | undefined;
  readonly maxReleasedToken: LogIndex;
}

/** The leases after the last entry of the log, including uncommitted changes. */
export class LeaseTable {
  private readonly activeByName = new Map<string, Lease>();
  /** The finished run-once jobs, in the order in which they finished. */
  private finishedJobs = new Map<string, Lease>();
  private maxReleasedToken: LogIndex;
  /** The undo information of the changes that can still be rolled back, oldest first. */
  private undos: LeaseUndo[] = [];

  constructor({ rows, maxReleasedToken }: LeaseSnapshot) {
    for (const lease of rows) this.put(lease);
    this.maxReleasedToken = maxReleasedToken;
  }

  /** The locks, the consumers and the unfinished jobs. */
  get active(): Iterable<Lease> {
    return this.activeByName.values();
  }

  /**
   * Returns the lease with the given name, or undefined if there is none.
   *
   * @param upTo - The last index whose change counts, for example the commit index. It must not
   *   precede the index passed to `settle`.
   */
  get(name: string, upTo: LogIndex = Infinity): Lease | undefined {
    // Each change to a lease has an undo record with the value that it overwrote. The first change
    // after index `upTo` therefore shows what the lease was at `upTo`. Use binary search to skip to
    // that index, because after a restart there can be undo records for a whole file of the log.
    const next = this.undos
      .slice(this.countUndosUpTo(upTo))
      .find((undo) => undo.name === name || undo.evicted?.name === name);
    if (next !== undefined) return next.name === name ? next.previous : next.evicted;
    return this.activeByName.get(name) ?? this.finishedJobs.get(name);
  }

  /**
   * Reports whether `token` holds the lease, considering the entries up to `upTo` (default: all).
   */
  isHeld({ name, token }: HeldLock, upTo?: LogIndex): boolean {
    return isHeldBy(this.get(name, upTo), token);
  }

  /** Reports whether the table has reached its limit for leases of the given kind. */
  isFull(kind: Lease["kind"]): boolean {
    if (this.activeByName.size < MAX_ACTIVE_LEASES) return false;
    const isJob = kind === "once";
    return (
      [...this.active].filter((lease) => (lease.kind === "once") === isJob).length >=
      MAX_ACTIVE_LEASES
    );
  }

  /**
   * Computes the effect that `change` would have as the entry at `index`, without applying it.
   *
   * @returns The new lease, null if the change deletes the lease, or undefined if it has no effect.
   */
  preview(change: LeaseChange, index: LogIndex, timeMs: WallMs): Lease | null | undefined {
    if (change.type === "acquire") return this.previewAcquire(change, index, timeMs);
    const lease = this.get(change.name);
    // Compare the tokens so that a delayed request cannot affect the lease of a later holder.
    if (lease === undefined || lease.token !== change.token || lease.done !== null)
      return undefined;
    const { kind, holder, offset } = lease;
    switch (change.type) {
      case "release": {
        const mustDelete = kind === "once" || holder === null;
        if (change.deletes !== mustDelete) return undefined;
        return kind === "consumer" && !change.deletes
          ? { ...lease, holder: null, sinceMs: timeMs, ageMs: 0 }
          : null;
      }
      case "done": {
        const { exit, tookMs } = change;
        return kind === "once" ? { ...lease, done: { exit, tookMs } } : undefined;
      }
      case "offset": {
        const advances = offset !== null && change.offset > offset && change.offset < index;
        // Accept a consumer's new offset even if no client holds its lease, because the leader
        // itself advances the offsets of idle consumers before it trims the log.
        return advances ? { ...lease, offset: change.offset } : undefined;
      }
      case "checkpoint":
        return kind === "once" || holder === null ? undefined : { ...lease, ageMs: change.ageMs };
    }
  }

  private previewAcquire(
    change: Extract<LeaseChange, { type: "acquire" }>,
    index: LogIndex,
    timeMs: WallMs,
  ): Lease | undefined {
    const { name, kind, holder, ttlMs, afterIndex } = change;
    const lease = this.get(name);
    const isFree = lease === undefined ? !this.isFull(kind) : lease.holder === null;
    if (!isFree || (lease?.kind ?? kind) !== kind || afterIndex < this.maxReleasedToken)
      return undefined;
    const offset = lease?.offset ?? Math.min(change.offset ?? index, index);
    return {
      name,
      kind,
      holder,
      ttlMs,
      token: index,
      offset: kind === "consumer" ? offset : null,
      sinceMs: timeMs,
      done: null,
      ageMs: 0,
      live: null,
    };
  }

  /**
   * Fills the table for a backup that starts at `index` because the earlier entries were trimmed.
   * Applying the entries from `index` on then reproduces `laterLeases`.
   *
   * A lease that was acquired before `index` is added unchanged. Any other lease will be created by
   * its own entry, but a consumer is added without a holder to preserve its offset. Such consumers
   * count toward the limit from the start, so in a nearly full table a replayed acquisition can
   * fail.
   *
   * @param laterLeases - The cluster's leases at some time after `index`.
   */
  seedFromLater(laterLeases: readonly Lease[], index: LogIndex): void {
    for (const lease of laterLeases) {
      if (lease.token < index) this.put({ ...lease, live: null });
      else if (lease.kind === "consumer")
        this.put({ ...lease, token: index - 1, holder: null, ageMs: 0, live: null });
    }
  }

  /** Applies the change in the entry at `index`. An invalid or outdated change has no effect. */
  apply(change: LeaseChange, index: LogIndex, timeMs: WallMs): void {
    const { name } = change;
    const next = this.preview(change, index, timeMs);
    if (next === undefined) return;
    const { maxReleasedToken } = this;
    const lease = this.activeByName.get(name);
    this.activeByName.delete(name);
    if (next !== null) this.put(next);
    const [oldest] = this.finishedJobs.size > MAX_FINISHED_JOBS ? this.finishedJobs.values() : [];
    if (oldest !== undefined) this.finishedJobs.delete(oldest.name);
    const released = next === null || next.holder === null ? lease : oldest;
    this.maxReleasedToken = Math.max(maxReleasedToken, released?.token ?? 0);
    this.undos.push({ index, name, previous: lease, evicted: oldest, maxReleasedToken });
  }

  /** Gives every lease its full TTL again, as an effect of the entry at `index`. */
  resetAges(index: LogIndex, timeMs: WallMs): void {
    for (const { name, token, ageMs } of [...this.active])
      if (ageMs > 0) this.apply({ type: "checkpoint", name, token, ageMs: 0 }, index, timeMs);
  }

  /** Undoes the changes from `index` on, because the log was truncated. */
  rollback(index: LogIndex): void {
    while ((this.undos.at(-1)?.index ?? 0) >= index) {
      const { name, previous: lease, evicted, maxReleasedToken } = this.undos.pop()!;
      this.activeByName.delete(name);
      this.finishedJobs.delete(name);
      if (lease !== undefined) this.put(lease);
      if (evicted !== undefined)
        this.finishedJobs = new Map([[evicted.name, evicted], ...this.finishedJobs]);
      this.maxReleasedToken = maxReleasedToken;
    }
  }

  /** Discards the undo information up to `index`, because those entries will never be truncated. */
  settle(index: LogIndex): void {
    if (this.undos.length > 0) this.undos.splice(0, this.countUndosUpTo(index));
  }

  /**
   * Returns the table as it was after the entry at `index`, which must not precede the settled
   * index.
   */
  snapshotAt(index: LogIndex): LeaseSnapshot {
    const table = new LeaseTable({ rows: this.rows, maxReleasedToken: this.maxReleasedToken });
    table.undos = [...this.undos];
    table.rollback(index + 1);
    return { rows: table.rows, maxReleasedToken: table.maxReleasedToken };
  }

  private countUndosUpTo(index: LogIndex): number {
    return partitionPoint(this.undos, (undo) => undo.index <= index);
  }

  private get rows(): readonly Lease[] {
    return [...this.activeByName.values(), ...this.finishedJobs.values()];
  }

  private put(lease: Lease): void {
    (lease.done === null ? this.activeByName : this.finishedJobs).set(lease.name, lease);
  }
}
