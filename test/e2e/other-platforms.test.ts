/**
 * Runs the executables for other platforms under emulators, to check that they work. Speed is not
 * tested. A platform is skipped unless its executable has been built:
 *
 *     npm run build -- --targets linux-arm64,windows-x64
 */
import { spawnSync } from "node:child_process";
import { existsSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { describe, expect, it, onTestFinished } from "vitest";
import { hostTarget } from "../../src/base/os/npm.ts";
import { executable, createFixture } from "../support/e2e/cluster-fixture.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";
import { writeExecutable } from "../support/programs.ts";

const release = fileURLToPath(new URL("../../build/out/release", import.meta.url));

/** The timeout for each step. It is long because an emulator is far slower than real hardware. */
const EMULATOR_TIMEOUT_MS = 120_000;
const LONG_TIMEOUT_ARGS = ["--timeout", "60s"];

/** The only library that raft needs and that Wine in Debian 12 lacks. */
const PRNG_LIBRARY = "bcryptprimitives.dll";
const PRNG_SOURCE = `
#include <windows.h>
BOOLEAN NTAPI SystemFunction036(PVOID, ULONG);
__declspec(dllexport) BOOL ProcessPrng(PBYTE data, SIZE_T size) {
  return SystemFunction036(data, (ULONG)size);
}
`;

interface EmulatedPlatform {
  readonly machine: string;
  readonly file: string;
  readonly emulator: string;
  readonly packages: string;
  /** Sets up the emulator until the end of the test, and returns its environment variables. */
  readonly prepare: () => Record<string, string>;
  /** Returns the path of a copy of the executable that is changed to suit the emulator. */
  readonly adapt?: (path: string) => string;
  /** Additional options for `raft up`. */
  readonly flags: readonly string[];
}

const PLATFORMS: readonly EmulatedPlatform[] = [
  {
    machine: "arm64",
    file: "raft-linux-arm64",
    emulator: "qemu-aarch64",
    packages: "qemu-user libc6-arm64-cross",
    prepare: () => ({ QEMU_LD_PREFIX: "/usr/aarch64-linux-gnu" }),
    flags: ["--heartbeat-interval", "500ms", "--election-timeout", "1500ms"],
  },
  {
    machine: "Windows",
    file: "raft-windows-x64.exe",
    emulator: "wine",
    packages: "wine gcc-mingw-w64-x86-64",
    prepare: startWine,
    adapt: copyForWine,
    flags: [],
  },
];

/**
 * Creates a temporary Wine installation and starts its services. If a raft command started the
 * services instead, they would keep that command's output open.
 */
function startWine(): Record<string, string> {
  const prefix = temporaryDirectory("wine");
  const settings = {
    WINEPREFIX: prefix,
    WINEDEBUG: "-all",
    WINEDLLOVERRIDES: "mscoree,mshtml=",
    // Without a UTF-8 locale, non-ASCII characters in arguments are lost.
    LC_ALL: "C.UTF-8",
  };
  const run = (program: string, ...args: string[]) =>
    spawnSync(program, args, { env: { ...process.env, ...settings }, stdio: "ignore" });
  onTestFinished(() => {
    run("wineserver", "--kill");
    run("wineserver", "--wait");
  });
  run("wineserver", "--persistent");
  run("wine", "wineboot", "--init");
  const library = join(prefix, "drive_c", "windows", "system32", PRNG_LIBRARY);
  if (!existsSync(library)) {
    const source = join(prefix, "prng.c");
    writeFileSync(source, PRNG_SOURCE);
    run("x86_64-w64-mingw32-gcc", "-shared", "-o", library, source, "-ladvapi32");
  }
  return settings;
}

/**
 * Copies the Windows executable without its import of `DiscardVirtualMemory`, which Wine in Debian
 * 12 lacks. That function only tells Windows that memory is unused, so the copy calls a harmless
 * function with the same parameters instead.
 */
function copyForWine(path: string): string {
  const missing = "DiscardVirtualMemory\0";
  const bytes = readFileSync(path);
  bytes.write("VirtualUnlock".padEnd(missing.length, "\0"), bytes.indexOf(missing));
  const copy = join(temporaryDirectory("wine"), "raft.exe");
  writeExecutable(copy, bytes);
  return copy;
}

function skipReason({ file, emulator, packages }: EmulatedPlatform): string | null {
  if (Bun.which(emulator) === null) return `there is no ${emulator} (Debian: ${packages})`;
  const path = join(release, file);
  if (!existsSync(path)) return "it has not been built";
  return statSync(path).mtimeMs < statSync(executable).mtimeMs ? "its build is outdated" : null;
}

describe("the executable for Linux x64", () => {
  const reason = Bun.which("qemu-x86_64") === null ? "there is no qemu-x86_64" : null;
  if (reason !== null) console.warn(`skipped: the executable on an old processor: ${reason}`);
  it.skipIf(reason !== null || hostTarget() !== "linux-x64")(
    "needs no newer instructions than a processor of 2009, whichever machine has compiled it",
    async () => {
      const fixture = createFixture();
      const args = ["simulate", "--seed", "1", "--crash", "1", "--trace"];
      const wrapper = ["qemu-x86_64", "-cpu", "Nehalem"];
      const emulated = await fixture.mustRun(args, { wrapper, timeoutMs: EMULATOR_TIMEOUT_MS });
      expect(emulated).toBe(await fixture.mustRun(args));
    },
  );
});

describe("a cross-compiled executable", () => {
  for (const platform of PLATFORMS) {
    const { machine, file, emulator, prepare, adapt = (path) => path, flags } = platform;
    const reason = skipReason(platform);
    if (reason !== null) console.warn(`skipped: the executable for ${machine}: ${reason}`);
    it.skipIf(reason !== null)(
      `runs a node, appends an entry and reads it back under an emulator (platform: ${machine})`,
      async () => {
        const env = prepare();
        const fixture = createFixture({
          executable: adapt(join(release, file)),
          env,
          wrapper: [emulator],
        });
        const options = { timeoutMs: EMULATOR_TIMEOUT_MS };
        expect(await fixture.mustRun(["version"], options)).toMatch(/^raft \d/);
        const node = fixture.up(1, "--size", "1", ...flags);
        await node.waitForLine(/\bready:/, EMULATOR_TIMEOUT_MS);
        expect(await fixture.mustRun(["send", "olá", ...LONG_TIMEOUT_ARGS], options)).toMatch(
          /^2 /,
        );
        expect(await fixture.mustRun(["log", "--raw", ...LONG_TIMEOUT_ARGS], options)).toBe(
          "olá\n",
        );
      },
      5 * EMULATOR_TIMEOUT_MS,
    );
  }
});
