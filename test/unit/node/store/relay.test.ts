/** Tests the replies that a node gives without a store service. */

import { describe, expect, it } from "vitest";
import type { StoreLink } from "../../../../src/node/store/link.ts";
import { StoreRelay } from "../../../../src/node/store/relay.ts";
import { encodeQueries } from "../../../../src/formats/kv/query-codec.ts";
import type { Response } from "../../../../src/formats/responses.ts";
import { UNUSED_STORE } from "../../../../src/formats/store-log.ts";
import { stub } from "../../../support/stub.ts";

type Arguments = Parameters<StoreRelay["handleQueries"]>;

describe("StoreRelay.handleQueries", () => {
  it.each([
    [true, "store"],
    [false, "rejected"],
  ])(
    "reports an unused store only if the log's state is known (known: %s)",
    (isStateKnown, type) => {
      const replica = stub<Arguments[0]>({
        core: { commitIndex: 9 },
        log: { isStateKnown, state: { summaryAt: () => ({ store: UNUSED_STORE }) } },
        reads: { isDiverged: false, respondWhenCurrent: (confirm, respond) => respond(confirm()) },
      });
      const body = encodeQueries([{ type: "lease", id: 1n, owner: "", isForwarded: false }]);
      const request = { type: "store", body, consistency: "linearizable", waitMs: 0 } as const;
      const responses: Response[] = [];
      const relay = new StoreRelay(stub<StoreLink>({}), true);
      relay.handleQueries(
        replica,
        request,
        (response) => responses.push(response),
        0,
        stub<Arguments[4]>({}),
      );
      expect(responses).toMatchObject([{ type }]);
    },
  );

  it("rejects even the poll of a watch if the node's log differs, so that the client moves on", () => {
    const replica = stub<Arguments[0]>({ core: {}, reads: { isDiverged: true } });
    const request = { type: "store", body: encodeQueries([]), consistency: "stale" } as const;
    const responses: Response[] = [];
    new StoreRelay(stub<StoreLink>({}), true).handleQueries(
      replica,
      { ...request, waitMs: 1_000 },
      (response) => responses.push(response),
      0,
      null,
    );
    expect(responses).toMatchObject([{ code: "busy", text: expect.stringContaining("differs") }]);
  });
});
