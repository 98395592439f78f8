/** Measures the work of the store in keys, so that no test depends on the speed of the machine. */

import { onTestFinished } from "vitest";
import { KeySpace } from "../../../src/kv/store/key-space.ts";

/**
 * Counts the versions that the scans of all stores return, until the current test ends.
 * `longestRun` is the most that they have returned without a pause.
 */
export function countExaminedKeys(): { count: number; longestRun: number } {
  const examined = { count: 0, longestRun: 0 };
  let run = 0;
  const scan = Reflect.get(KeySpace.prototype, "scan");
  KeySpace.prototype.scan = function* (...args) {
    for (const kv of scan.apply(this, args)) {
      examined.count++;
      if (run === 0) queueMicrotask(() => (run = 0));
      examined.longestRun = Math.max(examined.longestRun, ++run);
      yield kv;
    }
  };
  onTestFinished(() => void (KeySpace.prototype.scan = scan));
  return examined;
}
