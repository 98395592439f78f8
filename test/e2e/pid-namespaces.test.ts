/** Commands never signal or name a process by a PID that is only valid in another PID namespace. */
import { spawn, spawnSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import {
  startCluster,
  until,
  type ProcessFixture,
  createFixture,
} from "../support/e2e/cluster-fixture.ts";

/** Runs a command as PID 1 of a new PID namespace. */
const CONTAINER = ["unshare", "--pid", "--fork", "--mount-proc", "--kill-child"];
const hasNamespaces = spawnSync("unshare", [...CONTAINER.slice(1), "true"]).status === 0;
if (!hasNamespaces) console.warn("skipped: PID namespaces (needs root and unshare)");

async function suspend(pid: number): Promise<void> {
  process.kill(pid, "SIGSTOP");
  const isSuspended = () => /\) T /.test(readFileSync(`/proc/${pid}/stat`, "utf8"));
  await until("the node is suspended", isSuspended);
}

/**
 * Starts an unrelated process and writes its PID to node 1's lock file, to imitate a PID collision.
 */
function startBystander(fixture: ProcessFixture) {
  const bystander = spawn("sleep", ["600"]);
  onTestFinished(() => void bystander.kill("SIGKILL"));
  const path = join(fixture.dataDirOf(1), "lock.holder");
  const holder = JSON.parse(readFileSync(path, "utf8")) as object;
  writeFileSync(path, JSON.stringify({ ...holder, pid: bystander.pid }));
  return bystander;
}

describe.skipIf(!hasNamespaces)("a node in another PID namespace", () => {
  it("is identified and killed by its PID on the host, not by its PID inside the container", async () => {
    const fixture = createFixture();
    const container = fixture.start(["up", "--id", "1", "--size", "1"], { wrapper: CONTAINER });
    await container.ready();
    const children = `/proc/${container.pid}/task/${container.pid}/children`;
    const pid = Number(readFileSync(children, "utf8"));
    const bystander = startBystander(fixture);

    await expectFailure(
      fixture,
      ["wipe", "1", "--yes"],
      8,
      `is running on this machine (PID ${pid},`,
    );
    await suspend(pid);
    await expectFailure(fixture, ["up", "--id", "1"], 8, `kill -9 ${pid}\n`);
    // Some versions of unshare exit with code 1 if their child is killed.
    fixture.node(1).expectCrash(/^ended with 1: .*unshare: /);
    await fixture.mustRun(["stop", "1", "--kill", "--timeout", "1s"]);
    await container.exited;
    expect(bystander.signalCode).toBeNull();
  });

  it("is not signaled if raft stop --kill runs in a container that cannot see it", async () => {
    const fixture = await startCluster(1);
    const inside = { wrapper: CONTAINER };
    await expectFailure(fixture, ["wipe", "1", "--yes"], 8, "in another PID namespace", inside);
    await suspend(fixture.node(1).pid);
    const stop = ["stop", "1", "--kill", "--timeout", "500ms"];
    expect(await expectFailure(fixture, stop, 4, "no signal was sent", inside)).not.toContain(
      "kill -9",
    );
    expect(fixture.node(1).isRunning).toBe(true);
  });
});
