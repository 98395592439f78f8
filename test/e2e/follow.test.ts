/** `raft log --follow`: every entry once and in order, whoever leads. */
import { expect, it } from "vitest";
import { startCluster, until } from "../support/e2e/cluster-fixture.ts";

const ENTRIES = 1_500;

it("misses nothing and repeats nothing while leaders die and hand over", async () => {
  const made = await startCluster(3);
  await made.mustRun(["send", "0"]);
  const followers = [[], ["--node", "2"]].map((where) =>
    made.start(["log", "--follow", "--raw", ...where]),
  );
  for (const follower of followers) await follower.waitForLine(/^0$/);
  const client = await made.client({ timeoutMs: 20_000 });
  for (let number = 1; number < ENTRIES; number++) {
    await client.send(String(number));
    // A transfer is abandoned after one election timeout, which a busy machine can exceed.
    if (number === 500) await made.runUntil(["transfer-leader"], 0);
    if (number === 1_000) {
      const { id } = await made.leader();
      await made.node(id).kill();
      if (id === 2) made.restart(2);
    }
  }
  const expected = Array.from({ length: ENTRIES }, (_, number) => String(number));
  for (const follower of followers) {
    await until("the last entry", () => follower.stdoutLines.length >= ENTRIES);
    expect(follower.stdoutLines).toEqual(expected);
    expect(await follower.stop("SIGINT")).toBe(130);
  }
});

it("begins with the last entries when asked to, and leaves none out that commits meanwhile", async () => {
  const made = await startCluster(1);
  const client = await made.client({ timeoutMs: 20_000 });
  // More than a page.
  const long = "x".repeat(16_000);
  for (let half = 0; half < 2; half++) await client.send(Array.from({ length: 60 }, () => long));
  const follower = made.start(["log", "-f", "-n", "100", "--json"]);
  let last = 0;
  while (follower.stdoutLines.length < 300) last = (await client.send(long)).index;
  await follower.waitForLine(new RegExp(`^{"index":${last},`), 2_000);
  const indexes = follower.stdoutLines.map((line) => Number(/"index":(\d+)/.exec(line)?.[1]));
  expect(indexes[0]).toBeGreaterThan(21);
  expect(indexes).toEqual(indexes.map((_, at) => (indexes[0] ?? 0) + at));
});
