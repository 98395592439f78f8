/**
 * Tests that `raft log --follow` prints every entry once and in order, even if the leader changes.
 */
import { describe, expect, it } from "vitest";
import { startCluster, until } from "../support/e2e/cluster-fixture.ts";

const ENTRIES = 1_500;

describe("raft log --follow", () => {
  it("prints every entry once and in order across a leadership transfer and a leader crash", async () => {
    const fixture = await startCluster(3);
    await fixture.mustRun(["send", "0"]);
    const followers = [[], ["--node", "2"]].map((flags) =>
      fixture.start(["log", "--follow", "--raw", ...flags]),
    );
    for (const follower of followers) await follower.waitForLine(/^0$/);
    const client = await fixture.client({ timeoutMs: 20_000 });
    for (let number = 1; number < ENTRIES; number++) {
      await client.send(String(number));
      // A transfer is abandoned after one election timeout, which a busy machine can exceed.
      if (number === 500) await fixture.runUntil(["transfer-leader"], 0);
      if (number === 1_000) {
        const { id } = await fixture.leader();
        await fixture.node(id).kill();
        if (id === 2) fixture.restart(2);
      }
    }
    const expected = Array.from({ length: ENTRIES }, (_, number) => String(number));
    for (const follower of followers) {
      await until("the last entry is printed", () => follower.stdoutLines.length >= ENTRIES);
      expect(follower.stdoutLines).toEqual(expected);
      expect(await follower.stop("SIGINT")).toBe(130);
    }
  });

  it("continues from the last N entries (-n N) to new entries without skipping any", async () => {
    const fixture = await startCluster(1);
    const client = await fixture.client({ timeoutMs: 20_000 });
    // Append more data than fits into one read response.
    const longEntry = "x".repeat(16_000);
    for (let half = 0; half < 2; half++)
      await client.send(Array.from({ length: 60 }, () => longEntry));
    const follower = fixture.start(["log", "-f", "-n", "100", "--json"]);
    let last = 0;
    while (follower.stdoutLines.length < 300) last = (await client.send(longEntry)).index;
    await follower.waitForLine(new RegExp(`^{"index":${last},`));
    const indexes = follower.stdoutLines.map((line) => Number(/"index":(\d+)/.exec(line)?.[1]));
    expect(indexes[0]).toBeGreaterThan(21);
    expect(indexes).toEqual(indexes.map((_, i) => (indexes[0] ?? 0) + i));
  });
});
