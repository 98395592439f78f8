/** Replaces the executable under a running consumer, which then needs a new watchdog. */

import { spawnSync } from "node:child_process";
import { copyFileSync, existsSync, readFileSync, rmSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { executable, startCluster, until } from "../support/e2e/cluster-fixture.ts";

/**
 * Runs a consumer from a copy of the executable. After one entry, replaces the copy, kills the
 * watchdog and appends the entry "second".
 */
async function replaceUnderConsumer(replacement: string) {
  const fixture = await startCluster(1);
  const client = await fixture.client({ timeoutMs: 30_000 });
  const program = join(fixture.directory, "raft");
  copyFileSync(executable, program);
  const { index } = await client.send("first");
  const command = ["sh", "-c", 'echo "$(cat) $PPID"'];
  const args = ["consume", "mailer", "--from", String(index), "--ttl", "600s", "--", ...command];
  const consumer = fixture.start(args, { program });
  const [, watchdog] = await consumer.waitForLine(/^first (\d+)$/);
  const readOffset = async () => (await client.lease("mailer"))?.offset ?? 0;
  await until("the offset is saved", async () => (await readOffset()) >= index);

  rmSync(program);
  symlinkSync(replacement, program);
  process.kill(Number(watchdog), "SIGKILL");
  await until("the watchdog is reaped", () => !existsSync(`/proc/${watchdog}`));
  await client.send("second");
  return consumer;
}

describe.skipIf(process.platform !== "linux")("a child process of raft", () => {
  it("is its parent's build although the executable was replaced", async () => {
    const consumer = await replaceUnderConsumer("/bin/false");
    const [, watchdog] = await consumer.waitForLine(/^second (\d+)$/);
    expect(readFileSync(`/proc/${watchdog}/comm`, "utf8")).toBe("lock-watchdog\n");
  });

  it("has its parent's name, and accepts only its parent's version, when run from source", () => {
    const script = `
      import * as build from "${join(import.meta.dirname, "../../src/os/same-build.ts")}";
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
