/**
 * Tests the executable under a limit on address space. With the just-in-time compiler, that limit
 * makes `bun:ffi` unavailable.
 */
import { describe, expect, it } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import { createFixture, startCluster } from "../support/e2e/cluster-fixture.ts";
import { buildWithJit } from "../support/e2e/patched-build.ts";
import { freePorts } from "../bench/free-ports.ts";

const wrapper = ["sh", "-c", 'ulimit -v 2000000; exec "$0" "$@"'];

describe.skipIf(process.platform !== "linux")("a limit on address space", () => {
  it("does not affect raft lock if raft was compiled ahead of time", async ({ skip }) => {
    const fixture = await startCluster(1);
    skip(!(await fixture.mustRun(["version"])).includes("AOT"), "this executable has the JIT");
    expect(await fixture.mustRun(["lock", "a", "--", "echo", "ran"], { wrapper })).toBe("ran\n");
  });

  it("makes raft lock name the limit", async () => {
    const fixture = createFixture({ executable: buildWithJit() });
    await expectFailure(fixture, ["lock", "a", "--", "true"], 125, "ulimit -v", { wrapper });
  });

  it("keeps neither a node's servers nor nohup from working", async () => {
    const fixture = createFixture({ executable: buildWithJit() });
    // Turn off the JIT compiler as the limit does, without the risk of running out of memory.
    const options = { env: { BUN_JSC_useJIT: "0" }, wrapper: ["nohup"] };
    const port = String((await freePorts(1))[0]);
    const node = fixture.start(["up", "--id", "1", "--size", "1", "--http", port], options);
    await node.waitForLine(/http\.listening/);
    process.kill(node.pid, "SIGHUP");
    await fixture.mustRun(["send", "a", "--timeout", "20s"]);
    expect((await fetch(`http://127.0.0.1:${port}/readyz`)).status).toBe(200);
  });
});
