/**
 * Tests I/O errors while a node starts. The campaign in test/chaos/campaigns/disk-faults.ts covers
 * errors in nodes that are already running.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { createFixture } from "../support/e2e/cluster-fixture.ts";
import { canTrace } from "../support/e2e/strace.ts";

if (!canTrace) console.warn("skipped: disk faults during startup (needs root and strace)");

describe("raft up on a failing disk", () => {
  it.skipIf(!canTrace)(
    "exits with a clear error after an I/O error, and the next start loses no entry",
    async () => {
      const fixture = createFixture();
      const up = ["up", "--id", "1", "--size", "1"];
      // Each fault names a system call and which of its calls fails. The first fault hits an empty
      // data directory, and the others hit the directory of a node that was killed.
      const failures = [
        "fdatasync 5",
        "rename 3",
        "fsync 4",
        "pwrite64 3",
        "fdatasync 4",
        "rename 4",
      ];
      for (const failure of failures) {
        const [calls, occurrence] = failure.split(" ");
        const output = join(fixture.directory, "calls");
        const filter = ["-o", output, "-e", `trace=${calls}`];
        const fault = ["-e", `inject=${calls}:error=EIO:when=${occurrence}`];
        const wrapper = ["strace", "-D", "-f", "-qq", ...filter, ...fault];
        const { code, stderr, timedOut } = await fixture.run(up, { wrapper });
        const context = `${failure}: ${stderr}`;
        expect(timedOut, context).toBe(false);
        expect(readFileSync(output, "utf8"), context).toContain("(INJECTED)");
        expect([7, 8], context).toContain(code);
        expect(stderr, context).toMatch(/ERROR .*EIO: i\/o error.*\n(.* ERROR .*\n)*$/);
        const node = fixture.start(up);
        await node.ready();
        await fixture.mustRun(["send", failure, "--timeout", "10s"]);
        await node.kill();
      }
      await fixture.start(up).ready();
      expect(await fixture.mustRun(["log", "--raw"])).toBe(
        failures.map((entry) => `${entry}\n`).join(""),
      );
    },
  );
});
