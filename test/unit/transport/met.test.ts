/** Who was met: what processes say of themselves, several under one id, and strangers. */

import { describe, expect, it } from "vitest";
import { generateKey, withPreviousKey } from "../../../src/transport/key.ts";
import { appendFrame, connectedPair, sendTo } from "../../support/transport/transport-fixture.ts";
import { FakeNetwork, type TestProcess } from "../../support/transport/fake-network.ts";
import { seededEntropy } from "../../support/transport/seeded-entropy.ts";

describe("nodes", () => {
  it.each([2, 3])("also where each answer takes %i s", (seconds) => {
    const delayMs = [500 * seconds, 500 * seconds + 1] as const;
    for (let second = 0; second < 5; second++) {
      const network = new FakeNetwork({ delayMs });
      const a = network.client({ boot: 1 });
      const b = network.node({ id: 2, boot: 2 });
      // Its cookies change every five seconds, and that comes at another moment each time.
      b.endpoint.dial({ host: "10.66.6.6", port: 666 }, network.nowMs, 1);
      network.run(1_000 * second);
      network.connect(a, b, 15_000);
    }
  });
});

describe("a node that has two keys, while its cluster changes them,", () => {
  const [former, key] = [
    generateKey("test", seededEntropy(5)),
    generateKey("test", seededEntropy(6)),
  ];

  it.each([
    ["the former", former],
    ["the new", key],
  ])("meets those who have %s one only, whoever asks", (_, theirs) => {
    for (const asks of [0, 1]) {
      const network = new FakeNetwork();
      const both = network.node({ id: 1, boot: 1, key: withPreviousKey(key, former) });
      const other = network.node({ id: 2, boot: 2, key: theirs });
      network.connect([both, other][asks]!, [other, both][asks]!);
    }
  });
});

describe("hellos", () => {
  it("that change are told to every met node, at 30% loss too, and in the end the last one counts", () => {
    const { network, a, b } = connectedPair({ loss: 0 });
    network.loss = 0.3;
    for (let term = 1; term <= 5; term++) {
      b.hello = { ...b.hello!, userHost: `ana@lab-${term}` };
      b.endpoint.helloChanged(network.nowMs);
      network.run(20);
    }
    network.runUntil("the last hello", () => a.hellos.at(-1)?.hello.userHost === "ana@lab-5");
    network.run(3_000);
    expect(a.hellos.at(-1)).toMatchObject({ isFirst: false, hello: { userHost: "ana@lab-5" } });
    expect(a.endpoint.nodeConnection(2)?.remote).toMatchObject({
      hello: { userHost: "ana@lab-5" },
    });
  });
});

const OTHER_MACHINE = { host: "10.0.0.3", port: 7402 };

describe("two processes with one id", () => {
  it("both hear of each other, and nothing else passes between them", () => {
    const network = new FakeNetwork();
    const first = network.node({ id: 2, boot: 2, incarnation: 2 });
    const second = network.node({ id: 2, boot: 22, incarnation: 2, address: OTHER_MACHINE });
    second.endpoint.dial(first.address, network.nowMs);
    network.runUntil(
      "both know",
      () => first.duplicateIdHellos.length > 0 && second.duplicateIdHellos.length > 0,
    );
    network.run(3_000);
    expect([first.duplicateIdHellos.length, second.duplicateIdHellos.length]).toEqual([1, 1]);
    expect(first.duplicateIdHellos[0]!.bootId).toBe(second.bootId);
    expect(first.hellos.length + second.hellos.length).toBe(0);
    expect(first.endpoint.nodeConnection(2)).toBeUndefined();
    expect(first.endpoint.connections()).toEqual([]);
  });
});

describe("another directory under a node's id", () => {
  it("does not take a live connection over, only a silent one", () => {
    const { network, a, b, toB } = connectedPair();
    const other = network.node({ id: 2, boot: 33, incarnation: 99, address: OTHER_MACHINE });
    other.endpoint.dial(a.address, network.nowMs);
    for (let i = 0; i < 40; i++) {
      sendTo(b, 1);
      if (other.endpoint.nodeConnection(1) !== undefined)
        for (let more = 0; more < 3; more++) sendTo(other, 1, more);
      network.run(100);
    }
    expect(a.hellos.map(({ hello }) => hello.bootId)).toEqual([b.bootId, other.bootId]);
    expect(a.endpoint.nodeConnection(2)).toBe(toB);
    // Whoever means the other one, a member that was replaced or its replacement, reaches it.
    const toOther = a.endpoint.nodeConnection(2, ({ bootId }) => bootId === other.bootId);
    expect(toOther?.remote.address).toEqual(other.address);
    expect(a.endpoint.nodeConnection(2, ({ incarnation }) => incarnation === "")).toBeUndefined();
    network.stop(b);
    network.repeat(50, 100, () => sendTo(other, 1));
    expect(a.endpoint.nodeConnection(2)?.remote).toMatchObject({
      identity: { bootId: other.bootId },
    });
  });
});

// ---------------------------------------------------------------------------------------------
// One of two processes has forgotten the other, which remembers their conversation: a link was
// broken one way for a minute, or a process was stopped for so long.

/** `b` hears nothing of `a` until it has forgotten it; `a` hears `b` all the time. */
function forget(network: FakeNetwork, a: TestProcess, b: TestProcess): void {
  network.filter = (_datagram, _from, to) => to !== b.address;
  while (b.endpoint.nodeConnection(1) !== undefined) {
    sendTo(b, 1);
    network.run(500);
  }
  network.filter = () => true;
  expect(a.endpoint.nodeConnection(2)).toBeDefined();
}

describe("a process that has forgotten the other", () => {
  it("is understood when it speaks again: its large frames arrive, and what it says of itself", () => {
    const { network, a, b } = connectedPair();
    // Than a datagram.
    const larger = new Uint8Array(5_000);
    for (let index = 1; index <= 200; index++) {
      sendTo(b, 1, appendFrame(index, larger));
      b.endpoint.helloChanged(network.nowMs);
      network.run(10);
    }
    expect(a.frames.length).toBe(200);
    forget(network, a, b);
    b.endpoint.dial(a.address, network.nowMs);
    network.runUntil("met again", () => b.endpoint.nodeConnection(1) !== undefined);
    a.frames.length = 0;
    b.hello = { ...b.hello!, userHost: "ana@lab-08" };
    b.endpoint.helloChanged(network.nowMs);
    sendTo(b, 1, appendFrame(201, larger));
    network.run(1_000);
    expect(a.frames.map(({ frame }) => frame.type)).toEqual(["raft"]);
    expect(a.hellos.at(-1)!.hello.userHost).toBe("ana@lab-08");
  });
});
