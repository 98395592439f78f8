/** Steps. */

/** Work that grows with the data, cut into steps.
 *
 *  Followers wait a quarter of a second for their leader, and to read and check a segment of 32 MiB
 *  takes a node longer than that. So whatever goes through a segment is a generator that rests
 *  behind each step: a running node takes one a turn, and a start takes all of them at once. */
export type Steps<T> = Generator<void, T, void>;

/** Of the log, in one step: a few milliseconds at most. */
export const STEP_BYTES = 65_536;

/** All steps at once: for a start, and whoever looks at files that no node writes to. */
export function runToCompletion<T>(steps: Generator<unknown, T, void>): T {
  for (;;) {
    const step = steps.next();
    if (step.done === true) return step.value;
  }
}
