/** Unwraps the result of an acquisition that a test expects to succeed. */

import type { AcquireResult } from "../../../src/client/leases.ts";
import type { Lease } from "../../../src/protocol/leases.ts";

/** Returns the lease that the caller has acquired, or throws if another holder has it. */
export function acquiredLease(result: AcquireResult): Lease {
  if (!result.acquired) throw new Error(`lease "${result.current.name}" was not acquired`);
  return result.lease;
}
