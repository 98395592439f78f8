/**
 * Tests how a receiver admits large frames and divides its window and memory among their senders.
 */

import { describe, expect, it } from "vitest";
import { HEADER_BYTES } from "../../../../src/network/transport/datagram.ts";
import {
  type InboundStream,
  FlowControl,
  MAX_INITIAL_WINDOW_BYTES,
} from "../../../../src/network/transport/flow-control.ts";
import { oneNode } from "../../../support/transport/transport-fixture.ts";

const MIB = 1_048_576;
const WINDOW_BYTES = 400_000;
const CHUNK_BYTES = 25_000;

function createFlowFixture(pendingRequestBytes: (() => number) | null = () => 0) {
  const admitted: number[] = [];
  const expired: number[] = [];
  const flow = new FlowControl({
    windowBytes: WINDOW_BYTES,
    maxBytes: 64 * MIB,
    pendingRequestBytes,
  });
  const newStream = (id: number, totalBytes = MIB): InboundStream => ({
    totalBytes,
    chunkBytes: CHUNK_BYTES,
    lastChunkMs: 0,
    onAdmitted: () => void admitted.push(id),
    onExpired: () => void expired.push(id),
  });
  return { flow, newStream, admitted, expired };
}

describe("FlowControl for large incoming messages", () => {
  it("queues new senders in arrival order when the receive buffer is fully allocated", () => {
    const { flow, newStream, admitted } = createFlowFixture();
    const all = [1, 2, 3, 4, 5, 6, 7].map((id) => newStream(id));
    const results = all.map((stream) => flow.register(stream, 0));
    expect(results).toEqual([
      "admitted",
      "admitted",
      "admitted",
      "admitted",
      "queued",
      "queued",
      "queued",
    ]);
    const windows = all.map((stream) => flow.windowBytes(stream));
    expect(windows).toEqual([100_000, 100_000, 100_000, 100_000, 0, 0, 0]);
    flow.admitWaiting(1);
    expect(admitted).toEqual([]);
    flow.unregister(all[2]!);
    flow.admitWaiting(2);
    flow.unregister(all[0]!);
    flow.admitWaiting(3);
    expect(admitted).toEqual([5, 6]);
  });

  it("divides the receive buffer equally among the active senders", () => {
    const { flow, newStream } = createFlowFixture();
    const [first, second] = [newStream(1), newStream(2)];
    flow.register(first, 0);
    expect(flow.windowBytes(first)).toBe(WINDOW_BYTES);
    flow.register(second, 0);
    expect(flow.windowBytes(first)).toBe(WINDOW_BYTES / 2);
    flow.unregister(second);
    expect(flow.windowBytes(first)).toBe(WINDOW_BYTES);
  });

  it("admits a message of up to 128 KiB at once, even if the node is over its memory limit", () => {
    const { flow, newStream } = createFlowFixture(() => 100 * MIB);
    for (let id = 1; id <= 6; id++) flow.register(newStream(id), 0);
    expect(flow.register(newStream(7, MAX_INITIAL_WINDOW_BYTES), 0)).toBe("admitted");
  });

  it("delays a message that would put a busy node over its memory limit", () => {
    let pendingBytes = 7.5 * MIB;
    const { flow, newStream, admitted } = createFlowFixture(() => pendingBytes);
    expect(flow.register(newStream(1), 0)).toBe("queued");
    flow.admitWaiting(1);
    expect(admitted).toEqual([]);
    pendingBytes = 6.5 * MIB;
    flow.admitWaiting(2);
    expect(admitted).toEqual([1]);
    const other = createFlowFixture(() => 0);
    expect(other.flow.register(other.newStream(1, 20 * MIB), 0)).toBe("admitted");
  });

  it("admits a new sender in place of a stalled one", () => {
    const { flow, newStream, admitted } = createFlowFixture();
    const all = [1, 2, 3, 4].map((id) => newStream(id));
    for (const stream of all) flow.register(stream, 0);
    for (const stream of all.slice(1)) flow.handleChunk(stream, 600);
    const waiting = newStream(5);
    waiting.lastChunkMs = 600;
    expect(flow.register(waiting, 600)).toBe("admitted");
    expect(admitted).toEqual([]);
    flow.handleChunk(all[0]!, 700);
    flow.handleChunk(waiting, 700);
    expect(flow.register(newStream(6), 700)).toBe("queued");
  });

  it("admits one waiting sender every 250 ms even if the node stays over its memory limit", () => {
    const { flow, newStream, admitted } = createFlowFixture(() => 100 * MIB);
    for (const id of [1, 2]) expect(flow.register(newStream(id), 0)).toBe("queued");
    flow.admitWaiting(249);
    expect(admitted).toEqual([]);
    flow.admitWaiting(250);
    expect(admitted).toEqual([1]);
    flow.admitWaiting(499);
    expect(admitted).toEqual([1]);
    flow.admitWaiting(500);
    expect(admitted).toEqual([1, 2]);
  });

  it("does not let very slow senders block other senders indefinitely", () => {
    const { flow, newStream, admitted } = createFlowFixture();
    const slow = [1, 2, 3, 4].map((id) => newStream(id));
    for (const stream of slow) flow.register(stream, 0);
    const [fifth, sixth] = [newStream(5), newStream(6)];
    expect(flow.register(fifth, 0)).toBe("queued");
    for (let nowMs = 100; nowMs <= 1_000; nowMs += 100) {
      for (const stream of [...slow, fifth]) flow.handleChunk(stream, nowMs);
      flow.admitWaiting(nowMs);
    }
    expect(admitted).toEqual([]);
    for (const stream of [...slow, fifth]) flow.handleChunk(stream, 1_100);
    flow.admitWaiting(1_100);
    expect(admitted).toEqual([5]);
    for (const stream of slow) flow.handleChunk(stream, 1_200);
    expect(flow.register(sixth, 1_200)).toBe("admitted");
    expect(flow.windowBytes(sixth)).toBe(WINDOW_BYTES / 2);
  });

  it("forgets a waiting sender that has gone silent", () => {
    const { flow, newStream, admitted, expired } = createFlowFixture();
    for (let id = 1; id <= 6; id++) flow.register(newStream(id), 0);
    flow.admitWaiting(2_000);
    expect(expired).toEqual([5, 6]);
    expect(admitted).toEqual([]);
  });

  it("throttles only clients, never other nodes", () => {
    const { flow, newStream } = createFlowFixture(null);
    const all = Array.from({ length: 20 }, (_, id) => newStream(id));
    expect(all.map((stream) => flow.register(stream, 0))).toEqual(all.map(() => "admitted"));
    expect(flow.windowBytes(all[19]!)).toBe(WINDOW_BYTES);
  });
});

describe("flow control with 15 clients that send large frames to one node", () => {
  it("delivers every frame without exceeding the node's receive buffer", () => {
    const receiveWindowBytes = 212_992;
    const clients = 15;
    const frameBytes = 150_000;
    const { network, node } = oneNode({ receiveWindowBytes, delayMs: [0.3, 0.6] });
    const all = Array.from({ length: clients }, (_, i) => network.client({ boot: 100 + i }));
    for (const client of all) network.connect(client, node);
    network.run(200);
    network.sent.length = 0;
    for (const [i, { endpoint }] of all.entries()) {
      const body = new Uint8Array(frameBytes).fill(i);
      const [connection] = endpoint.connections();
      endpoint.send(connection!, { type: "request", attemptId: 1, hops: 0, caller: null, body });
      expect(endpoint.isSending(connection!, 1)).toBe(true);
    }
    let peakBytes = 0;
    network.runUntil("all frames arrive", () => {
      peakBytes = Math.max(peakBytes, network.bytesInFlightTo(node.address));
      return node.frames.length === clients;
    });
    expect(peakBytes).toBeLessThan(receiveWindowBytes);
    expect(new Set(node.frames.map(({ connection }) => connection)).size).toBe(clients);
    network.run(1_000);
    for (const { endpoint } of all)
      expect(endpoint.isSending(endpoint.connections()[0]!, 1)).toBe(false);
    const { port } = node.address;
    const sent = network.sent.filter(({ to }) => to.port === port);
    const sentBytes = sent.reduce((sum, { datagram }) => sum + datagram.length - HEADER_BYTES, 0);
    expect(sentBytes).toBeLessThan(clients * frameBytes * 1.5);
  });
});
