/** Tests at the real size limits that a log and its backup hold little more than the live data. */

import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { startCluster, until } from "../support/e2e/cluster-fixture.ts";
import { freePort } from "../support/sockets.ts";

const VALUE = "x".repeat(500_000);
/** The default size limit of 256 MB, plus the segments that a cleaning cannot delete yet. */
const MAX_LOG_BYTES = 450e6;

function sizeOf(directory: string, names = readdirSync(directory)): number {
  const sizes = names.map(
    (name) => statSync(join(directory, name), { throwIfNoEntry: false })?.size ?? 0,
  );
  return sizes.reduce((sum, size) => sum + size, 0);
}

describe("an audit log beside a busy store", () => {
  it(
    "needs no trim, and its nightly backup continues in one directory",
    { timeout: 600_000 },
    async () => {
      const fixture = await startCluster(1);
      fixture.env["RAFT_TIMEOUT"] = "60s";
      const client = await fixture.client({ timeoutMs: 60_000 });
      const backup = join(fixture.directory, "backup");
      const lines: string[] = [];
      const revisions: number[] = [];
      let firstNightsFiles: string[] = [];
      for (const night of [1, 2, 3]) {
        const { index } = await client.send(`night ${night}`);
        lines.push(await fixture.mustRun(["log", "--json", "--from", String(index)]));
        await client.kv.put("doomed", `night ${night}`);
        // Write until the cluster has deleted 100 MB that the backup has not seen.
        for (let i = 0; (await client.retention()).cleanedBefore <= index + 200; i++)
          await Promise.all(
            [1, 2, 3, 4].map((key) => client.kv.put(`key ${key}`, `${i} ${VALUE}`)),
          );
        if (night === 3) await client.kv.delete("doomed");
        revisions.push((await client.kv.list({ prefix: "doomed" })).revision);
        await fixture.mustRun(["backup", "-q", backup]);
        if (night === 1) firstNightsFiles = readdirSync(backup);
      }
      await fixture.node(1).waitForLine(/log\.cleaned/);
      await until(
        "the log has shrunk",
        () => sizeOf(fixture.dataDirOf(1)) < MAX_LOG_BYTES,
        120_000,
      );
      // The backup keeps the last two copies of the log, whose sizes depend on the timing.
      expect(sizeOf(backup, firstNightsFiles)).toBeLessThan(10e6);
      expect(sizeOf(backup)).toBeLessThan(2 * MAX_LOG_BYTES);
      expect(await fixture.runUntil(["status", "--check"], 0)).not.toMatch(/warning/);
      expect(await fixture.mustRun(["retention"])).toMatch(/never deleted[^]*only user entries/);
      expect(await fixture.mustRun(["log", "--json"])).toBe(lines.join(""));
      expect(await fixture.mustRun(["verify", backup])).toMatch(/The key-value store has 4 keys/);
      const port = await freePort();
      const gateway = fixture.start(["http", String(port)]);
      const readOverHttp = async (): Promise<string> => {
        let text = "";
        for (let from = "", next = "1"; next !== from;) {
          from = next;
          const response = await fetch(`http://127.0.0.1:${port}/log?from=${from}`);
          text += await response.text();
          next = response.headers.get("Raft-Next")!;
        }
        return text;
      };
      await expect.poll(readOverHttp, { timeout: 60_000 }).toBe(lines.join(""));
      await gateway.stop();

      await fixture.node(1).stop();
      for (const directory of [backup, fixture.dataDirOf(1)])
        expect(await fixture.mustRun(["log", "--json", "--offline", directory])).toBe(
          lines.join(""),
        );
      const yesterday = ["--offline", backup, "--revision", String(revisions[1])];
      expect(await fixture.mustRun(["kv", "get", "doomed", ...yesterday])).toBe("night 2\n");

      await fixture.mustRun(["restore", backup, "--id", "2"]);
      await fixture.up(2).ready();
      expect(await fixture.mustRun(["log", "--json"])).toBe(lines.join(""));
      expect(await fixture.mustRun(["kv", "list", "--keys-only"])).toBe(
        "key 1\nkey 2\nkey 3\nkey 4\n",
      );
    },
  );
});
