/** Tests the options and the output of `raft simulate`. */
import { describe, expect, it } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import { createFixture } from "../support/e2e/cluster-fixture.ts";

/** Runs `raft simulate` with the given options, requires it to succeed, and returns its output. */
const simulate = (commandLine: string) =>
  createFixture().mustRun(["simulate", ...commandLine.split(" ")]);

describe("raft simulate", () => {
  it("prints the bootstrap, an election and the entries, then a summary and the seed", async () => {
    const output = await simulate("--seed 5");
    expect(output).toMatch(/^ +0\.000 {2}node 1 starts$/m);
    expect(output).toMatch(
      /node \d becomes leader in term 1: received votes from nodes \d and \d$/m,
    );
    expect(output).toMatch(/acknowledgment for "koi" .*: index 11, term 1, stored on nodes /);
    expect(output).not.toMatch(/node (\d) recognizes node \1 /);
    expect(output).toContain("Entries acknowledged: 10 of 10\n");
    expect(output).toContain("All nodes have the same log, committed up to index 11.");
    expect(output).toContain("No safety property was violated.");
    expect(output).toMatch(/^To repeat this run:\n {4}\S+ simulate --seed 5$/m);
  });

  it("prints identical output for the same seed, and different output for another seed", async () => {
    const commandLine = "--crash 2 --partition 2 --loss 10% --trace --seed";
    const [first, second, other] = await Promise.all(
      [11, 11, 12].map((n) => simulate(`${commandLine} ${n}`)),
    );
    expect(second).toBe(first);
    expect(other).not.toBe(first);
    const withRandomSeed = await simulate("--duplicate 0.2 --reorder 7.5%");
    const repeatOptions =
      /To repeat this run:\n +\S+ simulate (.*)$/m.exec(withRandomSeed)?.[1] ?? "";
    expect(repeatOptions).toContain("--duplicate 0.2 --reorder 7.5% --seed ");
    expect(await simulate(repeatOptions)).toBe(withRandomSeed);
  });

  it("uses the Raft paper's RPC and field names in its --trace output", async () => {
    const output = await simulate("--seed 5 --entries 1 --trace");
    const messages = [...output.matchAll(/ \d -> \d {2}(.*)$/gm)].map(([, message]) => message);
    expect(messages).toEqual(
      expect.arrayContaining([
        "PreVote  term=1 lastLogIndex=0 lastLogTerm=0",
        "PreVote reply  term=1 voteGranted=true",
        "RequestVote  term=1 lastLogIndex=0 lastLogTerm=0",
        "RequestVote reply  term=1 voteGranted=true",
        "AppendEntries (heartbeat)  term=1 leaderCommit=1",
        "AppendEntries  term=1 prevLogIndex=1 prevLogTerm=1 entries=[2] leaderCommit=1",
        "AppendEntries reply  term=1 success=true matchIndex=2",
      ]),
    );
  });

  it("prints the type, sender and receiver of each dropped message", async () => {
    const output = await simulate("--seed 5 --entries 40 --loss 20% --trace");
    expect(output).toMatch(
      /\d -> \d {2}DROPPED \(packet loss\): AppendEntries {2}term=\d+ prevLog/,
    );
    expect(output).toMatch(/\d -> \d {2}DROPPED \(packet loss\): AppendEntries reply {2}term=/);
    expect(output).toMatch(/client -> \d {2}DROPPED \(packet loss\): client request$/m);
  });

  it("shows a partitioned leader failing to replicate its entries and later truncating them", async () => {
    const output = await simulate("--seed 1 --partition 6 --entries 120 --trace");
    const truncation =
      /node (\d) truncates its log, deleting uncommitted entries (\d+) to \d+: its entry at index \2 has term (\d+), but the leader's has term (\d+)$/m;
    expect(output).toMatch(truncation);
    const [, node, index, oldTerm, newTerm] = truncation.exec(output)!;
    expect(Number(newTerm)).toBeGreaterThan(Number(oldTerm));
    expect(output).toContain(`node ${node} becomes leader in term ${oldTerm}:`);
    expect(output).toMatch(
      new RegExp(
        `${node} -> \\d  DROPPED \\(partition\\): AppendEntries  term=${oldTerm} .* entries=\\[${index}\\b`,
      ),
    );
  });

  it.each([1, 2, 3])("acknowledges all entries despite partitions (seed %i)", async (seed) => {
    const output = await simulate(`--partition 3 --entries 60 --seed ${seed}`);
    expect(output).toContain("is partitioned from the other nodes");
    expect(output).toContain("Entries acknowledged: 60 of 60\n");
  });

  it("prints one JSON object with --json", async () => {
    const summary: unknown = JSON.parse(await simulate("--seed 5 --json"));
    const run = { seed: 5, nodes: 3, acknowledged: 10, lastIndex: 11 };
    expect(summary).toMatchObject({ ...run, safe: true, violations: [] });
  });

  it.each([
    ["--loss 110%", '"110%" for --loss: expected a fraction from 0 to 1 or a percentage'],
    ["--nodes 0", '"0" for --nodes: the number of nodes must be an integer from 1 to 9'],
    [
      "--crash often",
      '"often" for --crash: the number of crashes must be an integer from 0 to 1000',
    ],
    ["--nodes 1 --partition 1", "--partition requires at least two nodes"],
  ])("rejects an invalid option with an explanation: %s", async (commandLine, message) => {
    await expectFailure(createFixture(), ["simulate", ...commandLine.split(" ")], 2, message);
  });
});
