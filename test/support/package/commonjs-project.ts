/** Runs esbuild, Jest and TypeScript 5 in a CommonJS project that uses the npm package. */

import { existsSync, mkdtempSync, symlinkSync } from "node:fs";
import { basename, join } from "node:path";
import { root } from "../guides.ts";
import { type ProjectFixture, runTool } from "./project-fixture.ts";

const TOOLS = join(root, "test", "support", "consumer", "node_modules");

/** The reason to skip the tests that need esbuild, Jest or TypeScript 5, or null. */
export const noConsumerToolsReason = existsSync(TOOLS)
  ? null
  : "esbuild, Jest and TypeScript 5 are not installed; run 'npm ci --prefix test/support/consumer'";

/**
 * Writes `files`, given by name, into a new CommonJS folder of `project`, and runs a tool there.
 *
 * @param env - Additional environment variables, such as those that select a cluster.
 * @throws If the tool fails or does not exit by itself.
 */
export function runInCommonJsProject(
  project: ProjectFixture,
  [tool, ...args]: readonly ["esbuild" | "jest" | "tsc", ...string[]],
  files: Readonly<Record<string, string>>,
  env: Readonly<Record<string, string>> = {},
): void {
  const directory = mkdtempSync(join(project.directory, "commonjs-"));
  project.write(basename(directory), { "package.json": "{}", ...files });
  symlinkSync(TOOLS, join(directory, "node_modules"));
  // Jest leaves its cache in the temporary directory.
  runTool(join(TOOLS, ".bin", tool), args, directory, { ...env, TMPDIR: project.directory });
}
