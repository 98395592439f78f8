/** What `raft lock` does when the cluster stops responding. */
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { isAlive } from "../bench/process-use.ts";
import { startCluster, until } from "../support/e2e/cluster-fixture.ts";
import { readLines } from "../support/e2e/lock-writer.ts";
import { runInTerminal } from "../support/e2e/terminal.ts";

const CTRL_S = "\u0013";

/** A script that ignores SIGTERM and appends its process ID to the file `$0`. */
const IGNORE_SIGTERM_SCRIPT = 'trap "" TERM; echo $$ >>"$0"; exec sleep 600';

describe.skipIf(process.platform !== "linux")(
  "the watchdog process that supervises a command under raft lock",
  () => {
    it("kills the command during a cluster outage, even if the terminal is blocked", async () => {
      const fixture = await startCluster(1);
      const stopped = join(fixture.directory, "stopped");
      const terminal = runInTerminal(fixture, [
        "lock",
        "stopped",
        "--ttl=5s",
        "--",
        "sh",
        "-c",
        IGNORE_SIGTERM_SCRIPT,
        stopped,
      ]);
      const pid = await until("the command runs", () => readLines(stopped)[0]);

      terminal.type(CTRL_S);
      await fixture.node(1).pause();

      await until("the command has been killed", () => !isAlive(Number(pid)));
    });

    it("kills the command during a cluster outage, even if the watchdog itself was sent SIGSTOP", async () => {
      const fixture = await startCluster(1);
      const script = "echo $PPID $$; exec sleep 600";
      const holder = fixture.start(["lock", "stopped", "--ttl=5s", "--", "sh", "-c", script]);
      const [line = ""] = await holder.waitForLine(/^\d+ \d+$/);
      const [watchdog = NaN, command = NaN] = line.split(" ").map(Number);

      process.kill(watchdog, "SIGSTOP");
      onTestFinished(() => void (isAlive(watchdog) && process.kill(watchdog, "SIGCONT")));
      await fixture.node(1).pause();

      await until("the command has been killed", () => !isAlive(command));
    });
  },
);

describe.skipIf(process.platform !== "linux")("raft lock --restart", () => {
  it("runs its command again after a cluster outage, unless the cluster was replaced", async () => {
    const fixture = await startCluster(1);
    const command = ["sh", "-c", 'echo "$RAFT_LOCK_TOKEN"; exec sleep 600'];
    const service = fixture.start(["lock", "api", "--restart", "--ttl=5s", "--", ...command]);
    await until("the command runs", () => service.stdoutLines.length === 1);

    await fixture.node(1).pause();
    await service.waitForLine(/^Waiting to acquire lock "api" again\.$/);
    fixture.node(1).resume();

    await until("the command runs again", () => service.stdoutLines.length >= 2);
    const [first = 0, second = 0] = service.stdoutLines.map(Number);
    expect(second).toBeGreaterThan(first);

    await fixture.node(1).stop();
    await fixture.mustRun(["recover", "--yes"]);
    await fixture.restart(1).ready();
    expect((await service.exited).code).toBe(125);
    expect(service.stderrLines.join("\n")).toMatch(/restored|recovered|replaced/);
  });
});
