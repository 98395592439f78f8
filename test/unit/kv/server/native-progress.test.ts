/** Tests that a store service which is busy with the reads of `client.kv` does not hang. */

import { describe, expect, it, vi } from "vitest";
import {
  NativeQueries,
  type NativeQueriesDependencies,
} from "../../../../src/kv/server/native-queries.ts";
import type { StoreReplica } from "../../../../src/kv/replica/replica.ts";
import { TURN_BYTES, TurnBudget } from "../../../../src/kv/server/turn-budget.ts";
import type { Store } from "../../../../src/kv/store/store.ts";
import { decodeReplies, encodeQueries } from "../../../../src/formats/kv/query-codec.ts";
import { stub } from "../../../support/stub.ts";

describe("NativeQueries", () => {
  it("reports progress for each query of a batch", async () => {
    const onProgress = vi.fn<() => void>();
    const deps = stub<NativeQueriesDependencies>({
      replica: stub<StoreReplica>({}),
      store: stub<Store>({ quotaBytes: 0, dataBytes: 0, historyBytes: 0 }),
      meter: { start: () => () => {} },
      leases: stub({}),
      results: stub({}),
      budget: new TurnBudget({ defer: () => {} }),
      onProgress,
    });
    const query = { type: "quota" } as const;
    await new NativeQueries(deps).handleBatch({
      body: encodeQueries([query, query]),
      isCurrent: true,
      leaderTerm: null,
    });
    expect(onProgress).toHaveBeenCalledTimes(2);
  });

  it("renews a lease without waiting for a turn", async () => {
    const budget = new TurnBudget({ defer: () => {} });
    budget.spend(0, TURN_BYTES);
    const reply = { type: "lease", id: 7n, ttl: 5, remainingMs: 5_000, revision: 1 } as const;
    const deps = stub<NativeQueriesDependencies>({
      replica: stub<StoreReplica>({ appliedIndex: 0 }),
      meter: { start: () => () => {} },
      leases: stub({ prepare: () => Promise.resolve(() => reply) }),
      results: stub({}),
      budget,
      onProgress: undefined,
    });
    const body = await new NativeQueries(deps).handleBatch({
      body: encodeQueries([{ type: "renew", id: 7n, isForwarded: false, owner: "" }]),
      isCurrent: true,
      leaderTerm: 1,
    });
    expect(decodeReplies(body!)).toEqual([reply]);
  });

  it("decodes only one page of transactions from each batch, and pauses between batches", async () => {
    let turns = 0;
    const queries = new NativeQueries(
      stub<NativeQueriesDependencies>({
        replica: stub<StoreReplica>({}),
        store: stub<Store>({ revision: 1, compactRevision: 0 }),
        meter: { start: () => () => {} },
        leases: stub({}),
        results: stub({}),
        budget: new TurnBudget({ defer: (run) => void setImmediate(() => (turns++, run())) }),
        onProgress: undefined,
      }),
    );
    const query = { type: "txn", command: new Uint8Array(8_192) } as const;
    const body = encodeQueries(Array.from({ length: 200 }, () => query));
    const batch = { body, isCurrent: true, leaderTerm: null };
    const replies = await Promise.all([1, 2, 3].map(() => queries.handleBatch(batch)));
    expect(replies.map((each) => decodeReplies(each!).length)).toEqual([32, 32, 32]);
    expect(turns).toBe(3);
  });
});
