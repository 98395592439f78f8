/** Tests how the commands that read a backup run their long work. */

import { describe, expect, it } from "vitest";
import { runWithProgress } from "../../../../src/cli/host/offline-log.ts";
import { fakeCommandContext, fakeHost } from "../../../support/cli/fake-command-context.ts";

describe("runWithProgress", () => {
  it("stops between two steps after Ctrl-C, and removes the progress line", async () => {
    const interruption = new AbortController();
    const base = fakeCommandContext(fakeHost(), [], []);
    const shown: string[] = [];
    const terminal = { ...base.terminal, showProgress: (text: string) => void shown.push(text) };
    function* steps(): Generator<number, void, void> {
      yield 1;
      // Like a signal handler, this callback runs only if the event loop does.
      base.clock.defer(() => interruption.abort(new Error("interrupted")));
      yield 2;
      yield 3;
    }
    const context = { ...base, terminal, signal: interruption.signal };
    await expect(runWithProgress(steps(), String, context)).rejects.toThrow("interrupted");
    expect(shown).toEqual(["1", "2", ""]);
  });
});
