/** Tests that clusters with one key and different names stay apart, even with listed peers. */
import { describe, expect, it } from "vitest";
import { freePorts } from "../bench/free-ports.ts";
import { expectFailure } from "../support/e2e/assertions.ts";
import { createFixture } from "../support/e2e/cluster-fixture.ts";

/** Starts a one-node cluster with a key. `trial` has the options that reach it as "trial". */
async function startRealCluster() {
  const fixture = createFixture({ env: { RAFT_KEY_FILE: "raft.key" } });
  const [port, otherPort] = await freePorts(2);
  await fixture.mustRun(["key", "new", "--key-file", "raft.key"]);
  await fixture.bootstrap(1, "--port", `${port}`);
  await fixture.mustRun(["kv", "put", "color", "blue"]);
  const trial = ["--cluster", "trial", "--peers", `127.0.0.1:${port},127.0.0.1:${otherPort}`];
  return { fixture, trial, otherPort: `${otherPort}` };
}

describe("a process that has a cluster's key and addresses, but another name", () => {
  it("cannot reach that cluster if it is a command", async () => {
    const { fixture, trial } = await startRealCluster();
    const clear = ["kv", "clear", "--yes", "--timeout", "2s", ...trial];
    await expectFailure(fixture, clear, 3, 'cannot reach cluster "trial"');
    expect(await fixture.mustRun(["kv", "get", "color"])).toBe("blue\n");
  });
});
