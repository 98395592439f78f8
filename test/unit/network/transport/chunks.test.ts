/** Tests how frames larger than a datagram are split into chunks, retransmitted and reassembled. */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { seededRandom } from "../../../../src/base/random.ts";
import type { LinkFrame } from "../../../../src/formats/frames.ts";
import { acquireBuffer } from "../../../../src/network/transport/buffer-pool.ts";
import { ChunkReceiver } from "../../../../src/network/transport/chunk-receiver.ts";
import { ChunkSender } from "../../../../src/network/transport/chunk-sender.ts";
import { MAX_FRAGMENTS } from "../../../../src/network/transport/fragments.ts";
import { FlowControl } from "../../../../src/network/transport/flow-control.ts";
import { appendFrame, connectedPair } from "../../../support/transport/transport-fixture.ts";

const WINDOW_BYTES = 20_000;
type Chunk = Extract<LinkFrame, { type: "chunk" }>;

/**
 * Creates the flow control for a receiver.
 *
 * @param pendingRequestBytes - Non-null if the senders are clients, whose streams may be queued.
 */
function createFlowControl(
  maxBytes = 64 * 1_048_576,
  pendingRequestBytes: (() => number) | null = null,
): FlowControl {
  return new FlowControl({
    windowBytes: WINDOW_BYTES,
    maxBytes,
    pendingRequestBytes,
  });
}

function receiverFor(shared: FlowControl): ChunkReceiver {
  return new ChunkReceiver(shared, () => {});
}

/**
 * Creates a sender and a receiver, with helpers that move chunks and acknowledgments between them.
 */
function createChunkFixture(initialWindowBytes?: number, shared = createFlowControl()) {
  const sender = new ChunkSender(initialWindowBytes);
  const receiver = receiverFor(shared);
  const reassembled: Uint8Array[] = [];
  const emitChunks = (nowMs: number, windowBytes = WINDOW_BYTES, backgroundChunks = 0): Chunk[] => {
    const chunks: Chunk[] = [];
    sender.emitChunks(nowMs, 20, windowBytes, (chunk) => chunks.push(chunk), backgroundChunks);
    return chunks;
  };
  return {
    sender,
    reassembled,
    /** Returns the chunks that the sender emits now, each formatted as "stream:index". */
    emit: (...args: Parameters<typeof emitChunks>) =>
      emitChunks(...args).map(({ stream, index }) => `${stream}:${index}`),
    /**
     * Delivers the chunks that the sender emits now to the receiver, except those that `isLost`
     * selects.
     */
    exchange: (nowMs: number, isLost: (chunk: Chunk) => boolean = () => false): Chunk[] => {
      const chunks = emitChunks(nowMs);
      for (const chunk of chunks) {
        const result = isLost(chunk) ? null : receiver.handleChunk(chunk, nowMs);
        if (result instanceof Uint8Array) reassembled.push(result);
      }
      return chunks;
    },
    /** Delivers the receiver's pending acknowledgments to the sender. */
    acknowledge: (nowMs: number) => receiver.takeAcks((ack) => sender.handleAck(ack, nowMs, 0.2)),
    /** Gives the sender an acknowledgment with the given fields, bypassing the receiver. */
    injectAck: (
      nowMs: number,
      stream: number,
      base: number,
      bits: number[] = [],
      windowBytes = 0,
    ) => {
      const ack = { type: "chunkAck", stream, base, windowBytes } as const;
      sender.handleAck({ ...ack, bits: Uint8Array.from(bits) }, nowMs, 1);
    },
  };
}

describe("sending a large message in chunks", () => {
  it("delivers each message intact and exactly once despite loss, duplication and reordering", async () => {
    const offset = fc.integer({ min: -1, max: 1 });
    const anySize = fc.record({
      chunkCount: fc.constant(0),
      bytes: fc.integer({ min: 1, max: 60_000 }),
    });
    const nearWindow = offset.map((bytes) => ({ chunkCount: 0, bytes: WINDOW_BYTES + bytes }));
    // Favor chunk counts near a multiple of 8, because an acknowledgment has one bit per chunk.
    const nearChunkBoundary = fc.record({
      chunkCount: fc.constantFrom(1, 2, 8, 9, 16, 64),
      bytes: offset,
    });
    const faults = fc.record({
      seed: fc.nat(1_000_000),
      sizes: fc.array(fc.oneof(anySize, nearWindow, nearChunkBoundary), {
        minLength: 1,
        maxLength: 4,
      }),
      chunkBytes: fc.integer({ min: 64, max: 1_200 }),
      loss: fc.constantFrom(0, 0.1, 0.3, 0.6),
      copies: fc.constantFrom(1, 2),
    });
    await fc.assert(
      fc.property(faults, ({ seed, sizes, chunkBytes, loss, copies }) => {
        const random = seededRandom(seed);
        const frames = sizes.map(({ chunkCount, bytes }, i) =>
          Uint8Array.from({ length: chunkCount * chunkBytes + bytes }, (_, k) => k * 7 + i),
        );
        const shared = createFlowControl();
        const [sender, receiver] = [new ChunkSender(), receiverFor(shared)];
        for (const frame of frames)
          expect(sender.add(new Uint8Array(frame), null, chunkBytes, 0)).toBe(true);
        const reassembled: Uint8Array[] = [];
        let wire: Chunk[] = [];
        let nowMs = 0;
        while (sender.isBusy && nowMs < 100_000) {
          nowMs += 1;
          const abandoned = sender.emitChunks(nowMs, 20, WINDOW_BYTES, (chunk) => {
            for (let i = 0; i < copies; i++) if (random() >= loss) wire.push(chunk);
          });
          expect(abandoned).toBe(0);
          const arriving = wire.filter(() => random() < 0.5).toSorted(() => random() - 0.5);
          wire = wire.filter((chunk) => !arriving.includes(chunk));
          for (const chunk of arriving) {
            const result = receiver.handleChunk(chunk, nowMs);
            if (result instanceof Uint8Array) reassembled.push(result);
          }
          receiver.takeAcks((ack) => {
            if (random() >= loss) sender.handleAck(ack, nowMs, 3);
          });
        }
        expect(sender.isBusy).toBe(false);
        const sortedHex = (all: readonly Uint8Array[]) =>
          all.map((bytes) => Buffer.from(bytes).toString("hex")).toSorted();
        expect(sortedHex(reassembled)).toEqual(sortedHex(frames));
        expect(shared.bytes).toBe(0);
      }),
      { numRuns: 60 },
    );
  });

  it("limits the receiver's memory for incomplete messages from a stalled sender", () => {
    const shared = createFlowControl(3_000_000);
    const [first, second] = [receiverFor(shared), receiverFor(shared)];
    const size = { totalBytes: 2_000_000, chunkBytes: 1_000 };
    const chunk = { type: "chunk", stream: 1, ...size, index: 0, bytes: new Uint8Array(1_000) };
    const accept = (receiver: ChunkReceiver) => receiver.handleChunk(chunk as Chunk, 1);
    expect(accept(first)).toBeNull();
    expect(accept(second)).toBe("total reassembly limit exceeded");
    first.expireStalled(Infinity);
    expect(accept(second)).toBeNull();
    expect(second.expireStalled(20_000)).toBe(1);
    expect(shared.bytes).toBe(0);
  });

  it("releases a message's buffer only once all of its chunks are acknowledged", () => {
    const { sender, emit, injectAck } = createChunkFixture();
    const [bytes, duplicate] = [acquireBuffer(200_000), acquireBuffer(200_000)];
    for (const buffer of [bytes, duplicate])
      expect(sender.add(buffer, "one", 60_000, 0)).toBe(true);
    expect(acquireBuffer(200_000).buffer).toBe(duplicate.buffer);
    emit(1, 1_000_000);
    expect(acquireBuffer(200_000).buffer).not.toBe(bytes.buffer);
    injectAck(2, 1, 0, [0b0111]);
    expect(acquireBuffer(200_000).buffer).not.toBe(bytes.buffer);
    injectAck(3, 1, 4);
    expect(acquireBuffer(200_000).buffer).toBe(bytes.buffer);
  });

  it("pauses while the receiver has no room, apart from an occasional probe", () => {
    const { sender, emit, injectAck } = createChunkFixture(5_000);
    sender.add(new Uint8Array(40_000), "first", 1_000, 0);
    sender.add(new Uint8Array(40_000), null, 1_000, 0);
    // The second message is a run of the chunks 1 to 4.
    expect(emit(1)).toEqual(["1:0", "1:1"]);
    injectAck(2, 1, 0);
    expect(emit(2)).toEqual([]);
    expect(sender.nextDeadlineMs()).toBeLessThanOrEqual(252);
    expect(emit(251)).toEqual([]);
    expect(emit(252)).toEqual(["1:0"]);
    injectAck(253, 1, 0);
    expect(sender.has("first")).toBe(true);
    // The receiver grants a window before the next probe is due, so the sender resumes immediately.
    injectAck(300, 1, 0, [], 3_000);
    expect(emit(300)).toEqual(["1:0", "1:1", "1:2"]);
  });

  it("delivers all queued messages even if the chunks of the first message are lost for a while", () => {
    const { sender, reassembled, exchange, acknowledge } = createChunkFixture();
    const all = Array.from({ length: 100 }, (_, i) => i + 1);
    for (const i of all) sender.add(new Uint8Array(150).fill(i), null, 100, 0);
    for (let nowMs = 0; nowMs <= 200 && sender.isBusy; nowMs += 0.2) {
      const chunks = exchange(nowMs, ({ stream }) => stream === 1 && nowMs < 15);
      expect(new Set(chunks.map(({ stream }) => stream)).size).toBeLessThanOrEqual(16);
      acknowledge(nowMs);
    }
    expect(reassembled.map(([first]) => first!).toSorted((a, b) => a - b)).toEqual(all);
  });

  it("sends each chunk of a smaller message twice if the network is lossy", () => {
    const { sender, emit, injectAck } = createChunkFixture();
    const largeWindowBytes = 1_000_000;
    sender.add(new Uint8Array(3_000), null, 1_000, 0);
    // The three chunks are first sent as one run.
    expect(emit(0, largeWindowBytes)).toEqual(["1:0"]);
    injectAck(2, 1, 0, [0b100]);
    expect(emit(4, largeWindowBytes)).toEqual(["1:0", "1:1", "1:0", "1:1"]);
    injectAck(6, 1, 3);
    sender.add(new Uint8Array(2_000), null, 1_000, 6);
    expect(emit(6, largeWindowBytes)).toEqual(["2:0", "2:1", "2:0", "2:1"]);
    injectAck(8, 2, 2);
    sender.add(new Uint8Array(40_000), null, 20_000, 8);
    expect(emit(8, largeWindowBytes)).toEqual(["3:0"]);
  });

  it.each([
    ["a node", 9_600, null, false],
    ["a node", 9_601, null, true],
    ["a client", 9_600, () => 0, true],
  ])(
    "acknowledges the first chunk at once unless the message is small and comes from a node (from %s, %d bytes)",
    (_, totalBytes, pendingRequestBytes, isAcknowledged) => {
      const receiver = receiverFor(createFlowControl(undefined, pendingRequestBytes));
      const bytes = new Uint8Array(1_000);
      receiver.handleChunk(
        { type: "chunk", stream: 1, totalBytes, chunkBytes: 1_000, index: 0, bytes },
        0,
      );
      expect(receiver.hasPendingAcks).toBe(isAcknowledged);
    },
  );

  it("does not treat the network as lossy after a single timeout", () => {
    const { sender, emit, injectAck } = createChunkFixture();
    sender.add(new Uint8Array(3_000), null, 1_000, 0);
    emit(0);
    expect(emit(20)).toEqual(["1:1", "1:2"]);
    injectAck(21, 1, 3);
    sender.add(new Uint8Array(2_000), null, 1_000, 21);
    expect(emit(21)).toEqual(["2:0", "2:1"]);
  });

  it("sends only a probe after each timeout, because the other chunks may be in a queue", () => {
    const { sender, emit } = createChunkFixture();
    for (const _ of [1, 2, 3]) sender.add(new Uint8Array(5_000), null, 1_000, 0);
    emit(0);
    for (const nowMs of [300, 600, 900]) expect(emit(nowMs)).toEqual(["3:3", "3:4"]);
  });

  it("does not abandon a frame that waits behind one that is still arriving", () => {
    const { sender, reassembled, exchange, acknowledge } = createChunkFixture();
    for (const bytes of [400_000, 2_000]) sender.add(new Uint8Array(bytes), null, 1_000, 0);
    for (let nowMs = 0; sender.isBusy; nowMs += 1_000) {
      exchange(nowMs);
      acknowledge(nowMs);
    }
    expect(reassembled).toHaveLength(2);
  });

  it("tolerates an acknowledgment with an unknown message ID or out-of-range values", () => {
    const { sender, emit, injectAck } = createChunkFixture();
    sender.add(new Uint8Array(50_000), null, 1_000, 0);
    emit(1);
    for (let i = 0; i < 2_000; i++) {
      injectAck(2, i % 5, 0, Array<number>(i % 20).fill(0), i % 2);
      injectAck(2, 2 + i, 0xffff_ffff);
    }
    expect(sender.isBusy).toBe(true);
    injectAck(2, 1, 0xffff_ffff, Array<number>(9).fill(0));
    expect(sender.isBusy).toBe(false);
    expect(sender.nextDeadlineMs()).toBe(Number.POSITIVE_INFINITY);
  });
});

describe("Endpoint.flushBackground", () => {
  it("sends a large low-priority message gradually, at most 16 chunks and one run per call", () => {
    const { network, a, b, toB } = connectedPair({ delayMs: [0.2, 0.2] });
    const bytes = Uint8Array.from({ length: 90_000 }, (_, i) => (i * 31 + (i >> 8)) & 255);
    a.endpoint.send(toB, appendFrame(4, bytes), true);
    const { counters } = a.endpoint;
    const datagramsSentBy = (run: () => void): number => {
      const before = counters.datagramsOut;
      run();
      return counters.datagramsOut - before;
    };
    expect(datagramsSentBy(() => network.run(5))).toBe(0);
    const hasMore: boolean[] = [];
    const flushBackground = (): void => {
      hasMore.push(a.endpoint.flushBackground(network.nowMs));
    };
    for (let count = 0; count < 3; count++) {
      expect(datagramsSentBy(flushBackground)).toBeLessThanOrEqual(16 + MAX_FRAGMENTS);
      expect(datagramsSentBy(() => network.run(5))).toBe(0);
    }
    // The first call is limited by the initial congestion window.
    expect(hasMore).toEqual([false, true, false]);
    expect(a.endpoint.flushBackground(network.nowMs)).toBe(false);
    const arrived = b.frames.flatMap(({ frame }) => (frame.type === "raft" ? [frame.bytes] : []));
    expect(
      arrived.map((reassembled) => Buffer.compare(reassembled ?? new Uint8Array(0), bytes)),
    ).toEqual([0]);
  });
});
