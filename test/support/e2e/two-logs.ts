/** Gives the nodes of a running cluster two different logs, as a rollback of two machines does. */

import { cpSync, readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { STORED_COMMIT_FILE } from "../../../src/storage/directory/files.ts";
import { expectEqualLogs } from "./assertions.ts";
import type { ProcessFixture } from "./process-fixture.ts";

/**
 * Rolls back nodes 2 and 3 of a cluster of three. All nodes then have the entry "shared", only node
 * 1 has "lost", and only the others have "later". Each entry has a key, such as "lost-key". Node 1
 * notices the difference soon after this function has returned.
 */
export async function splitLogs(fixture: ProcessFixture): Promise<void> {
  const others = [2, 3];
  const write = async (text: string): Promise<void> => {
    await fixture.mustRun(["send", text]);
    await fixture.mustRun(["kv", "put", `${text}-key`, "yes"]);
  };
  const listSegments = (directory: string): string[] =>
    readdirSync(directory).filter((name) => name.endsWith(".log"));
  const copySegments = (from: string, to: string): void => {
    for (const name of listSegments(from)) cpSync(join(from, name), join(to, name));
  };
  const snapshotOf = (id: number): string => join(fixture.directory, `snapshot-${id}`);
  const client = await fixture.client();
  await write("shared");
  await expectEqualLogs(fixture, (await client.retention()).lastIndex);
  for (const id of others) copySegments(fixture.dataDirOf(id), snapshotOf(id));
  await write("lost");
  await expectEqualLogs(fixture, (await client.retention()).lastIndex);
  // Node 1 must not restart, because only its process knows which entries are committed.
  await fixture.node(1).pause();
  for (const id of others) await fixture.node(id).kill();
  // The terms and votes stay, so that the result does not depend on the elections so far.
  for (const id of others) {
    const directory = fixture.dataDirOf(id);
    for (const name of listSegments(directory)) rmSync(join(directory, name));
    // A rollback also takes back the stored commit index, which would reveal the loss.
    rmSync(join(directory, STORED_COMMIT_FILE), { force: true });
    copySegments(snapshotOf(id), directory);
    fixture.restart(id);
  }
  await fixture.ready(others);
  await write("later");
  fixture.node(1).resume();
}
