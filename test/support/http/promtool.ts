/** Runs promtool, the checker that comes with Prometheus (Debian package `prometheus`). */

import { spawnSync } from "node:child_process";

/** True if promtool is installed. Tests that need promtool are skipped otherwise. */
export const hasPromtool = Bun.which("promtool") !== null;
if (!hasPromtool) console.warn("skipped: the checks with promtool (it is not installed)");

/** Returns the output of promtool. Throws with that output if promtool fails. */
export function promtool(args: readonly string[], input = ""): string {
  const { status, stdout, stderr } = spawnSync("promtool", args, { encoding: "utf8", input });
  if (status !== 0) throw new Error(`promtool ${args.join(" ")} failed:\n${stdout}${stderr}`);
  return stdout + stderr;
}
