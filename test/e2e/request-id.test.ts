/**
 * Tests that a retry with a chosen request ID appends nothing after the session table overflows.
 */
import { describe, expect, it } from "vitest";
import { MAX_SESSIONS } from "../../src/storage/state/session-table.ts";
import { parseLog } from "../support/e2e/assertions.ts";
import { startCluster } from "../support/e2e/cluster-fixture.ts";

describe("raft send --request-id", () => {
  it("accepts an ID of 1,000 characters for standard input, and refuses a longer one", async () => {
    const fixture = await startCluster(1);
    const send = (length: number) =>
      fixture.run(["send", "-", "--request-id", "i".repeat(length)], { stdin: `${length}\n` });
    await send(1_000);
    expect((await send(1_001)).stderr).toContain("--request-id must have at most 1000 characters");
    expect(await fixture.mustRun(["log", "--raw"])).toBe("1000\n");
  });

  it("returns the original index after more IDs than the table holds, and after a restart", async () => {
    const fixture = await startCluster(1);
    const command = ["send", "paid", "--request-id", "order-17", "--json", "--timeout", "20s"];
    const [first] = parseLog(await fixture.mustRun(command));
    const client = await fixture.client({ timeoutMs: 60_000 });
    let sent = 0;
    const sendOthers = async (): Promise<void> => {
      while (sent <= MAX_SESSIONS) await client.send("x", { requestId: `other-${sent++}` });
    };
    await Promise.all(Array.from({ length: 256 }, sendOthers));
    // Start a new segment, so that the restart does not replay the eviction.
    for (let i = 0; i < 6; i++) await client.send(new Uint8Array(2_000_000));
    const original = [{ index: first!.index, duplicate: true }];
    expect(parseLog(await fixture.mustRun(command))).toMatchObject(original);
    await fixture.node(1).kill();
    fixture.restart(1);
    expect(parseLog(await fixture.mustRun(command))).toMatchObject(original);
  });
});
