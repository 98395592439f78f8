/**
 * Normalizes the output of the executable, so that a test can compare it with fixed text.
 *
 * Each test cluster has a unique name, so suggested commands contain `--cluster NAME`. That flag is
 * removed, which leaves the output that the default cluster would have produced.
 */
import { hostname } from "node:os";
import { executable, withoutLogPrefix, type ProcessFixture } from "./cluster-fixture.ts";

/**
 * Replaces everything in `text` that varies between runs with a placeholder: HH:MM:SS for times, D
 * Mon for dates, A.B.C.D for addresses, T for durations and N for process IDs. Also replaces paths
 * and the host name, and collapses runs of spaces.
 */
export function normalizeOutput(text: string, fixture: ProcessFixture): string {
  return withoutLogPrefix(text)
    .replaceAll(executable, "./raft")
    .replaceAll(` --cluster ${fixture.cluster}`, "")
    .replaceAll(fixture.cluster, "raft")
    .replaceAll(`${fixture.directory}/work/`, "HERE/")
    .replaceAll(fixture.directory, "~")
    .replaceAll(hostname(), "HOST")
    .replace(/\b\d{1,3}(\.\d{1,3}){3}\b/g, "A.B.C.D")
    .replace(/\bA\.B\.C\.D:\d+/g, "A.B.C.D:P")
    .replace(/\b\d\d:\d\d:\d\d\b/g, "HH:MM:SS")
    .replace(/\b\d\d:\d\d\b/g, "HH:MM")
    .replace(/\b\d{1,2} (Jan|Feb|Mar|Apr|May|Jun|Jul|Aug|Sep|Oct|Nov|Dec)\b/g, "D Mon")
    .replace(/\b\d+m\d\ds\b|\b\d+(\.\d+)?(ms|s|m)\b/g, "T")
    .replace(/\b\d+\.\d+ s\b|\b\d+ ms\b/g, "T")
    .replace(/\b(pid|PID) \d+|\bkill -9 \d+/g, (match) => match.replace(/\d+$/, "N"))
    .replace(/\([0-9a-f]{8}\)/g, "(CLUSTERID)")
    .replace(/[ \t]+/g, " ")
    .trim();
}

/** Applies `normalizeOutput` to each line. */
export function normalizeLines(lines: readonly string[], fixture: ProcessFixture): string[] {
  return lines.map((line) => normalizeOutput(line, fixture));
}
