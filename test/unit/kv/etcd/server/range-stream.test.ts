/** Compares the chunks of RangeStream with the result of Range. */

import { describe, expect, it } from "vitest";
import {
  type RangeRequest,
  type RangeStreamResponse,
  SORT_ORDER,
  SORT_TARGET,
} from "../../../../../src/formats/kv/messages.ts";
import { RangeStream } from "../../../../../src/kv/etcd/server/range-stream.ts";
import { FakeResponseStream } from "../../../../support/etcd/fake-response-stream.ts";
import {
  bytes,
  formatKvs,
  rangeRequest,
  StoreFixture,
  succeeded,
} from "../../../../support/etcd/store-fixture.ts";

/** Opens a stream of 60 keys with 20 kB each, whose client has room for one chunk. */
async function open(fields: Partial<RangeRequest>, catchUp = () => Promise.resolve()) {
  const fixture = new StoreFixture();
  for (let n = 10; n < 70; n++) fixture.put(`k${n}`, "v".repeat(20_000));
  const { store } = fixture;
  const request = rangeRequest("k", "l", fields);
  const stream = new FakeResponseStream<RangeStreamResponse>();
  stream.room = 1;
  const header = () => ({ clusterId: 0n, memberId: 0n, revision: store.revision, raftTerm: 0 });
  const handler = new RangeStream(store, stream, catchUp, header);
  handler.handleRequest(request);
  handler.handleRequestsEnd();
  await new Promise(setImmediate);
  return { fixture, request, stream, handler };
}

describe("RangeStream", () => {
  it.each([
    [{}, 5],
    [{ limit: -1, sortOrder: SORT_ORDER.ascend }, 5],
    [{ limit: 14 }, 1],
    [{ limit: 15 }, 2],
    [{ limit: 60 }, 5],
    [{ revision: 21 }, 2],
    [{ keysOnly: true }, 1],
    [{ countOnly: true, limit: 3 }, 1],
    [{ key: bytes("k33"), rangeEnd: bytes("") }, 1],
    [{ key: bytes("k9") }, 1],
  ])("returns what Range returned at its start, despite writes (%#)", async (fields, count) => {
    const { fixture, request, stream, handler } = await open(fields);
    const expected = succeeded(fixture.store.range(request));
    for (let n = 1; stream.outcome === null; n++) {
      expect(stream.responses).toHaveLength(n);
      fixture.delete(`k${69 - n}`);
      fixture.put("k50", "changed");
      fixture.put(`k55/${n}`);
      handler.handleDrain();
    }
    const chunks = stream.responses.map(({ rangeResponse }) => rangeResponse!);
    expect(stream.outcome).toBe("ok");
    expect(chunks).toHaveLength(count);
    expect(formatKvs(chunks.flatMap(({ kvs }) => kvs))).toEqual(formatKvs(expected.kvs));
    expect({ ...chunks.pop(), kvs: [] }).toEqual({ ...expected, kvs: [] });
    for (const chunk of chunks) expect(Object.keys(chunk)).toEqual(["kvs"]);
  });

  it("fails if its revision is compacted between two chunks", async () => {
    const { fixture, stream, handler } = await open({});
    fixture.put("other");
    fixture.apply({ type: "compact", revision: fixture.store.revision });
    handler.handleDrain();
    expect(stream.outcome).toContain("compacted");
  });

  it.each([
    [{ key: bytes("") }, "key is not provided"],
    [{ revision: 1_000 }, "future revision"],
    [{ sortOrder: SORT_ORDER.descend }, "Use Range"],
    [{ sortTarget: SORT_TARGET.mod }, "Use Range"],
    [{ minModRevision: 2 }, "Use Range"],
  ])("refuses the request %j", async (fields, message) => {
    const { stream } = await open(fields);
    expect(stream).toMatchObject({ responses: [], outcome: expect.stringContaining(message) });
  });

  it("sends nothing if the server cannot catch up", async () => {
    const { stream } = await open({}, () => Promise.reject(new Error("no leader")));
    expect(stream).toMatchObject({ responses: [], outcome: "no leader" });
  });
});
