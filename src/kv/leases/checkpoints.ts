/**
 * Defines when a leader writes checkpoints for the leases.
 *
 * A renewal normally changes only a timer in the leader's memory, so a new leader cannot know when
 * a lease was last renewed. If each leader gave every lease its full TTL, frequent elections would
 * keep the lease of a dead holder forever (etcd-io/etcd#9888).
 *
 * A leader therefore records in the log for how long it has waited for the leases that it has
 * inherited, and the next leader continues from that age. The first renewal that the leader
 * receives ends this for a lease, so a cluster without elections writes no checkpoint.
 */

/** The time until a leader's first checkpoint. A shorter leadership does not age a lease. */
const FIRST_CHECKPOINT_MS = 250;

/**
 * Returns the time at which the next checkpoint is due. The intervals double, so a leader writes
 * few checkpoints and still records at least half of its time. Both times are in milliseconds
 * since the leader took over the leases.
 *
 * @param previousMs - The time of this leader's previous checkpoint, or 0 before the first.
 */
export function nextCheckpointMs(previousMs: number): number {
  return Math.max(2 * previousMs, FIRST_CHECKPOINT_MS);
}
