/** Tests the read with which `raft kv import --sync` checks its result. */

import { describe, expect, it } from "vitest";
import type { CommandClient } from "../../../../../src/cli/cluster/with-client.ts";
import type { CommandContext } from "../../../../../src/cli/command.ts";
import { RaftError } from "../../../../../src/client/errors.ts";
import type { KvListOptions, KvPage } from "../../../../../src/client/kv/types.ts";
import { parseKeyList } from "../../../../../src/kv/commands/import/list-items.ts";
import type { ImportArguments } from "../../../../../src/kv/commands/request.ts";
import { syncPrefix } from "../../../../../src/kv/commands/import/sync.ts";

describe("syncPrefix", () => {
  it("exits with code 5 if it cannot read the revision of its last write", async () => {
    const kv = {
      transaction: async () => ({ succeeded: true, revision: 7 }),
      async *listPages(_: unknown, { revision }: KvListOptions): AsyncGenerator<KvPage, void> {
        if (revision === 7)
          throw new RaftError("STORE_UNAVAILABLE", "no node serves the store", {
            details: { status: null },
          });
        yield { revision: 6, count: 0, entries: [] };
      },
    };
    const context = {
      terminal: { writeOutput: async () => undefined, showProgress: () => undefined },
      machine: { environment: {} },
      clock: { monotonicMs: () => 0 },
    };
    const result = syncPrefix(
      { syncPrefix: "app/", format: "text" } as ImportArguments,
      parseKeyList('{"keys": [{"key": "app/a", "value": "1"}]}'),
      { cluster: "raft", client: { kv } } as unknown as CommandClient,
      context as unknown as CommandContext,
    );
    await expect(result).rejects.toMatchObject({
      exitCode: 5,
      message: expect.stringMatching(/no node serves the store\n.*written 1 change/),
    });
  });
});
