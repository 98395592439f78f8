/** Measures the work of the store in keys, so that no test depends on the speed of the machine. */

import { onTestFinished } from "vitest";
import { KeySpace } from "../../../src/kv/store/key-space.ts";

/** Counts the versions that the scans of all stores return, until the current test ends. */
export function countExaminedKeys(): { count: number } {
  const examined = { count: 0 };
  const scan = Reflect.get(KeySpace.prototype, "scan");
  KeySpace.prototype.scan = function* (...args) {
    for (const kv of scan.apply(this, args)) {
      examined.count++;
      yield kv;
    }
  };
  onTestFinished(() => void (KeySpace.prototype.scan = scan));
  return examined;
}
