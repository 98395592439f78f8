/** Loads the snapshot of a state machine without a replica. */

import { SnapshotReader } from "../../src/client/state-machine/snapshot-format.ts";
import { FIRST_VERSION } from "../../src/protocol/state-machines.ts";

/** Returns the state in the chunks of a snapshot. */
export function restoreSnapshot<State extends object>(
  definition: ConstructorParameters<typeof SnapshotReader<State>>[0],
  chunks: Iterable<Uint8Array>,
): State {
  const reader = new SnapshotReader(definition, FIRST_VERSION);
  for (const chunk of chunks) reader.add(chunk);
  return reader.finish();
}
