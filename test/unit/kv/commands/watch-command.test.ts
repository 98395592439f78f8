/** Tests how `raft kv watch --list -- COMMAND...` treats a run that does not end. */

import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it, vi } from "vitest";
import { systemClock } from "../../../../src/base/os/clock.ts";
import { ListCommand } from "../../../../src/kv/commands/watch-command.ts";
import { fakeCommandContext, fakeHost } from "../../../support/cli/fake-command-context.ts";
import { temporaryDirectory } from "../../../support/temporary-directory.ts";

describe.skipIf(process.platform === "win32")("ListCommand", () => {
  it("warns once about a run that lasts 60 s, and lets it finish", async () => {
    const flag = join(temporaryDirectory("watch"), "flag");
    // The loop also ends with the directory, so that a failed test leaves no process behind.
    const script = 'until [ -e "$0" ] || [ ! -d "${0%/*}" ]; do sleep 0.02; done; : >"$0.done"';
    const messages: string[] = [];
    // This clock runs a thousand times as fast, so the warning would repeat within the test.
    const after: typeof systemClock.after = (ms, run) => systemClock.after(ms / 1_000, run);
    const context = {
      ...fakeCommandContext(fakeHost(), [], messages),
      clock: { ...systemClock, after },
    };
    const ended = new ListCommand(["sh", "-c", script, flag], context).run(async function* (
      signal,
    ) {
      yield "list";
      await new Promise((resolve) => signal.addEventListener("abort", resolve));
    }, 1);
    await vi.waitUntil(() => messages.length > 0, { timeout: 20_000 });
    await new Promise<void>((resolve) => void after(180_000, resolve));
    writeFileSync(flag, "");
    expect([await ended, existsSync(`${flag}.done`)]).toEqual([0, true]);
    expect(messages).toEqual([expect.stringContaining('"sh" has run for 60 s')]);
  });
});
