/** Tests the order and the flow control of a LeaseKeepAlive call. */

import { beforeEach, describe, expect, it } from "vitest";
import { etcdError } from "../../../../../src/formats/kv/errors.ts";
import type { LeaseTtlResponse } from "../../../../../src/formats/kv/messages.ts";
import {
  KeepAliveStream,
  MAX_PENDING_RENEWALS,
} from "../../../../../src/kv/etcd/server/keep-alive-stream.ts";
import { FakeResponseStream } from "../../../../support/etcd/fake-response-stream.ts";

const HEADER = { clusterId: 1n, memberId: 1n, revision: 1, raftTerm: 1 };

let client: FakeResponseStream<LeaseTtlResponse>;
let stream: KeepAliveStream;
let renewals: ((error?: Error) => void)[];
let hasRoom: boolean;

beforeEach(() => {
  hasRoom = true;
  renewals = [];
  client = new FakeResponseStream();
  stream = new KeepAliveStream(
    client,
    (id) =>
      new Promise((resolve, reject) =>
        renewals.push((error) => (error ? reject(error) : resolve({ header: HEADER, id, ttl: 5 }))),
      ),
    () => hasRoom,
  );
});

/** Completes one renewal, and returns the IDs in the responses that follow. */
async function finish(position: number, error?: Error): Promise<bigint[]> {
  renewals[position]!(error);
  await new Promise((resolve) => setImmediate(resolve));
  return client.take().map(({ id }) => id);
}

describe("KeepAliveStream", () => {
  it("responds in the order of the requests, and ends after the last response", async () => {
    for (const id of [1n, 2n]) stream.handleRequest({ id });
    stream.handleRequestsEnd();
    expect(await finish(1)).toEqual([]);
    expect(client.outcome).toBeNull();
    expect(await finish(0)).toEqual([1n, 2n]);
    expect(client.outcome).toBe("ok");
  });

  it("ends with the error of a renewal, after the earlier responses", async () => {
    for (const id of [1n, 2n]) stream.handleRequest({ id });
    await finish(1, etcdError("timeout"));
    expect(await finish(0)).toEqual([1n]);
    expect(client.outcome).toBe("etcdserver: request timed out");
  });

  it("pauses the requests while too many renewals are pending", async () => {
    for (let count = 0; count < MAX_PENDING_RENEWALS; count++) stream.handleRequest({ id: 1n });
    expect(client.isPaused).toBe(true);
    await finish(0);
    expect(client.isPaused).toBe(false);
  });

  it("renews one lease at a time while the server has no room", async () => {
    hasRoom = false;
    stream.handleRequest({ id: 1n });
    expect(client.isPaused).toBe(true);
    expect(await finish(0)).toEqual([1n]);
    expect(client.isPaused).toBe(false);
  });

  it("pauses the requests while the client does not read", async () => {
    client.room = 0;
    stream.handleRequest({ id: 1n });
    await finish(0);
    expect(client.isPaused).toBe(true);
    stream.handleDrain();
    expect(client.isPaused).toBe(false);
  });
});
