/** Creates data directories for commands to find. */

import { openRealDisk } from "../../../src/base/os/real-disk.ts";
import type { Identity } from "../../../src/storage/directory/identity-file.ts";
import { writeIdentity } from "../../../src/storage/directory/identity.ts";
import { FRESH_IDENTITY } from "../storage/log-fixture.ts";

/**
 * Creates the data directory of a node, containing only an identity file.
 *
 * @returns The path `directory`.
 */
export function createNodeDirectory(
  directory: string,
  identity: Pick<Identity, "cluster" | "id"> & Partial<Identity>,
): string {
  writeIdentity(openRealDisk(directory, true), { ...FRESH_IDENTITY, ...identity });
  return directory;
}
