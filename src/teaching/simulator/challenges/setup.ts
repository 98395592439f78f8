/** Prepares the clusters with which the challenges begin. */

import { DEFAULT_TIMINGS } from "../../../node/types.ts";
import type { Script } from "../script.ts";
import type { EntryId } from "./scene.ts";

/** The settings of every challenge. They spare the user from having to find an exact moment. */
export const FORGIVING_TIMING = {
  // A leader without a majority steps down after the longest timeout. With a wide range, the other
  // nodes elect a leader well before that, and they rarely split their votes.
  timings: { ...DEFAULT_TIMINGS, electionMaxMs: 1_000 },
  // A message takes longer than a disk sync, so an action can come between a send and its receipt.
  linkDelayMs: 5,
} as const;

/** The first entry that a client sends after `electNode1`. The challenges call it "ant". */
export const ANT: EntryId = { index: 2, term: 1 };

/** Makes node 1 the leader of term 1 in a healthy cluster, in which node 2 would time out first. */
export async function electNode1(script: Script): Promise<void> {
  script.favor(1);
  await script.untilLeader(1, 1);
  script.favor(2);
  await script.untilCommitted(1);
  await script.untilHeartbeat();
}
