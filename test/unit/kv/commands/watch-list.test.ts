/** Tests the start of `raft kv watch --list -- COMMAND...`. */

import { describe, expect, it, vi } from "vitest";
import type { CommandContext } from "../../../../src/cli/command.ts";
import { EXIT } from "../../../../src/cli/exit-codes.ts";
import type { KvClient } from "../../../../src/client/kv/types.ts";
import { watchList } from "../../../../src/kv/commands/watch-list.ts";

describe("watchList", () => {
  it("starts no watch for a command if a signal has arrived during the startup", async () => {
    const kv = { watchList: vi.fn(() => []) };
    const context = { signal: AbortSignal.abort(), interceptSignals() {} };
    const exitCode = await watchList(
      { key: "web/", isPrefix: true, count: 1, stale: false, command: ["true"], format: "text" },
      kv as unknown as KvClient,
      context as unknown as CommandContext,
    );
    expect([exitCode, kv.watchList.mock.calls]).toEqual([EXIT.interrupted, []]);
  });
});
