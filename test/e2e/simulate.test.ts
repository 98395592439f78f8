/** `raft simulate`, as a student types it. */
import { expect, it } from "vitest";
import { refused, world } from "./harness.ts";

/** What the command prints; all of it goes well. */
const simulate = (typed: string) => world().must(["simulate", ...typed.split(" ")]);

it("tells founding, an election and entries, and ends with verdict and seed", async () => {
  const told = await simulate("--seed 5");
  expect(told).toMatch(/^ +0\.000 {2}node 1 starts$/m);
  expect(told).toMatch(/node \d leads in term 1: elected in term 1 by nodes \d and \d$/m);
  expect(told).toMatch(/client: "entry 10" is acknowledged: index 11 of term 1, on the disks/);
  expect(told).toContain("10 of 10 entries acknowledged; every node holds the same log");
  expect(told).toContain("no invariant was broken");
  expect(told).toMatch(/^again: \S+ simulate --seed 5$/m);
});

it("prints a run again, byte for byte, whose seed was chosen or told; another one differs", async () => {
  const typed = "--crash 2 --partition 2 --loss 10% --trace --seed";
  const [first, second, other] = await Promise.all(
    [11, 11, 12].map((n) => simulate(`${typed} ${n}`)),
  );
  expect(second).toBe(first);
  expect(other).not.toBe(first);
  const unnamed = await simulate("--duplicate 0.2 --reorder 7.5%");
  const again = /again: \S+ simulate (.*)$/m.exec(unnamed)?.[1] ?? "";
  expect(again).toContain("--duplicate 0.2 --reorder 7.5% --seed ");
  expect(await simulate(again)).toBe(unnamed);
});

it("shows every message of an election with --trace", async () => {
  const told = await simulate("--seed 5 --entries 1 --trace");
  expect(told).toMatch(/\d -> \d {2}preVote {2}term 1 {2}last 0 of term 0$/m);
  expect(told).toMatch(/\d -> \d {2}voteReply {2}term 1 {2}granted$/m);
  expect(told).toMatch(/\d -> \d {2}append {2}term 1 {2}2 {2}commit 1$/m);
  expect(told).toMatch(/\d -> \d {2}appendReply {2}term 1 {2}has 2$/m);
});

it.each([1, 2, 3])(
  "shows a leader that is cut off, and the one after it (seed %i)",
  async (seed) => {
    const told = await simulate(`--partition 3 --entries 60 --seed ${seed}`);
    expect(told).toContain("is cut off from the other nodes");
    expect(told).toContain("60 of 60 entries acknowledged");
  },
);

it("gives one object with --json", async () => {
  const verdict: unknown = JSON.parse(await simulate("--seed 5 --json"));
  const run = { seed: 5, nodes: 3, acknowledged: 10, lastIndex: 11 };
  expect(verdict).toMatchObject({ ...run, sound: true, violations: [] });
});

it.each([
  ["--loss 110%", "--loss 110%: this is a part of all, such as 10% or 0.1"],
  ["--nodes 0", "--nodes 0: a number here is 1 to 9"],
  ["--crash often", "--crash often: a number here is 0 to 1000"],
  ["--nodes 1 --partition 1", "--partition: a single node cannot be cut off"],
])("refuses %s and says why", async (typed, why) => {
  await refused(world(), ["simulate", ...typed.split(" ")], 2, why);
});
