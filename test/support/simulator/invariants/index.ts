/** All invariants: those of the Raft paper, and those about this code. */

import type { Invariant } from "./invariant.ts";
import * as implementation from "./implementation.ts";
import * as paper from "./paper.ts";

export const INVARIANTS: readonly Invariant[] = [
  ...Object.values(paper),
  ...Object.values(implementation),
];
