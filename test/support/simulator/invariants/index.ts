/** Lists all invariants that the simulator checks. */

import type { Invariant } from "./invariant.ts";
import * as implementation from "./implementation.ts";
import * as paper from "./paper.ts";
import * as store from "./store.ts";

/** The invariants of the Raft paper, followed by the invariants of this implementation. */
export const INVARIANTS: readonly Invariant[] = [
  ...Object.values(paper),
  ...Object.values(implementation),
  ...Object.values(store),
];
