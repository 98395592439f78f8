/** Tests `raft key rotate` on a running cluster, which gets its first key and then a second one. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { startCluster } from "../support/e2e/cluster-fixture.ts";

const PREVIOUS_KEY_LINE = /^previous .*\n/m;

describe("raft key rotate", () => {
  it("changes the cluster key through rolling restarts without failing any append", async () => {
    const fixture = await startCluster(3);
    const path = join(fixture.directory, "raft.key");
    const env: Record<string, string> = {};
    let sent = 0;
    const send = () => fixture.mustRun(["send", `entry ${++sent}`], { env });
    const restartAll = async (): Promise<void> => {
      for (const id of fixture.ids) {
        await fixture.node(id).stop();
        await fixture.start(["up", "--id", String(id)], { env }).ready();
        await send();
      }
    };
    // The steps are the same for adding the first key and for replacing an existing key.
    for (let changes = 0; changes < 2; changes++) {
      const rotate = ["key", "rotate", "--key-file", path];
      const { code, stdout, stderr } = await fixture.run(rotate);
      expect([code, stdout]).toEqual([0, `${path}\n`]);
      expect(stderr).toContain(
        changes === 0 ? "clients without a cluster key" : "previous key remains valid",
      );
      expect(stderr).toMatch(
        /\n1\. Copy [^]*\n2\. Restart [^]*\n3\. Copy [^]*\n4\. Delete .*"previous"/,
      );
      expect(await fixture.mustRun(["key", "show", "--key-file", path])).toContain(
        "rotation in progress",
      );
      // The health check that `raft key rotate` suggests must work before any node has the new key.
      const [, check = ""] = /^ +\S+ (status --check.*)$/m.exec(stderr) ?? [];
      await fixture.runUntil(check.split(" "), 0);
      env["RAFT_KEY_FILE"] = path;
      await send();
      await restartAll();
      expect((await fixture.run(rotate)).code).toBe(8);
      writeFileSync(path, readFileSync(path, "utf8").replace(PREVIOUS_KEY_LINE, ""));
      await restartAll();
    }
    expect((await fixture.run(["send", "x", "--timeout", "1s"])).code).not.toBe(0);
    const log = await fixture.mustRun(["log", "--raw"], { env });
    expect(log).toBe(Array.from({ length: sent }, (_, i) => `entry ${i + 1}\n`).join(""));
  });
});
