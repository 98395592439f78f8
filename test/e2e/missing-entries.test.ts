/** Tests the offline commands on the data of a follower that stopped while it was catching up. */

import { describe, expect, it } from "vitest";
import { openRealDisk } from "../../src/base/os/real-disk.ts";
import { encodeTrim } from "../../src/formats/control-command.ts";
import { RECORD_KIND } from "../../src/formats/record.ts";
import { LOG_LIMITS } from "../../src/storage/types.ts";
import { createNodeDirectory } from "../support/cli/node-directory.ts";
import { createFixture } from "../support/e2e/cluster-fixture.ts";
import {
  appendAndFlush,
  createLogFixture,
  createTestStorage,
  drainMicrotasks,
  flushAll,
  MEMBER_IDENTITY,
  nextRecord,
  openTestStorage,
  startFlush,
} from "../support/storage/log-fixture.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";

/** Returns the directory of a follower that has the leader's snapshot, and `entries` after it. */
async function createFollower(entries: readonly string[]): Promise<string> {
  const { log: leader } = createLogFixture();
  for (let i = 0; i < 20; i++) await appendAndFlush(leader, 1, ["x".repeat(3_000)]);
  leader.append(nextRecord(leader, 1, [encodeTrim(20)], { kind: RECORD_KIND.trim }));
  await flushAll(leader);
  leader.markCommitted(leader.lastIndex);
  for (let tick = 0; tick < 20; tick++) {
    await drainMicrotasks();
    leader.tick(tick);
  }
  const directory = temporaryDirectory("missing");
  const disk = openRealDisk(directory, true);
  createTestStorage(disk, LOG_LIMITS);
  const { log, hardStateFile } = openTestStorage(disk, LOG_LIMITS);
  log.installSnapshot(leader.readSnapshot()!);
  await new Promise((resolve) => startFlush(log, resolve));
  for (const entry of entries) await appendAndFlush(log, 1, [entry]);
  log.close();
  hardStateFile.close();
  return createNodeDirectory(directory, MEMBER_IDENTITY);
}

const MISSING = /user entries before index (\d+) are missing, because the node was catching up/;

describe("the data of a follower that lacks old entries, and any trim that explains it", () => {
  it.each([[[]], [["newer"]]])("fails raft verify (later entries: %j)", async (entries) => {
    const fixture = createFixture();
    const { code, stdout } = await fixture.run([
      "verify",
      await createFollower(entries),
      "--cluster",
      MEMBER_IDENTITY.cluster,
    ]);
    expect([code, stdout]).toEqual([7, expect.stringMatching(MISSING)]);
  });

  it("is read by raft log --offline only from an index that it has", async () => {
    const fixture = createFixture();
    const log = ["log", "--raw", "--offline", await createFollower(["a", "b", "c", "d", "last"])];
    const { code, stdout, stderr } = await fixture.run(log);
    expect([code, stdout, stderr]).toEqual([7, "", expect.stringMatching(MISSING)]);
    expect((await fixture.run([...log, "--from", "1"])).stderr).toMatch(MISSING);
    const rest = await fixture.run([...log, "--from", MISSING.exec(stderr)![1]!]);
    expect([rest.code, rest.stdout]).toEqual([0, expect.stringMatching(/last\n$/)]);
  });

  it("is restored only with --ignore-incomplete", async () => {
    const fixture = createFixture();
    const source = await createFollower(["a", "b", "c", "d", "last"]);
    const { code, stderr } = await fixture.run(["restore", source, "--id", "1"]);
    expect([code, stderr]).toEqual([
      8,
      expect.stringMatching(/are missing[^]*--ignore-incomplete/),
    ]);
  });
});
