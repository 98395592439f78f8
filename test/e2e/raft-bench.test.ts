/** `raft bench` against running clusters, as it is typed. */
import { expect, it } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import {
  startCluster,
  type RunningProcess,
  createFixture,
} from "../support/e2e/cluster-fixture.ts";

interface Told {
  readonly entriesPerSecond: number;
  readonly p50Us: number;
  readonly p99Us: number;
  readonly maxUs: number;
  readonly leaderChanges: number;
  readonly longestPauseUs: number;
  readonly acknowledged: number;
  readonly firstIndex: number;
  readonly lastIndex: number;
}

/** What it said, as a whole, when it ended by itself. */
async function toldBy(running: RunningProcess): Promise<Told> {
  await running.exited;
  return JSON.parse(running.stdoutLines.join("")) as Told;
}

it("measures closed and open loops of one and of many clients, beside entries of others, and verifies", async () => {
  const made = await startCluster(3);
  await made.mustRun(["send", "somebody's", "entries"]);
  let last = 3;
  for (const load of [
    "--outstanding 1",
    "--outstanding 200 --entry-size 16",
    "--clients 100",
    "--rate 300 --clients 2",
    "--outstanding 8 --entry-size 65536",
  ]) {
    const typed = ["bench", "--json", "--seconds", "0.3", ...load.split(" ")];
    const told = JSON.parse(await made.mustRun(typed)) as Told;
    expect(told, load).toMatchObject({ verified: true, interrupted: false });
    expect(told.entriesPerSecond).toBeGreaterThan(0);
    expect(told.p99Us).toBeGreaterThanOrEqual(told.p50Us);
    expect(told.p50Us).toBeGreaterThan(0);
    expect(told.firstIndex).toBeGreaterThan(last);
    expect(told.lastIndex - told.firstIndex + 1).toBe(told.acknowledged);
    last = told.lastIndex;
  }
  // People are told the same, and that the entries stay.
  const { code, stdout, stderr } = await made.run(["bench", "--seconds", "0.5"]);
  expect(code).toBe(0);
  expect(stdout).toMatch(
    /^Cluster "\S+": 1 client, 64 entries in flight, 100 bytes per entry\. Measured for 0\.5 s\.$/m,
  );
  expect(stdout).toMatch(/^ENTRIES\/S +BYTES\/S +P50 +P90 +P99 +P99\.9 +MAX$/m);
  expect(stdout).toMatch(
    /^Acknowledged, .*: \d+ entries, .*\nVerified: each acknowledged entry is in the log/m,
  );
  expect(stdout).toMatch(/remain in the log, and add \S+ [kM]B of data on each node\.$/m);
  expect(stderr).toBe(
    "Warming up...\nMeasuring...\nWaiting for the last acknowledgments...\nVerifying the log...\n",
  );
});

it("goes on while the leader is killed, ends early on Ctrl-C or when the cluster falls silent, and tells what was measured", async () => {
  const made = await startCluster(3);
  const { id, term } = await made.leader();
  const measuring = async (...flags: string[]) => {
    const running = made.start(["bench", "--json", ...flags]);
    await running.waitForLine(/^Measuring/);
    return running;
  };
  const killed = await measuring("--seconds", "3", "--rate", "200");
  await made.node(id).kill();
  const told = await toldBy(killed);
  expect(told).toMatchObject({ verified: true, unsent: 0 });
  // All that was due meanwhile waited, not only the one entry that was under way.
  expect(told.p99Us).toBeGreaterThan(50_000);
  expect(told.leaderChanges).toBeGreaterThanOrEqual(1);
  expect(told.longestPauseUs).toBeGreaterThan(50_000);
  expect(told.longestPauseUs).toBeLessThanOrEqual(told.maxUs + 50_000);

  const interrupted = await measuring("--seconds", "600");
  expect(await interrupted.stop("SIGINT", 30_000)).toBe(130);
  const early = await toldBy(interrupted);
  expect(early).toMatchObject({ verified: true, interrupted: true });
  expect(early.acknowledged).toBeGreaterThan(0);

  const silent = await measuring("--seconds", "600", "--timeout", "2s");
  // Something is measured first.
  await made.mustRun(["send", "--timeout", "10s", "somebody's"]);
  await made.node((await made.leader(term)).id).kill();
  expect([3, 4, 5]).toContain((await silent.exited).code);
  const rest = await toldBy(silent);
  const error = expect.stringMatching(/^the benchmark stopped early: /);
  expect(rest).toMatchObject({ verified: false, interrupted: false, error });
  expect(rest.acknowledged).toBeGreaterThan(0);
});

it.each([
  ["--timeout 300ms", 3, /cannot reach cluster|cluster unreachable/],
  [
    "--entry-size 15 --seconds 0",
    2,
    /"15" for --entry-size: .* from 16 to 1048576[^]*"0" for --seconds: .* from 0\.1 to/,
  ],
  ["--outstanding 10 --rate 5", 2, /--outstanding and --rate/],
  [
    "--clients 10 --outstanding 9",
    2,
    /--outstanding 9 is too low, because each of the 10 clients needs at least one entry in flight/,
  ],
  ["--entry-size 65536 --outstanding 10000", 2, /exceed the limit of 64 MiB in flight/],
])("%s ends with %i and what is wrong", async (typed, code, sentence) => {
  await expectFailure(createFixture(), ["bench", ...typed.split(" ")], code, sentence);
});
