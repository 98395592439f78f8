/** Creates temporary directories that are deleted after a test or a suite. */

import { mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { onTestFinished } from "vitest";

type CleanupHook = (remove: () => void) => void;

/**
 * Creates an empty temporary directory and returns its path.
 *
 * @param label - A word to include in the directory's name, which identifies the test if the
 *   directory is ever left over.
 * @param registerCleanup - The hook that deletes the directory. The default deletes it after the
 *   current test. Pass `afterAll` to keep the directory for the whole suite.
 */
export function temporaryDirectory(
  label: string,
  registerCleanup: CleanupHook = onTestFinished,
): string {
  // On macOS, the path of the temporary directory contains a symbolic link.
  const directory = mkdtempSync(join(realpathSync(tmpdir()), `raft-${label}-`));
  registerCleanup(() => rmSync(directory, { recursive: true, force: true, maxRetries: 5 }));
  return directory;
}
