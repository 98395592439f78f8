/**
 * Tests upgrades with two real executables: the current build, and a build of the same sources with
 * a higher format version.
 */
import { cpSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { version } from "../../package.json";
import { formatToVersion, versionToFormat } from "../../src/formats/format.ts";
import { expectFailure, parseLog } from "../support/e2e/assertions.ts";
import { BackgroundWriter } from "../support/e2e/background-writer.ts";
import {
  startCluster,
  until,
  type ProcessFixture,
  createFixture,
} from "../support/e2e/cluster-fixture.ts";
import { buildWithPatches } from "../support/e2e/patched-build.ts";

/**
 * The format of the next major release. Nodes tell from its version which formats a peer can read,
 * so it must be above the current version, which rises even while the format stays.
 */
const NEXT_FORMAT = versionToFormat(version) + 1_000_000;

/**
 * Builds an executable with a higher format version. Returns a fixture that runs this executable on
 * the same cluster and data directories.
 */
function createNextRelease(current: ProcessFixture): ProcessFixture {
  const executable = buildWithPatches(
    [
      "src/formats/format.ts",
      /const CURRENT_FORMAT = [\d_]+/,
      `const CURRENT_FORMAT = ${NEXT_FORMAT}`,
    ],
    ["package.json", /"version": "[^"]+"/, `"version": "${formatToVersion(NEXT_FORMAT)}"`],
  );
  return createFixture({ executable, cluster: current.cluster, env: current.env });
}

async function isFormatRaised(fixture: ProcessFixture): Promise<boolean> {
  // A node that has just restarted shows its log only after it has heard from a leader.
  const log = await fixture.runUntil(["log", "--stale", "--all", "--json", "--node", "1"], 0);
  return parseLog(log).some(({ kind }) => kind === "format");
}

/** Returns the name and hash of each file in a data directory, except for the lock files. */
function hashFiles(directory: string): readonly (readonly [string, string])[] {
  const names = readdirSync(directory).filter((name) => !name.startsWith("lock"));
  return names.map((name) => [name, Bun.hash(readFileSync(join(directory, name))).toString()]);
}

describe("an upgrade to a release with a newer data format", () => {
  it("can be rolled back until the last node is upgraded, and then keeps old nodes out", async () => {
    const current = await startCluster(3);
    const next = createNextRelease(current);
    const writer = new BackgroundWriter(await current.client());
    const running = new Map(current.ids.map((id) => [id, current.node(id)]));
    const restart = async (id: number, release: ProcessFixture): Promise<void> => {
      expect(await running.get(id)?.stop()).toBe(0);
      running.set(id, release.up(id));
      await running.get(id)?.ready();
    };
    await restart(1, next);
    await restart(2, next);
    await restart(1, current);
    await restart(1, next);
    expect(await isFormatRaised(current)).toBe(false);
    await restart(3, next);
    await until("the cluster has raised its format", () => isFormatRaised(current));

    expect(await running.get(2)?.stop()).toBe(0);
    const before = hashFiles(current.dataDirOf(2));
    await expectFailure(
      current,
      ["up", "--id", "2"],
      8,
      `: the data requires raft ${formatToVersion(NEXT_FORMAT)} or later (UNSUPPORTED_FORMAT)\n`,
    );
    expect(hashFiles(current.dataDirOf(2))).toEqual(before);
    await next.up(2).ready();

    const newcomer = current.up(4);
    await current.runUntil(["status"], /^ *4 /m);
    await expectFailure(
      next,
      ["members", "add", "4"],
      8,
      /requires raft [\d.]+ or later; upgrade node 4/,
    );
    await newcomer.stop();
    next.up(4);
    await next.runUntil(["members", "add", "4"], 0);
    await writer.stop();
    const log = (await current.mustRun(["log", "--raw"])).trimEnd().split("\n");
    expect(log).toEqual([...writer.acknowledged.keys()]);
  });

  it("still lets raft recover read a moved data directory in the old format", async () => {
    const current = await startCluster(1);
    await current.mustRun(["send", "before"]);
    await current.node(1).stop();
    const next = createNextRelease(current);
    cpSync(current.dataDirOf(1), join(next.directory, "work", "big"), { recursive: true });
    rmSync(current.dataDirOf(1), { recursive: true });
    await next
      .up(1, "--data-dir", "big")
      .waitForLine(/no quorum without the original data of node 1/);
    expect(await next.mustRun(["status"])).toContain("recover-from-a-surviving-node");
    await next.mustRun(["recover", "--data-dir", "big", "--yes"]);
    await next.up(1, "--data-dir", "big").ready();
    await next.mustRun(["status", "--check"]);
    expect(await next.mustRun(["log", "--raw"])).toBe("before\n");
    await until("the recovered cluster has raised its format", () => isFormatRaised(next));
  });
});
