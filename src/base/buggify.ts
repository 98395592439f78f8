/** Places in production code that may do something legal but unusual, which in practice happens too
 *  seldom to be tested: one record to a batch, a new segment before its time, "busy". Only a
 *  simulation says yes; everywhere else `buggify` is one comparison with null, and false. */

export type BuggifySite =
  /** The next batch holds one record only. */
  | "small batch"
  /** The next batch begins a new segment. */
  | "early segment"
  /** A segment is read just as far as needed. */
  | "short read"
  /** What goes through a segment in steps rests after next to nothing. */
  | "short step"
  /** An append, or an answer for a repair, carries one record only. */
  | "small append"
  /** A follower that is behind is sent next to nothing while others commit. */
  | "slow catch-up"
  /** A client's entries are refused as if too many waited. */
  | "busy append"
  /** The same for a read. */
  | "busy read"
  /** A leader hands over without a reason. */
  | "yield"
  /** What is done with at the front of a queue is dropped at once. */
  | "early trim"
  /** Memory of the wire is gone as soon as its time is over, however small it is. */
  | "free small";

type Decide = (site: BuggifySite) => boolean;

let decide: Decide | null = null;

/** Whether to do the unusual thing here, this time. */
export function buggify(site: BuggifySite): boolean {
  return decide !== null && decide(site);
}

/** Who decides from now on; null: never. For tests alone. */
export function setBuggify(decider: Decide | null): void {
  decide = decider;
}
