/** Whose large frames come in: turns, shares of the window, room; and many clients that send to one
 *  node at once. */

import { describe, expect, it } from "vitest";
import { HEADER_BYTES } from "../../../src/transport/datagram.ts";
import {
  type InboundStream,
  FlowControl,
  MAX_INITIAL_WINDOW_BYTES,
} from "../../../src/transport/flow-control.ts";
import { oneNode } from "../../support/transport/transport-fixture.ts";

const MIB = 1_048_576;
const WINDOW_BYTES = 400_000;
const PART_BYTES = 25_000;

function stage(heldBytes: (() => number) | null = () => 0) {
  const begun: number[] = [];
  const forgotten: number[] = [];
  const flow = new FlowControl({
    windowBytes: WINDOW_BYTES,
    maxBytes: 64 * MIB,
    pendingRequestBytes: heldBytes,
  });
  const incomer = (id: number, totalBytes = MIB): InboundStream => ({
    totalBytes,
    chunkBytes: PART_BYTES,
    lastChunkMs: 0,
    onAdmitted: () => void begun.push(id),
    onExpired: () => void forgotten.push(id),
  });
  return { flow, incomer, begun, forgotten };
}

describe("flow control of large frames", () => {
  it("lets in as many as have a few parts each in the window, and the others in order", () => {
    const { flow, incomer, begun } = stage();
    const all = [1, 2, 3, 4, 5, 6, 7].map((id) => incomer(id));
    const entered = all.map((one) => flow.register(one, 0));
    expect(entered).toEqual([
      "admitted",
      "admitted",
      "admitted",
      "admitted",
      "queued",
      "queued",
      "queued",
    ]);
    const windows = all.map((one) => flow.windowBytes(one));
    expect(windows).toEqual([100_000, 100_000, 100_000, 100_000, 0, 0, 0]);
    flow.admitWaiting(1);
    expect(begun).toEqual([]);
    flow.unregister(all[2]!);
    flow.admitWaiting(2);
    flow.unregister(all[0]!);
    flow.admitWaiting(3);
    expect(begun).toEqual([5, 6]);
  });

  it("gives one alone the whole window, and shares it with each that comes", () => {
    const { flow, incomer } = stage();
    const [first, second] = [incomer(1), incomer(2)];
    flow.register(first, 0);
    expect(flow.windowBytes(first)).toBe(WINDOW_BYTES);
    flow.register(second, 0);
    expect(flow.windowBytes(first)).toBe(WINDOW_BYTES / 2);
    flow.unregister(second);
    expect(flow.windowBytes(first)).toBe(WINDOW_BYTES);
  });

  it("makes none wait that is no larger than what is sent unasked", () => {
    const { flow, incomer } = stage(() => 100 * MIB);
    for (let id = 1; id <= 6; id++) flow.register(incomer(id), 0);
    expect(flow.register(incomer(7, MAX_INITIAL_WINDOW_BYTES), 0)).toBe("admitted");
  });

  it("lets nothing more in while its owner holds much, but always one when it holds nothing", () => {
    let held = 7.5 * MIB;
    const { flow, incomer, begun } = stage(() => held);
    expect(flow.register(incomer(1), 0)).toBe("queued");
    flow.admitWaiting(1);
    expect(begun).toEqual([]);
    held = 6.5 * MIB;
    flow.admitWaiting(2);
    expect(begun).toEqual([1]);
    const other = stage(() => 0);
    expect(other.flow.register(other.incomer(1, 20 * MIB), 0)).toBe("admitted");
  });

  it("passes on the turn of one that fell silent, and counts it again when it is heard", () => {
    const { flow, incomer, begun } = stage();
    const all = [1, 2, 3, 4].map((id) => incomer(id));
    for (const one of all) flow.register(one, 0);
    for (const one of all.slice(1)) flow.handleChunk(one, 600);
    const waiting = incomer(5);
    waiting.lastChunkMs = 600;
    expect(flow.register(waiting, 600)).toBe("admitted");
    expect(begun).toEqual([]);
    flow.handleChunk(all[0]!, 700);
    flow.handleChunk(waiting, 700);
    expect(flow.register(incomer(6), 700)).toBe("queued");
  });

  it("lets in the first that waits after a while, however much its owner holds", () => {
    const { flow, incomer, begun } = stage(() => 100 * MIB);
    for (const id of [1, 2]) expect(flow.register(incomer(id), 0)).toBe("queued");
    flow.admitWaiting(249);
    expect(begun).toEqual([]);
    flow.admitWaiting(250);
    expect(begun).toEqual([1]);
    flow.admitWaiting(499);
    expect(begun).toEqual([1]);
    flow.admitWaiting(500);
    expect(begun).toEqual([1, 2]);
  });

  it("passes on the turn of one that goes on too slowly, for good", () => {
    const { flow, incomer, begun } = stage();
    const slow = [1, 2, 3, 4].map((id) => incomer(id));
    for (const one of slow) flow.register(one, 0);
    const [fifth, sixth] = [incomer(5), incomer(6)];
    expect(flow.register(fifth, 0)).toBe("queued");
    for (let nowMs = 100; nowMs <= 1_000; nowMs += 100) {
      for (const one of [...slow, fifth]) flow.handleChunk(one, nowMs);
      flow.admitWaiting(nowMs);
    }
    expect(begun).toEqual([]);
    for (const one of [...slow, fifth]) flow.handleChunk(one, 1_100);
    flow.admitWaiting(1_100);
    expect(begun).toEqual([5]);
    for (const one of slow) flow.handleChunk(one, 1_200);
    expect(flow.register(sixth, 1_200)).toBe("admitted");
    expect(flow.windowBytes(sixth)).toBe(WINDOW_BYTES / 2);
  });

  it("forgets one that waits and asks no more", () => {
    const { flow, incomer, begun, forgotten } = stage();
    for (let id = 1; id <= 6; id++) flow.register(incomer(id), 0);
    flow.admitWaiting(2_000);
    expect(forgotten).toEqual([5, 6]);
    expect(begun).toEqual([]);
  });

  it("has no turns for nodes, and the whole window for each of their streams", () => {
    const { flow, incomer } = stage(null);
    const all = Array.from({ length: 20 }, (_, id) => incomer(id));
    expect(all.map((one) => flow.register(one, 0))).toEqual(all.map(() => "admitted"));
    expect(flow.windowBytes(all[19]!)).toBe(WINDOW_BYTES);
  });
});

describe("many clients that send large frames to one node", () => {
  it("never have more in flight than its receive buffer holds, and all of it arrives", () => {
    const receiveWindowBytes = 212_992;
    const clients = 15;
    const frameBytes = 150_000;
    const { network, node } = oneNode({ receiveWindowBytes, delayMs: [0.3, 0.6] });
    const all = Array.from({ length: clients }, (_, at) => network.client({ boot: 100 + at }));
    for (const client of all) network.connect(client, node);
    network.run(200);
    network.sent.length = 0;
    for (const [at, { endpoint }] of all.entries()) {
      const body = new Uint8Array(frameBytes).fill(at);
      const [connection] = endpoint.connections();
      endpoint.send(connection!, { type: "request", requestId: 1, hops: 0, body });
      expect(endpoint.isSending(connection!, 1)).toBe(true);
    }
    let most = 0;
    network.runUntil("all arrived", () => {
      most = Math.max(most, network.bytesInFlightTo(node.address));
      return node.frames.length === clients;
    });
    expect(most).toBeLessThan(receiveWindowBytes);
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
