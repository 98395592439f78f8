/** Tests the executable under a limit on address space, which makes `bun:ffi` unavailable. */
import { describe, expect, it } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import { createFixture } from "../support/e2e/cluster-fixture.ts";
import { freePorts } from "../bench/free-ports.ts";

describe.skipIf(process.platform !== "linux")("a limit on address space", () => {
  it.each([
    ["lock", 125],
    ["once", 125],
    ["consume", 8],
  ])("makes raft %s name the limit", async (command, code) => {
    const wrapper = ["sh", "-c", 'ulimit -v 2000000; exec "$0" "$@"'];
    await expectFailure(createFixture(), [command, "a", "--", "true"], code, "ulimit -v", {
      wrapper,
    });
  });

  it("keeps neither a node's servers nor nohup from working", async () => {
    const fixture = createFixture();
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
