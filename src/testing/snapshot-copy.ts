/** Writes and loads a snapshot in memory, with the code that a replica uses. */

import { checkState } from "../client/state-machine/applier.ts";
import { captureSnapshot, SnapshotReader } from "../client/state-machine/snapshot-format.ts";
import { type StateMachine, versionOf } from "../client/state-machine/types.ts";

const CHUNK_BYTES = 4_096;

/**
 * Returns the state that a replica would load from a snapshot of `state`.
 *
 * @param interrupt - Called once while the values of `definition.snapshot` are being encoded,
 *   because a replica applies commands between the chunks of a large snapshot.
 * @throws If the snapshot is not plain data, or if a function of the definition throws.
 */
export function copyThroughSnapshot<State extends object>(
  definition: StateMachine<State, never, unknown>,
  state: State,
  interrupt?: () => void,
): State {
  const writer =
    interrupt === undefined
      ? definition
      : { snapshot: () => interrupted(definition.snapshot!(state), interrupt) };
  const reader = new SnapshotReader(definition, versionOf(definition));
  for (const chunk of captureSnapshot(writer, state, CHUNK_BYTES)) reader.add(chunk);
  return checkState("restore()", reader.finish());
}

/**
 * Yields `values`, and calls `interrupt` after the first object, or else at the end. A replica
 * encodes everything up to that object without a pause, unless the values before it fill a chunk.
 */
function* interrupted(values: Iterable<unknown>, interrupt: () => void): Generator {
  let isPending = true;
  // Copy an array, as `captureSnapshot` does.
  for (const value of Array.isArray(values) ? values.slice() : values) {
    yield value;
    if (!isPending || typeof value !== "object" || value === null) continue;
    isPending = false;
    interrupt();
  }
  if (isPending) interrupt();
}
