/** Names the npm packages that contain the executable, and finds them on this machine. */

import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname } from "node:path";
import { orNull } from "./disk.ts";

/** The package with the `raft` command and `startNode`. */
export const SERVER_PACKAGE = "raft-lan-server";

/**
 * The command that runs the executable through npm. It does not say `npx raft`, because outside the
 * user's project, npx would then download an unrelated package of that name.
 */
export const NPX_COMMAND = `npx ${SERVER_PACKAGE}`;

/** The platforms of a release. Bun's name for each target is the same with `bun-` before it. */
export const TARGETS = [
  "linux-x64",
  "linux-arm64",
  "linux-x64-musl",
  "linux-arm64-musl",
  "darwin-arm64",
  "darwin-x64",
  "windows-x64",
];

/** Returns this machine's platform in the form of `TARGETS`, which may not include it. */
export function hostTarget(): string {
  const system = process.platform === "win32" ? "windows" : process.platform;
  // Check which C library this process uses, because a glibc system can have musl installed too.
  const libraries = orNull(() => readFileSync("/proc/self/maps", "utf8")) ?? "";
  return `${system}-${process.arch}${libraries.includes("/ld-musl-") ? "-musl" : ""}`;
}

/** Returns the name of the package that has the executable for one of `TARGETS`. */
export function platformPackageOf(target: string): string {
  return `raft-lan-${target}`;
}

/** Returns the file name of the executable for one of `TARGETS`. */
export function executableNameOf(target: string): string {
  return target.startsWith("windows") ? "raft.exe" : "raft";
}

/** Finds an installed package as an import in this file would. Returns null if there is none. */
export function findPackage(name: string): { directory: string; version: string } | null {
  return orNull(() => {
    const manifest = createRequire(import.meta.url).resolve(`${name}/package.json`);
    // `require` would return a cached version, although npm may have replaced the package.
    const { version } = JSON.parse(readFileSync(manifest, "utf8")) as { version: string };
    return { directory: dirname(manifest), version };
  });
}
