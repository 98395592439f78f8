/** Tests `raft lock` with processes that are hard to stop: orphans on macOS, and other users'. */

import { chownSync, copyFileSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { processStat } from "../../src/base/os/process.ts";
import {
  createFixture,
  executable,
  type ProcessFixture,
  type RunningProcess,
  startCluster,
  until,
} from "../support/e2e/cluster-fixture.ts";
import { signalProcessChain } from "../support/e2e/lock-writer.ts";
import { buildWithPatches } from "../support/e2e/patched-build.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";
import { writeExecutable } from "../support/programs.ts";

const isLinux = process.platform === "linux";
const canChangeUser = isLinux && process.geteuid?.() === 0 && Bun.which("setpriv") !== null;
if (!canChangeUser) console.warn("skipped: raft lock and other users: it needs root and setpriv");

const OTHER_UID = 61_234;
const AS_OTHER_USER = ["setpriv", `--reuid=${OTHER_UID}`, `--regid=${OTHER_UID}`, "--clear-groups"];
/** A shell command for a worker that prints its PID, and exits by itself only after two minutes. */
const WORKER = `sh -c 'trap "" TERM; echo "worker $$"; exec sleep 120'`;

const isRunning = (pid: number): boolean => !["Z", undefined].includes(processStat(pid)?.[0]);

/** Waits for the worker of `holder` to start, and returns its PID. It is killed after the test. */
async function workerOf(holder: RunningProcess): Promise<number> {
  const pid = Number((await holder.waitForLine(/^worker (\d+)$/))[1]);
  onTestFinished(() => void (isRunning(pid) && process.kill(pid, "SIGKILL")));
  return pid;
}

function revoke(fixture: ProcessFixture, name: string): Promise<string> {
  return fixture.mustRun(["kv", "delete", "--prefix", `locks/${name}/`]);
}

describe.skipIf(!isLinux)("raft lock on a system that cannot adopt orphans, such as macOS", () => {
  it("ends all processes of its command, and no others, before it gives up the lock", async () => {
    // This ps(1) also records the state that each process has when a listing begins.
    const ps = join(temporaryDirectory("ps"), "ps");
    const script = `#!/bin/sh\n/bin/ps ax -o pid,state >>"$0.log"\nexec /bin/ps "$@"\n`;
    writeExecutable(ps, script);
    const patched = buildWithPatches(
      ["src/base/os/posix/libc.ts", /IS_LINUX = .*;/, "IS_LINUX = false;"],
      ["src/base/os/posix/process-tracker.ts", /"\/bin\/ps"/, JSON.stringify(ps)],
    );
    const fixture = createFixture({ executable: patched });
    await fixture.bootstrap(1);
    const start = async (name: string, script: string, ttl = "600s") => {
      const holder = fixture.start(["lock", name, "--ttl", ttl, "--", "sh", "-c", script]);
      return { holder, worker: await workerOf(holder) };
    };
    const bystander = await start("bystander", `(${WORKER} &); sleep 120`);

    const scripts = {
      child: `${WORKER}; echo done`,
      daemon: `(setsid ${WORKER} &); sleep 120`,
      "no environment": `env -i ${WORKER}; echo done`,
      nested: `${patched} lock inner -- sh -c "(${WORKER.replaceAll(/["$]/g, "\\$&")} &); sleep 120"`,
    };
    for (const [name, script] of Object.entries(scripts)) {
      const { holder, worker } = await start(name, script);
      await revoke(fixture, name);
      await holder.waitForLine(/was lost, so the command "sh" was stopped$/);
      expect(isRunning(worker), name).toBe(false);
    }

    // SIGTERM ends only the wrapper, so this worker is an orphan when the time for SIGKILL comes.
    const expired = await start("expired", scripts["no environment"], "5s");
    expired.holder.signal("SIGSTOP");
    await fixture.mustRun(["lock", "expired", "--", "true"]);
    expect(isRunning(expired.worker)).toBe(false);
    // It was suspended before the last listing, so a slow one would not have let it run too long.
    const suspended = new RegExp(`^ *${expired.worker} T`, "m");
    expect(suspended.test(readFileSync(`${ps}.log`, "utf8"))).toBe(true);
    await expired.holder.kill();

    const unwatched = await start("unwatched", scripts.daemon);
    signalProcessChain(unwatched.holder.pid, [1], "SIGKILL");
    await unwatched.holder.waitForLine(/^warning: killed .* the watchdog/);
    expect(isRunning(unwatched.worker)).toBe(false);

    const background = await start("background", `${WORKER} &`);
    await background.holder.waitForLine(new RegExp(`still running \\(PID ${background.worker}\\)`));
    process.kill(background.worker, "SIGKILL");
    expect((await background.holder.exited).code).toBe(0);

    expect(isRunning(bystander.worker)).toBe(true);
    await revoke(fixture, "bystander");
    await bystander.holder.exited;
  }, 240_000);
});

describe.skipIf(!canChangeUser)("raft lock with a command that it may not kill", () => {
  /** Runs a worker of another user, under a raft that lacks the capability to signal it. */
  async function start(fixture: ProcessFixture, suffix: string, ...flags: string[]) {
    const script = `${AS_OTHER_USER.join(" ")} ${WORKER} ${suffix}`;
    const holder = fixture.start(["lock", "job", ...flags, "--", "sh", "-c", script], {
      wrapper: ["setpriv", "--bounding-set=-kill"],
    });
    return { holder, worker: await workerOf(holder) };
  }

  it.each(["the lock is lost", "the watchdog dies"])(
    "says that the command still runs, and exits despite --restart, if %s",
    async (fault) => {
      const fixture = await startCluster(1);
      const { holder, worker } = await start(fixture, "; echo done", "--restart");
      if (fault === "the lock is lost") await revoke(fixture, "job");
      else signalProcessChain(holder.pid, [1], "SIGKILL");
      await holder.waitForLine(new RegExp(`^error: .* is still running, .*\\(PID ${worker}\\)$`));
      await until("raft lock exits", () => !isRunning(holder.pid));
      // The worker holds the output open.
      process.kill(worker, "SIGKILL");
      expect((await holder.exited).code).toBe(125);
      expect(holder.stderrLines.join("\n")).not.toMatch(/killed|was stopped/);
    },
  );

  it("keeps the lock until the background process of a failed command has exited", async () => {
    const fixture = await startCluster(1);
    const file = join(fixture.directory, "fail");
    const suffix = `& until [ -e ${file} ]; do sleep 0.05; done; exit 3`;
    const { holder, worker } = await start(fixture, suffix, "--ttl", "5s");
    writeFileSync(file, "");
    await holder.waitForLine(/The lock "job" is held until they exit\. Stop them as root/);
    expect((await fixture.run(["lock", "job", "--no-wait", "--", "true"])).code).toBe(124);
    process.kill(worker, "SIGKILL");
    expect((await holder.exited).code).toBe(3);
    expect(holder.stderrLines.join("\n")).not.toContain("killed");
  });
});

describe.skipIf(!canChangeUser)("raft lock with sudo and its relatives", () => {
  it("refuses them for an ordinary user, and prints the command for root", () => {
    const home = temporaryDirectory("user");
    const raft = join(home, "raft");
    copyFileSync(executable, raft);
    chownSync(home, OTHER_UID, OTHER_UID);
    const env = {
      HOME: home,
      PATH: process.env["PATH"],
      RAFT_LOOPBACK: "1",
      RAFT_PEERS: "127.0.0.1",
    };
    const run = (line: string) =>
      Bun.spawnSync([...AS_OTHER_USER, raft, ...line.split(" ")], {
        env,
        cwd: home,
        timeout: 30_000,
      });
    expect(run("key new --cluster g4").exitCode).toBe(0);
    const options = `--cluster g4 --key-file ${raft}.key --peers 127.0.0.1 --no-wait`;
    for (const [command, advised = command] of [
      ["sudo backup -v", "backup -v"],
      ["doas backup", "backup"],
      ["/usr/bin/pkexec backup", "backup"],
      ["sudo -u postgres backup"],
      ["su postgres -c backup"],
    ]) {
      const { exitCode, stderr } = run(`lock job --no-wait -- ${command}`);
      expect(`${stderr}`).toContain(`sudo ${raft} lock job ${options} -- ${advised}\n`);
      expect(exitCode).toBe(125);
    }
  });

  it("runs them for root", async () => {
    const fixture = await startCluster(1);
    const fake = join(fixture.directory, "sudo");
    writeExecutable(fake, "#!/bin/sh\necho ran\n");
    expect(await fixture.mustRun(["lock", "job", "--", fake])).toBe("ran\n");
  });
});
