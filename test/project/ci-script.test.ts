/** Runs `.ci/run` with fake programs, to check what it does if an installation fails. */
import { spawnSync } from "node:child_process";
import { symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { temporaryDirectory } from "../support/temporary-directory.ts";

const script = join(import.meta.dirname, "../../.ci/run");

describe.skipIf(process.platform !== "linux")(".ci/run", () => {
  it.each([
    ["succeeds if the third attempt of an installation does", 2, 0],
    ["fails, but still runs the tests, if all three attempts fail", 3, 1],
  ])("%s", (_, failures, exitCode) => {
    const bin = temporaryDirectory("ci");
    for (const name of ["dirname", "mktemp", "rm", "tail", "timeout", "wc"])
      symlinkSync(Bun.which(name)!, join(bin, name));
    const fakes = {
      // As root, the script would change the machine's policy for services.
      id: "echo 1000",
      sleep: "",
      npm: 'echo "npm $*"',
      micromamba: `echo >>"$0.calls"; [ "$(wc -l <"$0.calls")" -gt ${failures} ]`,
    };
    for (const [name, body] of Object.entries(fakes))
      writeFileSync(join(bin, name), `#!/bin/sh\n${body}\n`, { mode: 0o755 });
    const run = spawnSync(Bun.which("bash")!, [script], { env: { PATH: bin }, encoding: "utf8" });
    expect(run.stdout.match(/^attempt \d of 3 failed/gm), run.stderr).toHaveLength(failures);
    expect(run.stdout).toMatch(/npm run --silent test:full\n$/);
    expect(run.status).toBe(exitCode);
  });
});
