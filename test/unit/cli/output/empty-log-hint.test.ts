/** Tests when `raft log --follow` says that there are no entries. */

import { describe, expect, it } from "vitest";
import type { ArgumentReader } from "../../../../src/cli/args/argument-reader.ts";
import type { CommandContext } from "../../../../src/cli/command.ts";
import { withEmptyLogHint } from "../../../../src/cli/output/empty-log-hint.ts";
import type { LogPage } from "../../../../src/client/types.ts";
import { stub } from "../../../support/stub.ts";

describe("withEmptyLogHint", () => {
  it("starts its delay only at the first page, because the search of --tail can take long", async () => {
    const timers: unknown[] = [];
    const first = Promise.withResolvers<LogPage>();
    const pages = (async function* () {
      yield await first.promise;
    })();
    const args = stub<ArgumentReader<"follow">>({ isEnabled: (name: string) => name === "follow" });
    const after = () => {
      timers.push("hint");
      return () => {};
    };
    const context = stub<CommandContext>({ clock: { after } });
    const shown = withEmptyLogHint(pages, async () => "hint", args, context);
    const next = shown[Symbol.asyncIterator]().next();
    expect(timers).toEqual([]);
    first.resolve(stub<LogPage>({ next: 1, entries: () => [] }));
    await next;
    expect(timers).toEqual(["hint"]);
  });
});
