/** Runs the executable in a pseudo-terminal, to test its interactive behavior. */
import { onTestFinished } from "vitest";
import { findCrashes, throwIfCrashed } from "./crashes.ts";
import { executable, type ProcessFixture } from "./process-fixture.ts";

/**
 * Runs a command in a pseudo-terminal, and kills it when the current test ends.
 *
 * @returns The child process, a function that types keys, and a function that returns the output so
 *   far.
 */
export function runInTerminal(fixture: ProcessFixture, args: readonly string[]) {
  const decoder = new TextDecoder();
  let text = "";
  const child = Bun.spawn([...fixture.wrapper, executable, ...fixture.withDemoName(args)], {
    ...(fixture.wrapper.length === 0 && { argv0: "./raft" }),
    cwd: fixture.directory,
    env: fixture.env,
    terminal: {
      cols: 80,
      rows: 24,
      data: (_terminal, chunk) => void (text += decoder.decode(chunk, { stream: true })),
    },
  });
  onTestFinished(async () => {
    child.kill("SIGKILL");
    await child.exited;
    throwIfCrashed(findCrashes(text.split("\n")));
  });
  return { child, type: (keys: string) => child.terminal?.write(keys), text: () => text };
}
