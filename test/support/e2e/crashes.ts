/**
 * Finds crashes in the output of raft. A cluster tolerates a crashed node, and a node restarts a
 * crashed server, so the assertions of a test usually notice neither.
 */

/** An internal error, a failed assertion in the store, or a panic of the runtime. */
const BUG_LINE = /This is a bug in raft \d|\(this is a bug in raft\)|Bun has crashed/;
/** The death of a server, or of a node of `raft up --local`, as its parent process reports it. */
const KILLED_LINE = /(\.restarting|process\.failed)\b.* was killed( by SIG|, because it used)/;
const SERVER_EXIT_LINE = /(http|kv|ui)\.restarting\b.* exited with code/;

/**
 * Returns the lines that report a crash. A server that has logged why it exits, for example because
 * its port is in use, has not crashed.
 */
export function findCrashes(lines: readonly string[]): string[] {
  return lines.flatMap((line, index) => {
    // In a text log, the previous line names the error.
    if (BUG_LINE.test(line)) return [lines.slice(Math.max(0, index - 1), index + 1).join(" / ")];
    if (KILLED_LINE.test(line)) return [line];
    const server = SERVER_EXIT_LINE.exec(line)?.[1];
    if (server === undefined) return [];
    const earlier = lines.slice(0, index);
    const lastEvent = (name: string) =>
      earlier.findLastIndex((each) => each.includes(`${server}.${name}`));
    return lastEvent("failed") > lastEvent("listening") ? [] : [line];
  });
}

/** Throws an error that lists the crashes, if there are any. */
export function throwIfCrashed(crashes: readonly string[]): void {
  if (crashes.length > 0) throw new Error(`a process crashed: ${crashes.join("\n")}`);
}

/** Ends the fixtures in order. Throws the first error last, so that no process is left. */
export async function endAll(fixtures: Iterable<{ end(): Promise<void> }>): Promise<void> {
  const errors: unknown[] = [];
  for (const fixture of fixtures) await fixture.end().catch((error: unknown) => errors.push(error));
  if (errors.length > 0) throw errors[0];
}
