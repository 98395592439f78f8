/** `raft status` and `raft stop`, of nodes that stand still and of those that were stopped. */
import { expect, it } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import { startCluster, sleep, until } from "../support/e2e/cluster-fixture.ts";

it("a node that stood still says why, and for how long", async () => {
  const made = await startCluster(3);
  const node = made.node(1);
  const said =
    /unresponsive for [\d.]+ s, which is long enough to trigger an election\n.*process was suspended/;
  // In its first seconds it says nothing of pauses.
  await until("its log says why", async () => {
    await node.pause();
    await sleep(1_000);
    node.resume();
    await sleep(500);
    return said.test(node.lines.join("\n"));
  });
  const { nodes: rows } = await (await made.client()).status();
  expect(rows.find(({ id }) => id === 1)?.longestPauseMs).toBeGreaterThan(800);
});

it("a leader that the others have left in order has no quorum, and who stops them is told", async () => {
  const made = await startCluster(3);
  const [leader, first = 0, second = 0] = await made.roles();
  expect(JSON.parse(await made.mustRun(["stop", String(first), "--json"]))).toEqual({
    id: first,
    ids: [first],
    killed: false,
    remainingVoters: [leader, second].toSorted((a, b) => a - b),
    quorum: 2,
    quorumLost: false,
  });
  await made.runUntil(["status", "--check"], 6);
  const taken = await made.run(["stop", String(second)]);
  expect(taken.code).toBe(0);
  expect(taken.stderr).toMatch(
    new RegExp(
      `^Stopped node ${second}\\.\nwarning: the cluster has lost its quorum\n  No acknowledged entries are lost.*\n` +
        `  Node ${second} was shut down at \\S+\n.* on \\S+ \\(127\\.0\\.0\\.1\\):\n +\\S+raft up --id ${second}.*\n  Node ${first} was shut down .*\n.*\n.*\n$`,
    ),
  );
  const shown = await made.run(["status", "--check"]);
  expect(shown.code).toBe(4);
  expect(shown.stdout).toMatch(
    /^no (quorum|leader): .* no quorum as seen from this machine \(1 of 3 voters available, 2 needed\)/m,
  );
  const again = new RegExp(
    `error: node ${second} was shut down at \\d\\d:\\d\\d:\\d\\d, so it cannot respond`,
  );
  await expectFailure(made, ["stop", String(second)], 4, again);
});
