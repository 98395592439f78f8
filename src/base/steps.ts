/** Divides long work into steps, between which the caller can serve other requests. */

/** A computation that yields after each step of at most a few milliseconds. */
export type Steps<Result> = Generator<void, Result, void>;

/**
 * Executes all steps without a pause and returns the result. This blocks the event loop, so a
 * running node must not call it.
 */
export function runToCompletion<Result>(steps: Generator<unknown, Result, void>): Result {
  for (;;) {
    const step = steps.next();
    if (step.done) return step.value;
  }
}

/** Returns a sorted copy, by a stable merge sort that handles `stepItems` items in each step. */
export function* sortInSteps<Item>(
  items: readonly Item[],
  compare: (a: Item, b: Item) => number,
  stepItems: number,
): Steps<Item[]> {
  if (items.length <= stepItems) return items.toSorted(compare);
  const middle = items.length >>> 1;
  const left = yield* sortInSteps(items.slice(0, middle), compare, stepItems);
  const right = yield* sortInSteps(items.slice(middle), compare, stepItems);
  const merged: Item[] = [];
  for (let l = 0, r = 0; merged.length < items.length;) {
    if (merged.length % stepItems === 0) yield;
    const isLeft = r === right.length || (l < left.length && compare(left[l]!, right[r]!) <= 0);
    merged.push(isLeft ? left[l++]! : right[r++]!);
  }
  return merged;
}
