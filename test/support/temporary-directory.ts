/** A folder for one test, or for one suite. */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { onTestFinished } from "vitest";

type AtEnd = (remove: () => void) => void;

/** It goes when the test has finished, or with `afterAll` when the suite has. `what`: a word that
 *  tells whose it was, if it stays. */
export function temporaryFolder(what: string, atEnd: AtEnd = onTestFinished): string {
  const folder = mkdtempSync(join(tmpdir(), `raft-${what}-`));
  atEnd(() => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }));
  return folder;
}
