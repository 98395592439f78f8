/** Frames in parts: sender and receiver alone, over a wire that the test holds in its hands. */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { seededRandom } from "../../../src/base/random.ts";
import type { LinkFrame } from "../../../src/protocol/frames.ts";
import { acquireBuffer } from "../../../src/transport/buffer-pool.ts";
import { ChunkReceiver } from "../../../src/transport/chunk-receiver.ts";
import { ChunkSender } from "../../../src/transport/chunk-sender.ts";
import { FlowControl } from "../../../src/transport/flow-control.ts";
import { appendFrame, connectedPair } from "../../support/transport/transport-fixture.ts";

const WINDOW_BYTES = 20_000;
type Chunk = Extract<LinkFrame, { type: "chunk" }>;

/** `pendingRequestBytes`: of clients; without it streams need no turn. */
function flow(bytesMax = 64 * 1_048_576, heldBytes: (() => number) | null = null): FlowControl {
  return new FlowControl({
    windowBytes: WINDOW_BYTES,
    maxBytes: bytesMax,
    pendingRequestBytes: heldBytes,
  });
}

function receiverFor(shared: FlowControl): ChunkReceiver {
  return new ChunkReceiver(shared, () => {});
}

/** A sender, and a receiver at which arrives at once what leaves, unless it `isLost`. */
function stage(unaskedBytes?: number, shared = flow()) {
  const sender = new ChunkSender(unaskedBytes);
  const receiver = receiverFor(shared);
  const whole: Uint8Array[] = [];
  const leave = (nowMs: number, windowBytes = WINDOW_BYTES, backgroundParts = 0): Chunk[] => {
    const chunks: Chunk[] = [];
    sender.emitChunks(nowMs, 20, windowBytes, (chunk) => chunks.push(chunk), backgroundParts);
    return chunks;
  };
  return {
    sender,
    whole,
    /** What leaves, as "stream:part". */
    sent: (...how: Parameters<typeof leave>) =>
      leave(...how).map(({ stream, index }) => `${stream}:${index}`),
    exchange: (nowMs: number, isLost: (chunk: Chunk) => boolean = () => false): Chunk[] => {
      const chunks = leave(nowMs);
      for (const chunk of chunks) {
        const result = isLost(chunk) ? null : receiver.handleChunk(chunk, nowMs);
        if (result instanceof Uint8Array) whole.push(result);
      }
      return chunks;
    },
    acknowledge: (nowMs: number) => receiver.takeAcks((ack) => sender.handleAck(ack, nowMs, 0.2)),
    hears: (nowMs: number, stream: number, base: number, bits: number[] = [], windowBytes = 0) => {
      const ack = { type: "chunkAck", stream, base, windowBytes } as const;
      sender.handleAck({ ...ack, bits: Uint8Array.from(bits) }, nowMs, 1);
    },
  };
}

describe("a chunk stream", () => {
  it("hands on exactly what was sent, once, whatever is lost, doubled or reordered", () => {
    const offset = fc.integer({ min: -1, max: 1 });
    const anySize = fc.record({
      parts: fc.constant(0),
      bytes: fc.integer({ min: 1, max: 60_000 }),
    });
    const nearWindow = offset.map((bytes) => ({ parts: 0, bytes: WINDOW_BYTES + bytes }));
    // Acknowledgements have one bit for each part.
    const nearParts = fc.record({ parts: fc.constantFrom(1, 2, 8, 9, 16, 64), bytes: offset });
    const faults = fc.record({
      seed: fc.nat(1_000_000),
      sizes: fc.array(fc.oneof(anySize, nearWindow, nearParts), { minLength: 1, maxLength: 4 }),
      chunkBytes: fc.integer({ min: 64, max: 1_200 }),
      loss: fc.constantFrom(0, 0.1, 0.3, 0.6),
      copies: fc.constantFrom(1, 2),
    });
    fc.assert(
      fc.property(faults, ({ seed, sizes, chunkBytes, loss, copies }) => {
        const random = seededRandom(seed);
        const frames = sizes.map(({ parts, bytes }, i) =>
          Uint8Array.from({ length: parts * chunkBytes + bytes }, (_, k) => k * 7 + i),
        );
        const shared = flow();
        const [sender, receiver] = [new ChunkSender(), receiverFor(shared)];
        for (const frame of frames)
          expect(sender.add(new Uint8Array(frame), null, chunkBytes, 0)).toBe(true);
        const whole: Uint8Array[] = [];
        let wire: Chunk[] = [];
        let nowMs = 0;
        while (sender.isBusy && nowMs < 100_000) {
          nowMs += 1;
          const givenUp = sender.emitChunks(nowMs, 20, WINDOW_BYTES, (chunk) => {
            for (let i = 0; i < copies; i++) if (random() >= loss) wire.push(chunk);
          });
          expect(givenUp).toBe(0);
          const arriving = wire.filter(() => random() < 0.5).toSorted(() => random() - 0.5);
          wire = wire.filter((chunk) => !arriving.includes(chunk));
          for (const chunk of arriving) {
            const result = receiver.handleChunk(chunk, nowMs);
            if (result instanceof Uint8Array) whole.push(result);
          }
          receiver.takeAcks((ack) => {
            if (random() >= loss) sender.handleAck(ack, nowMs, 3);
          });
        }
        expect(sender.isBusy).toBe(false);
        const inOrder = (all: readonly Uint8Array[]) =>
          all.map((bytes) => Buffer.from(bytes).toString("hex")).toSorted();
        expect(inOrder(whole)).toEqual(inOrder(frames));
        expect(shared.bytes).toBe(0);
      }),
      { numRuns: 60 },
    );
  });

  it("shares one bound with all others, and gives back what it held", () => {
    const shared = flow(3_000_000);
    const [first, second] = [receiverFor(shared), receiverFor(shared)];
    const size = { totalBytes: 2_000_000, chunkBytes: 1_000 };
    const chunk = { type: "chunk", stream: 1, ...size, index: 0, bytes: new Uint8Array(1_000) };
    const accept = (at: ChunkReceiver) => at.handleChunk(chunk as Chunk, 1);
    expect(accept(first)).toBeNull();
    expect(accept(second)).toBe("total reassembly limit exceeded");
    first.expireStalled(Infinity);
    expect(accept(second)).toBeNull();
    expect(second.expireStalled(20_000)).toBe(1);
    expect(shared.bytes).toBe(0);
  });

  it("gives the memory of a frame back when all of it has arrived, or when it is not taken", () => {
    const { sender, sent, hears } = stage();
    const [bytes, same] = [acquireBuffer(200_000), acquireBuffer(200_000)];
    for (const one of [bytes, same]) expect(sender.add(one, "one", 60_000, 0)).toBe(true);
    expect(acquireBuffer(200_000).buffer).toBe(same.buffer);
    sent(1, 1_000_000);
    expect(acquireBuffer(200_000).buffer).not.toBe(bytes.buffer);
    hears(2, 1, 0, [0b0111]);
    expect(acquireBuffer(200_000).buffer).not.toBe(bytes.buffer);
    hears(3, 1, 4);
    expect(acquireBuffer(200_000).buffer).toBe(bytes.buffer);
  });

  it("that has to wait asks with one part now and then, and those behind it wait with it", () => {
    const { sender, sent, hears } = stage(5_000);
    sender.add(new Uint8Array(40_000), "first", 1_000, 0);
    sender.add(new Uint8Array(40_000), null, 1_000, 0);
    expect(sent(1)).toEqual(["1:0", "1:1", "1:2", "1:3", "1:4"]);
    hears(2, 1, 0);
    expect(sent(2)).toEqual([]);
    expect(sender.nextDeadlineMs()).toBeLessThanOrEqual(252);
    expect(sent(251)).toEqual([]);
    expect(sent(252)).toEqual(["1:0"]);
    hears(253, 1, 0);
    expect(sender.has("first")).toBe(true);
    // The answer that says go came before the next question.
    hears(300, 1, 0, [], 3_000);
    expect(sent(300)).toEqual(["1:0", "1:1", "1:2"]);
  });

  it("is neither refused nor taken for finished, however many are behind it, when its parts are lost", () => {
    const { sender, whole, exchange, acknowledge } = stage();
    const all = Array.from({ length: 100 }, (_, i) => i + 1);
    for (const i of all) sender.add(new Uint8Array(150).fill(i), null, 100, 0);
    for (let nowMs = 0; nowMs <= 200 && sender.isBusy; nowMs += 0.2) {
      const chunks = exchange(nowMs, ({ stream }) => stream === 1 && nowMs < 15);
      expect(new Set(chunks.map(({ stream }) => stream)).size).toBeLessThanOrEqual(16);
      acknowledge(nowMs);
    }
    expect(whole.map(([first]) => first!).toSorted((a, b) => a - b)).toEqual(all);
  });

  it("that is small leaves in two copies after a loss, and a large one in one", () => {
    const { sender, sent, hears } = stage();
    const wide = 1_000_000;
    sender.add(new Uint8Array(3_000), null, 1_000, 0);
    expect(sent(0, wide)).toEqual(["1:0", "1:1", "1:2"]);
    hears(2, 1, 0, [0b100]);
    expect(sent(4, wide)).toEqual(["1:0", "1:1", "1:0", "1:1"]);
    hears(6, 1, 3);
    sender.add(new Uint8Array(2_000), null, 1_000, 6);
    expect(sent(6, wide)).toEqual(["2:0", "2:1", "2:0", "2:1"]);
    hears(8, 2, 2);
    sender.add(new Uint8Array(40_000), null, 20_000, 8);
    expect(sent(8, wide)).toEqual(["3:0", "3:1"]);
  });

  it.each([
    ["a node", 9_600, null, false],
    ["a node", 9_601, null, true],
    ["a client", 9_600, () => 0, true],
  ])("of %s and %d bytes: is its first part answered?", (_, totalBytes, held, isAnswered) => {
    const receiver = receiverFor(flow(undefined, held));
    const bytes = new Uint8Array(1_000);
    receiver.handleChunk(
      { type: "chunk", stream: 1, totalBytes, chunkBytes: 1_000, index: 0, bytes },
      0,
    );
    expect(receiver.hasPendingAcks).toBe(isAnswered);
  });

  it("leaves in one copy where the one before it met mere silence", () => {
    const { sender, sent, hears } = stage();
    sender.add(new Uint8Array(3_000), null, 1_000, 0);
    sent(0);
    expect(sent(20)).toEqual(["1:1", "1:2", "1:1", "1:2"]);
    hears(21, 1, 3);
    sender.add(new Uint8Array(2_000), null, 1_000, 21);
    expect(sent(21)).toEqual(["2:0", "2:1"]);
  });

  it("survives acknowledgements that make no sense", () => {
    const { sender, sent, hears } = stage();
    sender.add(new Uint8Array(50_000), null, 1_000, 0);
    sent(1);
    for (let i = 0; i < 2_000; i++) {
      hears(2, i % 5, 0, Array<number>(i % 20).fill(0), i % 2);
      hears(2, 2 + i, 0xffff_ffff);
    }
    expect(sender.isBusy).toBe(true);
    hears(2, 1, 0xffff_ffff, Array<number>(9).fill(0));
    expect(sender.isBusy).toBe(false);
    expect(sender.nextDeadlineMs()).toBe(Number.POSITIVE_INFINITY);
  });
});

// ---------------------------------------------------------------------------------------------
// Large frames that nobody waits for.

it("leave behind the flush, a few datagrams a turn, and arrive whole", () => {
  const { network, a, b, toB } = connectedPair({ delayMs: [0.2, 0.2] });
  const bytes = Uint8Array.from({ length: 60_000 }, (_, i) => (i * 31 + (i >> 8)) & 255);
  a.endpoint.send(toB, appendFrame(4, bytes), true);
  const { counters } = a.endpoint;
  const leftIn = (run: () => void): number => {
    const before = counters.datagramsOut;
    run();
    return counters.datagramsOut - before;
  };
  expect(leftIn(() => network.run(5))).toBe(0);
  const turns: boolean[] = [];
  const turn = (): void => {
    turns.push(a.endpoint.flushBackground(network.nowMs));
  };
  for (let count = 0; count < 4; count++) {
    expect(leftIn(turn)).toBeLessThanOrEqual(16);
    expect(leftIn(() => network.run(5))).toBe(0);
  }
  expect(turns).toEqual([true, true, true, false]);
  expect(a.endpoint.flushBackground(network.nowMs)).toBe(false);
  const arrived = b.frames.flatMap(({ frame }) => (frame.type === "raft" ? [frame.bytes] : []));
  expect(arrived.map((whole) => Buffer.compare(whole ?? new Uint8Array(0), bytes))).toEqual([0]);
});
