/** Builds variants of the executable from patched sources. */
import { cpSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect } from "vitest";
import { temporaryDirectory } from "../temporary-directory.ts";

const root = fileURLToPath(new URL("../../..", import.meta.url));

/**
 * Builds an executable with the just-in-time compiler, as the platforms other than Linux x64 have
 * it, and returns its path. The executable is deleted when the current test ends.
 */
export function buildWithJit(): string {
  return buildWithPatches();
}

/**
 * Builds an executable from a patched copy of the sources, and returns its path. The executable is
 * deleted when the current test ends.
 *
 * @param patches - For each patch, the file, the pattern to replace, and the replacement.
 */
export function buildWithPatches(
  ...patches: (readonly [file: string, from: RegExp, to: string])[]
): string {
  const directory = temporaryDirectory("changed");
  // Modules in src run these scripts during the build, which read the license notices beside them.
  const scripts = new Bun.Glob("build/*").scanSync(root);
  for (const path of ["src", "package.json", "LICENSE", ...scripts])
    cpSync(join(root, path), join(directory, path), { recursive: true });
  symlinkSync(join(root, "node_modules"), join(directory, "node_modules"));
  for (const [file, from, to] of patches) {
    const text = readFileSync(join(directory, file), "utf8");
    expect(text).toMatch(from);
    writeFileSync(join(directory, file), text.replace(from, to));
  }
  const [entry, out] = [join(directory, "src/main/main.ts"), join(directory, "raft")];
  const command = [process.execPath, join(root, "build/build.ts"), "--entry", entry, "--out", out];
  // With --jit, the build is much faster, and does not check the types of the patched code.
  const { stdout, stderr } = Bun.spawnSync([...command, "--jit"], {
    timeout: 150_000,
    stderr: "pipe",
  });
  expect(`${stdout}${stderr}`).toContain("Built raft ");
  return out;
}
