/** Tests how `raft status` and `raft stop` report suspended and stopped nodes. */
import { describe, expect, it } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import { startCluster, sleep, until } from "../support/e2e/cluster-fixture.ts";

describe("a node whose process was suspended and resumed", () => {
  it("reports in its status how long it was paused", async () => {
    const fixture = await startCluster(3);
    const node = fixture.node(1);
    const pauseWarning =
      /unresponsive for [\d.]+ s, which is long enough to trigger an election\n.*process was suspended/;
    // Suspend the node repeatedly, because a node reports no pauses in its first seconds.
    await until("the node logs the cause of the pause", async () => {
      await node.pause();
      await sleep(1_000);
      node.resume();
      await sleep(500);
      return pauseWarning.test(node.lines.join("\n"));
    });
    const { nodes: rows } = await (await fixture.client()).status();
    expect(rows.find(({ id }) => id === 1)?.longestPauseMs).toBeGreaterThan(800);
  });
});

describe("raft stop", () => {
  it("warns if stopping a node makes the cluster lose its quorum", async () => {
    const fixture = await startCluster(3);
    const [leader, first = 0, second = 0] = await fixture.roles();
    expect(JSON.parse(await fixture.mustRun(["stop", String(first), "--json"]))).toEqual({
      id: first,
      ids: [first],
      killed: false,
      remainingVoters: [leader, second].toSorted((a, b) => a - b),
      quorum: 2,
      quorumLost: false,
    });
    await fixture.runUntil(["status", "--check"], 6);
    const secondStop = await fixture.run(["stop", String(second)]);
    expect(secondStop.code).toBe(0);
    expect(secondStop.stderr).toMatch(
      new RegExp(
        `^Stopped node ${second}\\.\nwarning: the cluster has lost its quorum\n  No acknowledged entries are lost.*\n` +
          `  Node ${second} was shut down at \\S+\n +Start node ${second} again.*\n$`,
      ),
    );
    const status = await fixture.run(["status", "--check"]);
    expect(status.code).toBe(4);
    expect(status.stdout).toMatch(
      /^no (quorum|leader): .* has 1 of 3 voters available from here, but needs 2/m,
    );
    const alreadyStopped = new RegExp(
      `error: node ${second} was shut down at \\d\\d:\\d\\d:\\d\\d, so it cannot respond`,
    );
    await expectFailure(fixture, ["stop", String(second)], 4, alreadyStopped);
  });
});
