/**
 * Lets a simulation force production code into behavior that is legal but too rare to be tested
 * otherwise, such as starting a new segment early. Outside a simulation, `buggify` costs one
 * comparison and always returns false.
 */

/** Names a point in production code at which a simulation can force unusual behavior. */
export type BuggifySite =
  /** The log writer puts only one record into its next batch. */
  | "small batch"
  /** The log writer starts a new segment file although the current one is not full. */
  | "early segment"
  /** A read from a segment file fetches no more bytes than it needs. */
  | "short read"
  /** A background scan of a segment file pauses after a minimal amount of work. */
  | "short step"
  /** An AppendEntries message or a repair response carries only one record. */
  | "small append"
  /** The leader sends a lagging follower a minimal amount of data while the others commit. */
  | "slow catch-up"
  /** The leader rejects an append as if its queue were full. */
  | "busy append"
  /** A node rejects a read as if its queue were full. */
  | "busy read"
  /** The leader transfers leadership for no reason. */
  | "needless transfer"
  /** A node never lengthens its election timeout, so that faults keep causing elections. */
  | "fixed timeout"
  /** The leader cleans all of the log that it may, however little that gains. */
  | "early cleaning"
  /** The leader revokes the lease of a put as soon as its key is gone. */
  | "early revocation"
  /** A queue discards its finished items immediately. */
  | "early discard"
  /** The transport releases even a small buffer as soon as its lifetime ends. */
  | "free small buffer";

type Decide = (site: BuggifySite) => boolean;

let decide: Decide | null = null;

/** Reports whether the caller should take its unusual path this time. False in production. */
export function buggify(site: BuggifySite): boolean {
  return decide !== null && decide(site);
}

/** Installs the function that answers `buggify`, or removes it if null. Only tests call this. */
export function setBuggify(decider: Decide | null): void {
  decide = decider;
}
