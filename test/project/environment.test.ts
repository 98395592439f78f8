/** Checks that the tests get their own switches from the user's environment, and little else. */

import { execFileSync, spawn, spawnSync } from "node:child_process";
import { mkdirSync, readdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { isInherited } from "../runner/environment.ts";
import { RunningProcess } from "../support/e2e/running-process.ts";
import { readDocument, root } from "../support/guides.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";

const LAUNCHER = join(root, "test/runner/launch.ts");

/** Returns the value that a variable has in the tests, or "", if the user has set it to `value`. */
function inheritedValue(name: string, value: string): string {
  const args = [LAUNCHER, "-p", `Bun.env.${name} ?? ""`];
  return execFileSync(process.execPath, args, { env: { [name]: value }, encoding: "utf8" }).trim();
}

describe("the launcher of the tests", () => {
  it("passes on the switches, but no other variable of the user or of a .env file", () => {
    const cwd = temporaryDirectory("launch");
    writeFileSync(join(cwd, ".env"), "RAFT_KEY_FILE=my.key\n");
    const switches = { RAFT_SEED: "7", RAFT_TEST_LARGE: "1" };
    const others = {
      http_proxy: "http://127.0.0.1:9",
      FORCE_COLOR: "1",
      RAFT_CLUSTER: "mine",
      TMPDIR: join(cwd, "missing"),
    };
    const { stdout } = spawnSync(
      process.execPath,
      [LAUNCHER, "-p", "Object.keys(Bun.env).join()"],
      {
        cwd,
        env: { ...switches, ...others },
        encoding: "utf8",
      },
    );
    const names = stdout.trim().split(",");
    expect(names).toEqual(expect.arrayContaining(Object.keys(switches)));
    expect(names.filter((name) => name in others || name === "RAFT_KEY_FILE")).toEqual([]);
  });

  it("passes on RAFT_UDP_OFFLOAD, which the campaigns read", () => {
    expect(inheritedValue("RAFT_UDP_OFFLOAD", "off")).toBe("off");
  });

  it("passes on the library path, which Node.js may need", () => {
    expect(inheritedValue("LD_LIBRARY_PATH", "/opt/node/lib")).toBe("/opt/node/lib");
  });

  it.skipIf(process.platform === "win32")("passes on TMPDIR only if it needs no quotes", () => {
    const parent = temporaryDirectory("launch");
    const names = ["tmp_1.a-b", "my tmp", "joão"];
    for (const name of names) mkdirSync(join(parent, name));
    symlinkSync("my tmp", join(parent, "link"));
    const values = [...names, "link"].map((name) => inheritedValue("TMPDIR", join(parent, name)));
    expect(values).toEqual([join(parent, "tmp_1.a-b"), "", "", ""]);
  });

  it.skipIf(process.platform === "win32")("passes on a signal, and the exit code", async () => {
    const program = `
      process.on("SIGTERM", () => process.exit(7));
      console.log("started");
      await Bun.sleep(60_000);`;
    const launcher = new RunningProcess(spawn(process.execPath, [LAUNCHER, "-e", program]));
    onTestFinished(() => launcher.kill());
    await launcher.waitForLine(/started/);
    expect(await launcher.stop("SIGTERM")).toBe(7);
  });

  it.skipIf(process.platform === "win32")("handles a signal as soon as it has a child", () => {
    const preload = join(temporaryDirectory("launch"), "signal-after-spawn.ts");
    writeFileSync(
      preload,
      `const { spawn } = Bun;
      Bun.spawn = (...args) => {
        const child = spawn(...args);
        process.kill(process.pid, "SIGTERM");
        return child;
      };`,
    );
    const args = ["--preload", preload, LAUNCHER, "-e", "await Bun.sleep(60_000)"];
    const { status, signal } = spawnSync(process.execPath, args, { stdio: "ignore" });
    // The signal must end the child, whose exit code the launcher then returns.
    expect({ status, signal }).toEqual({ status: 143, signal: null });
  });
});

describe("a unit test", () => {
  it("has UDP offload enabled, whatever the user has set", () => {
    expect(process.env["RAFT_UDP_OFFLOAD"]).toBe("on");
  });
});

describe("the list of inherited variables", () => {
  /** The variables that a test sets for a program that it starts. */
  const INTERNAL = ["RAFT_BENCH_KEYS", "RAFT_BUG", "RAFT_MULTICAST_PORT"];

  it("has every switch that a test reads, or that the test guide names", () => {
    const code = readdirSync(join(root, "test"), { recursive: true, encoding: "utf8" })
      .filter((name) => name.endsWith(".ts") && !name.includes("node_modules"))
      .map((name) => readDocument(`test/${name}`))
      .join("\n");
    const names = new Set([
      ...code.match(/(?<=process\.env(\["|\.))RAFT_\w+/g)!,
      ...readDocument("test/README.md").match(/(?<=^\| `)RAFT_\w+/gm)!,
    ]);
    expect([...names].filter((name) => !isInherited(name)).toSorted()).toEqual(INTERNAL);
  });
});
