/** Tests how a node protects itself from a store service that is slow or sends invalid messages. */

import { describe, expect, it, onTestFinished, vi } from "vitest";
import { decode, encode } from "../../../../src/base/schema.ts";
import type { Replica } from "../../../../src/node/replica/replica.ts";
import { StoreFeed } from "../../../../src/node/store/feed.ts";
import {
  MAX_PENDING_BYTES,
  MAX_PENDING_CALLS,
  StoreLink,
} from "../../../../src/node/store/link.ts";
import {
  nodeMessages,
  type ServiceMessage,
  serviceMessages,
} from "../../../../src/formats/kv/pipe-messages.ts";
import { MAX_STORE_BODY_BYTES } from "../../../../src/formats/requests.ts";
import { pack } from "../../../../src/base/msgpack.ts";
import { stub } from "../../../support/stub.ts";

/** Connects a service that is ready, and that replies only when the test says so. */
function connect(replica: Replica | null = null) {
  const link = new StoreLink({
    clock: { monotonicMs: () => 0, wallMs: () => 0 },
    scheduler: { schedule() {} },
    directory: stub({}),
    replica: () => replica,
    route: () => expect.unreachable(),
    onStoreUsed() {},
  });
  const relayedIds: number[] = [];
  const connection = link.connect((bytes) => {
    const message = decode(nodeMessages, bytes);
    if (typeof message !== "string" && message.type === "queries") relayedIds.push(message.id);
  });
  const receive = (message: ServiceMessage) =>
    connection.handleMessage(encode(serviceMessages, message));
  receive({ type: "status", isReady: true, leasesServedAtMs: 0, appliedIndex: 0 });
  const replies: (Uint8Array | null)[] = [];
  const query = (size = 1, leaderTerm: number | null = null): void =>
    link.query({ body: new Uint8Array(size), isCurrent: true, leaderTerm }, (reply) =>
      replies.push(reply),
    );
  return { link, connection, relayedIds, receive, replies, query };
}

describe("StoreLink", () => {
  it("relays a stale query only while the node is neither removed nor replaced", () => {
    const { link, relayedIds } = connect();
    const onReply = vi.fn();
    for (const exclusion of ["the cluster has been replaced", null]) {
      link.reportExclusion(exclusion);
      link.query({ body: new Uint8Array(1), isCurrent: false, leaderTerm: null }, onReply);
    }
    expect([onReply.mock.calls, relayedIds.length]).toEqual([[[null]], 1]);
  });

  it("counts commands as applied although the service's reply has no results", () => {
    vi.spyOn(StoreFeed.prototype, "afterCommitted").mockImplementation((_, __, run) => run(true));
    onTestFinished(() => void vi.restoreAllMocks());
    const handleStoreApplied = vi.fn();
    const replica = stub<Replica>({
      appends: stub({ handleStoreApplied }),
      log: stub({ pin() {} }),
    });
    const { link, connection, receive } = connect(replica);
    link.fetchResults(5, 3, () => {});
    link.fetchResults(8, 1, () => {});
    receive({ type: "replies", id: 0, body: null });
    connection.close();
    expect(handleStoreApplied).toHaveBeenLastCalledWith(7, 0);
  });

  it.each([
    ["number", MAX_PENDING_CALLS, 1],
    ["size", 32, MAX_PENDING_BYTES / 32],
  ])("limits the %s of the requests without a reply", (_, count, size) => {
    const { relayedIds, receive, replies, query } = connect();
    for (let i = 0; i < count; i++) query(size);
    query();
    expect([relayedIds.length, replies]).toEqual([count, [null]]);
    receive({ type: "replies", id: relayedIds[0]!, body: Uint8Array.of(7) });
    query(size);
    expect([relayedIds.length, replies]).toEqual([count + 1, [null, Uint8Array.of(7)]]);
  });

  it("relays renewals, up to a limit, although watches have used up the limit of reads", () => {
    const { relayedIds, replies, query } = connect();
    for (let i = 0; i < MAX_PENDING_CALLS; i++) query();
    for (let i = 0; i <= MAX_PENDING_CALLS; i++) query(1, 7);
    expect([relayedIds.length, replies.length]).toEqual([2 * MAX_PENDING_CALLS, 1]);
  });

  it.each(["has exited", "is not ready"])("fails the requests to a service that %s", (fault) => {
    const { connection, relayedIds, receive, replies, query } = connect();
    query();
    if (fault === "has exited") connection.close();
    else receive({ type: "status", isReady: false, leasesServedAtMs: 0, appliedIndex: 0 });
    query();
    expect([relayedIds.length, replies]).toEqual([1, [null, null]]);
  });

  it.each([
    ["text", "text", expect.any(String), []],
    ["too large for a frame", new Uint8Array(MAX_STORE_BODY_BYTES + 1), expect.any(String), []],
    ["valid", Uint8Array.of(7), null, [7]],
  ])("validates a reply that is %s", (_, body, defect, passed) => {
    const { connection, relayedIds, replies, query } = connect();
    query();
    expect(connection.handleMessage(pack([3, relayedIds[0]!, body]))).toEqual(defect);
    expect(replies.map((reply) => reply?.[0])).toEqual(passed);
  });

  it("rejects a request that a service has no reason to send", () => {
    const request = { type: "clearStore", knownIndex: 2, knownRevision: 2 } as const;
    expect(connect().receive({ type: "request", id: 1, term: null, request })).toBe(
      'a service must not send "clearStore"',
    );
  });
});
