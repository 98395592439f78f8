/** Runs the smoke test with the oldest C library that the platform table promises. */
import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { describe, expect, it } from "vitest";
import { executable } from "../support/e2e/cluster-fixture.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";

const SMOKE_TEST = fileURLToPath(new URL("../../build/smoke.ts", import.meta.url));
/** The directory into which conda-forge's package `sysroot_linux-64=2.17` has been installed. */
const PREFIX = process.env["RAFT_TEST_OLD_GLIBC"] ?? "";
const LIBRARIES = join(PREFIX, "x86_64-conda-linux-gnu/sysroot/lib64");

/**
 * Builds a root directory without any library of this machine, prints the version of its C library,
 * and runs the smoke test there. The mounts end with the script's mount namespace.
 */
const SCRIPT = `
  mkdir dev etc lib64 proc tmp
  echo "127.0.0.1 localhost" >etc/hosts
  mount --rbind /dev dev
  mount --rbind /proc proc
  mount --bind "$1" lib64
  cp "$2" bun && cp "$3" smoke.ts && cp "$4" raft
  chroot . /lib64/libc.so.6
  TMPDIR=/tmp chroot . /bun /smoke.ts /raft`;

describe("the executable", () => {
  it("passes the smoke test, which takes a lock, with glibc 2.17", ({ skip }) => {
    skip(process.arch !== "x64" || process.getuid?.() !== 0, "needs root on Linux x64");
    skip(!existsSync(LIBRARIES), "needs glibc 2.17 in RAFT_TEST_OLD_GLIBC; see test/README.md");
    const files = [LIBRARIES, process.execPath, SMOKE_TEST, executable];
    const { stdout, stderr } = spawnSync("unshare", ["-m", "sh", "-ec", SCRIPT, "sh", ...files], {
      cwd: temporaryDirectory("glibc"),
      encoding: "utf8",
      timeout: 150_000,
    });
    expect(stdout, stderr).toMatch(/version 2\.17,[^]*\$ raft lock [^]*The smoke test passed/);
  });
});
