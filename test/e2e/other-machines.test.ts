/** The executables for other machines, under emulators: whether they work, not how fast. They are
 *  tested where they have been built:
 *
 *      npm run build -- --targets linux-arm64,windows-x64-baseline */
import { spawnSync } from "node:child_process";
import { existsSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect, it, onTestFinished } from "vitest";
import { temporaryFolder } from "../support/temporary-directory.ts";
import { executable, createFixture } from "../support/e2e/cluster-fixture.ts";

const release = fileURLToPath(new URL("../../build/out/release", import.meta.url));

/** An emulator needs seconds for what a machine does in milliseconds. */
const EMULATED_MS = 120_000;
const PATIENT = ["--timeout", "60s"];

/** The one library that Debian 12's Wine lacks. */
const PRNG_LIBRARY = "bcryptprimitives.dll";
const PRNG_SOURCE = `
#include <windows.h>
BOOLEAN NTAPI SystemFunction036(PVOID, ULONG);
__declspec(dllexport) BOOL ProcessPrng(PBYTE data, SIZE_T size) {
  return SystemFunction036(data, (ULONG)size);
}
`;

interface Emulated {
  readonly machine: string;
  readonly file: string;
  readonly emulator: string;
  readonly packages: string;
  /** What it needs in the environment; whatever it starts or makes ends with the test. */
  readonly prepare: () => Record<string, string>;
  /** For `up`. */
  readonly flags: readonly string[];
}

const MACHINES: readonly Emulated[] = [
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
    file: "raft-windows-x64-baseline.exe",
    emulator: "wine",
    packages: "wine gcc-mingw-w64-x86-64",
    prepare: startWine,
    flags: [],
  },
];

/** A Windows of its own, whose services run already: those that a command starts would keep its
 *  output open. */
function startWine(): Record<string, string> {
  const prefix = temporaryFolder("wine");
  const settings = {
    WINEPREFIX: prefix,
    WINEDEBUG: "-all",
    WINEDLLOVERRIDES: "mscoree,mshtml=",
    // Otherwise words lose their accents on the way.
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

function whyNot({ file, emulator, packages }: Emulated): string | null {
  if (Bun.which(emulator) === null) return `there is no ${emulator} (Debian: ${packages})`;
  const path = join(release, file);
  if (!existsSync(path)) return "it has not been built";
  return statSync(path).mtimeMs < statSync(executable).mtimeMs ? "its build is an old one" : null;
}

for (const emulated of MACHINES) {
  const { machine, file, emulator, prepare, flags } = emulated;
  const reason = whyNot(emulated);
  if (reason !== null) console.warn(`skipped: the executable for ${machine}: ${reason}`);
  it.skipIf(reason !== null)(
    `on ${machine} a node runs, takes an entry and shows it`,
    async () => {
      const env = prepare();
      const made = createFixture({ executable: join(release, file), env, wrapper: [emulator] });
      const options = { timeoutMs: EMULATED_MS };
      expect(await made.mustRun(["version"], options)).toMatch(/^raft \d/);
      const node = made.up(1, "--size", "1", ...flags);
      await node.waitForLine(/\bready:/, EMULATED_MS);
      expect(await made.mustRun(["send", "olá", ...PATIENT], options)).toMatch(/^2 /);
      expect(await made.mustRun(["log", "--raw", ...PATIENT], options)).toBe("olá\n");
    },
    5 * EMULATED_MS,
  );
}
