/** Replaces the executable under `raft lock --restart`, which then needs a new watchdog. */

import { spawnSync } from "node:child_process";
import { copyFileSync, readFileSync, rmSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { executable, startCluster, until } from "../support/e2e/cluster-fixture.ts";

const source = join(import.meta.dirname, "../../src/base/os/same-build.ts");

describe.skipIf(process.platform !== "linux")("a child process of raft", () => {
  it("is its parent's build although the executable was replaced", async () => {
    const fixture = await startCluster(1);
    const program = join(fixture.directory, "raft");
    copyFileSync(executable, program);
    const command = ["sh", "-c", "echo $PPID; exec sleep 600"];
    const args = ["lock", "api", "--restart", "--ttl", "600s", "--", ...command];
    const holder = fixture.start(args, { program });
    const first = await until("the command runs", () => holder.stdoutLines[0]);

    rmSync(program);
    symlinkSync("/bin/false", program);
    process.kill(Number(first), "SIGKILL");
    const watchdog = await until("the command runs again", () => holder.stdoutLines[1]);
    expect(readFileSync(`/proc/${watchdog}/comm`, "utf8")).toBe("lock-watchdog\n");
  });

  it("has its parent's name, and accepts only its parent's version, when run from source", () => {
    const script = `
      import * as build from ${JSON.stringify(source)};
      if (process.argv.at(-1) === "child") {
        build.restoreProcessName();
        const checks = ["2.0.0", "2.0.1"].map((v) => build.checkParentBuild(v, process.env, "it"));
        console.log(JSON.stringify([fs.readFileSync("/proc/self/comm", "utf8"), ...checks]));
      } else {
        const program = { selfCommand: [process.execPath, ...process.execArgv], version: "2.0.0" };
        build.spawnSameBuild(program, ["child"], { env: {}, stdio: "inherit" });
      }`;
    const { stdout } = spawnSync(process.execPath, ["-e", script], { argv0: "/opt/raft" });
    const refusal = expect.stringContaining("replaced with raft 2.0.1 (from source)");
    expect(JSON.parse(String(stdout))).toEqual(["raft\n", null, refusal]);
  });
});
