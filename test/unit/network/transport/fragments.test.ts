/** Tests runs of chunks and the fragments that carry them (WIRE.md, rule 14). */

import { describe, expect, it } from "vitest";
import {
  MESSAGE_TYPE,
  readHeader,
  TYPE_OFFSET,
} from "../../../../src/network/transport/datagram.ts";
import { FragmentAssembler } from "../../../../src/network/transport/fragments.ts";
import type { FakeNetworkOptions } from "../../../support/transport/fake-network.ts";
import { seededEntropy } from "../../../support/transport/seeded-entropy.ts";
import {
  appendFrame,
  connectedPair,
  sendTo,
} from "../../../support/transport/transport-fixture.ts";

const isFragment = (datagram: Uint8Array) => datagram[TYPE_OFFSET] === MESSAGE_TYPE.fragment;

function headerOf(datagram: Uint8Array) {
  const header = readHeader(datagram);
  if (typeof header === "string") throw new Error(header);
  return header;
}

/** Connects two nodes, and returns a function that sends a frame from `a` to `b`. */
function pairWithRuns(options: FakeNetworkOptions = {}) {
  const pair = connectedPair(options);
  const { network, a, b } = pair;
  let index = 0;
  /** Sends a frame, and returns all datagrams that were sent until it has arrived intact. */
  const transfer = (size: number): Uint8Array[] => {
    const bytes = seededEntropy(++index)(size);
    network.sent.length = 0;
    sendTo(a, 2, appendFrame(index, bytes));
    network.runUntil("the frame arrives", () => b.frames.length > 0);
    const received = b.frames.splice(0).map(({ frame }) => ("bytes" in frame ? frame.bytes : null));
    expect(received.map((copy) => Buffer.compare(copy!, bytes))).toEqual([0]);
    return network.sent.splice(0).map(({ datagram }) => datagram);
  };
  network.run(100);
  return { ...pair, transfer };
}

describe("a run of chunks", () => {
  it("is encrypted once", () => {
    const datagrams = pairWithRuns().transfer(15_000);
    expect(datagrams.filter(isFragment)).toHaveLength(13);
    expect(new Set(datagrams.map((datagram) => headerOf(datagram).counter)).size).toBe(1);
  });

  it.each([576, 1_200, 1_472, 9_000, 20_000])(
    "fits into datagrams of %i bytes, and survives their reordering and duplication",
    (maxDatagramBytes) => {
      const { transfer } = pairWithRuns({ maxDatagramBytes, duplication: 0.2 });
      const datagrams = Array.from({ length: 60 }, (_, i) => transfer(1_000 + i * 1_231)).flat();
      expect(datagrams.some(isFragment)).toBe(true);
      expect(datagrams.filter(({ length }) => length > maxDatagramBytes)).toEqual([]);
    },
  );

  it.each([3_000, 30_000])(
    "gives way to single chunks for a while after a fragment of a %i-byte frame is lost",
    (size) => {
      const { network, transfer } = pairWithRuns();
      let sent = 0;
      network.filter = () => ++sent !== 2;
      const startMs = network.nowMs;
      transfer(size);
      expect(network.nowMs - startMs).toBeLessThan(12);
      const usesRuns = Array.from({ length: 25 }, () => transfer(30_000).some(isFragment));
      expect(usesRuns.slice(0, 15)).not.toContain(true);
      expect(usesRuns.at(-1)).toBe(true);
    },
  );
});

describe("the acknowledgment of a frame that arrived as one run", () => {
  it("shares the datagram of a prompt reply", () => {
    const { network, b, transfer } = pairWithRuns();
    expect(transfer(7_000).every(isFragment)).toBe(true);
    network.run(2);
    sendTo(b, 1);
    network.run(40);
    expect(network.sent).toHaveLength(1);
  });

  it("is sent by itself before the sender retransmits", () => {
    const { network, b, transfer } = pairWithRuns();
    transfer(7_000);
    network.run(40);
    expect(network.sent.map(({ from }) => from)).toEqual([b.address]);
  });

  it("does not slow down a sender that has more frames than it may have in flight", () => {
    const { network, a, b } = pairWithRuns();
    for (let index = 0; index < 50; index++)
      sendTo(a, 2, appendFrame(index, new Uint8Array(4_000)));
    network.run(3);
    expect(b.frames).toHaveLength(50);
  });
});

describe("an attack on fragments (WIRE.md rule 14)", () => {
  it.each([3, 7, 15, 16, 17, 18, 19, 20, 500])(
    "neither alters nor stops the frames if a copy with another byte %i overtakes each fragment",
    (offset) => {
      const { network, b, transfer } = pairWithRuns();
      network.filter = (datagram, from) => {
        if (isFragment(datagram))
          b.endpoint.receive(datagram.with(offset, datagram[offset]! ^ 1), from, network.nowMs);
        return true;
      };
      const startMs = network.nowMs;
      for (let round = 0; round < 40; round++) transfer(30_000);
      // One timeout per frame would take 400 ms.
      expect(network.nowMs - startMs).toBeLessThan(100);
      expect(b.endpoint.counters.dropped).not.toEqual({});
    },
  );

  it("gets no response to replayed or forged fragments, which do not count as contact", () => {
    const { network, a, b, toA, transfer } = pairWithRuns();
    const fragments = transfer(7_000);
    network.run(200);
    network.sent.length = 0;
    const { lastContactMs } = toA;
    const withNewCounter = fragments.map((fragment) => fragment.with(12, 1));
    for (const datagram of [...fragments, ...withNewCounter])
      network.inject(datagram, a.address, b.address);
    network.run(200);
    expect([network.sent, b.frames, toA.lastContactMs]).toEqual([[], [], lastContactMs]);
    expect(b.endpoint.counters.dropped).toEqual({ replayed: 6, "decryption failed": 1 });
    expect(transfer(7_000).every(isFragment)).toBe(true);
  });
});

describe("FragmentAssembler", () => {
  const PREFIX = "040404040000000000000002";
  const PIECES = ["00".repeat(13), "11".repeat(12)];
  /** Adds one of the two fragments of a message, in the layout that WIRE.md specifies. */
  function add(assembler: FragmentAssembler, index: number, counter = 2) {
    const datagram = Buffer.from(`72460506${PREFIX}0019020${index}${PIECES[index]}`, "hex");
    return assembler.add(datagram, { ...headerOf(datagram), counter }, 0);
  }

  it("restores the data message", () => {
    const assembler = new FragmentAssembler();
    expect(add(assembler, 1)).toBeNull();
    const message = Buffer.from(add(assembler, 0)!).toString("hex");
    expect(message).toBe(`72460505${PREFIX}${PIECES.join("")}`);
  });

  it("retains only the newest 64 incomplete messages", () => {
    const assembler = new FragmentAssembler();
    for (let counter = 1; counter <= 65; counter++) add(assembler, 0, counter);
    expect(add(assembler, 1, 2)).toBeInstanceOf(Uint8Array);
    expect(add(assembler, 1, 1)).toBeNull();
  });

  it("discards an incomplete message after a second", () => {
    const assembler = new FragmentAssembler();
    add(assembler, 0);
    assembler.sweep(1_000);
    expect(add(assembler, 1)).toBeNull();
  });
});
