/** The thirteen rules of WIRE.md, one after another, and the limits beside them. */

import { describe, expect, it } from "vitest";
import type { Address } from "../../../src/base/hosts.ts";
import { pack } from "../../../src/base/msgpack.ts";
import type { Frame } from "../../../src/protocol/frames.ts";
import { toHex } from "../../../src/transport/bytes.ts";
import { deriveSessionKeys, keyPairFrom, sharedSecret } from "../../../src/transport/crypto.ts";
import {
  MESSAGE_TYPE,
  decryptDatagram,
  readCookieReply,
  readHeader,
  readInitiationCleartext,
  writeCookieMessage,
} from "../../../src/transport/datagram.ts";
import { toClientKey, generateKey, unauthenticatedKey } from "../../../src/transport/key.ts";
import {
  oneNode,
  heartbeat,
  connectedPair,
  sendTo,
  twoNodes,
} from "../../support/transport/transport-fixture.ts";
import { FakeNetwork, type TestProcess } from "../../support/transport/fake-network.ts";
import { helloOf, hex16 } from "../../support/transport/sample-hellos.ts";
import { seededEntropy } from "../../support/transport/seeded-entropy.ts";

const kindOf = (datagram: Uint8Array) => datagram[3];
const ELSEWHERE: Address = { host: "10.66.6.6", port: 666 };

/** Datagrams of that kind that left for an address. */
function sentTo(network: FakeNetwork, to: Address, kind: number): readonly Uint8Array[] {
  return network.sent
    .filter((one) => one.to === to && kindOf(one.datagram) === kind)
    .map(({ datagram }) => datagram);
}

/** Two nodes, and what the first said to meet the other. */
function recorded(): {
  network: FakeNetwork;
  a: TestProcess;
  b: TestProcess;
  ask: Uint8Array;
  open: Uint8Array;
} {
  const { network, a, b } = connectedPair();
  const [ask] = sentTo(network, b.address, MESSAGE_TYPE.cookieRequest);
  const [open] = sentTo(network, b.address, MESSAGE_TYPE.initiation);
  return { network, a, b, ask: ask!, open: open! };
}

describe("rule 1: an ASK", () => {
  it("is answered with as many bytes, and nothing is kept of it", () => {
    const { network, b, ask } = recorded();
    const fresh = network.node({ id: 3, boot: 3 });
    for (let i = 0; i < 1_000; i++) fresh.endpoint.receive(ask, ELSEWHERE, network.nowMs);
    const answers = network.sent.filter(({ to }) => to === ELSEWHERE);
    expect(answers.length).toBe(1_000);
    expect(answers.every(({ datagram }) => datagram.length === ask.length)).toBe(true);
    expect(fresh.endpoint.connections()).toEqual([]);
    expect(fresh.endpoint.nextDeadlineMs()).toBe(Infinity);
    expect(b.endpoint.connections().length).toBe(1);
  });

  it.each([
    ["of another cluster", unauthenticatedKey("other")],
    ["under another key", generateKey("test", seededEntropy(5))],
  ])("%s is not answered", (_, key) => {
    const { network, node: a } = oneNode();
    network.node({ id: 2, boot: 2, key }).endpoint.dial(a.address, network.nowMs);
    network.run(1);
    expect(a.endpoint.counters).toMatchObject({
      datagramsOut: 0,
      dropped: { "wrong cluster or key": 1 },
    });
  });
});

describe("rule 2: a COOKIE", () => {
  it("that comes from another address leads to a question there", () => {
    const { network, a, b } = twoNodes();
    network.processes.set("10.0.0.99:7402", b);
    a.endpoint.dial({ host: "10.0.0.99", port: 7402 }, network.nowMs);
    network.runUntil("both met", () => a.hellos.length > 0 && b.hellos.length > 0);
    expect(a.endpoint.nodeConnection(2)!.remote.address).toEqual(b.address);
  });
});

describe("rule 3: an OPEN is dropped by the cheapest check that it fails", () => {
  it.each([
    ["invalid cookie", ELSEWHERE, (open: Uint8Array) => open],
    ["invalid cookie", null, (open: Uint8Array) => open.with(4, open[4]! ^ 1)],
    ["wrong cluster or key", null, (open: Uint8Array) => open.with(30, open[30]! ^ 1)],
    ["wrong cluster or key", null, (open: Uint8Array) => open.with(60, open[60]! ^ 1)],
    ["decryption failed", null, (open: Uint8Array) => open.with(70, open[70]! ^ 1)],
  ])("%s", (reason, from, change) => {
    const { network, a, b } = twoNodes();
    network.filter = (datagram) => kindOf(datagram) !== MESSAGE_TYPE.initiation;
    a.endpoint.dial(b.address, network.nowMs);
    network.run(1);
    const [open] = sentTo(network, b.address, MESSAGE_TYPE.initiation);
    b.endpoint.receive(change(open!), from ?? a.address, network.nowMs);
    expect(b.endpoint.counters.dropped).toEqual({ [reason]: 1 });
    // Nothing of that has used the cookie up.
    b.endpoint.receive(open!, a.address, network.nowMs);
    expect(b.hellos.length).toBe(1);
  });
});

describe("a changed copy of an OPEN", () => {
  it("costs the keys of a connection once, however many come", () => {
    let made = 0;
    const key = unauthenticatedKey("test");
    const node = {
      ...key.node!,
      get staticKeyPair() {
        made++;
        return key.node!.staticKeyPair;
      },
    };
    const { network, node: a } = oneNode();
    const b = network.node({ id: 2, boot: 2, key: { ...key, node } });
    network.filter = (datagram) => kindOf(datagram) !== MESSAGE_TYPE.initiation;
    a.endpoint.dial(b.address, network.nowMs);
    network.run(1);
    const [open] = sentTo(network, b.address, MESSAGE_TYPE.initiation);
    for (let i = 0; i < 100; i++)
      b.endpoint.receive(open!.with(70, open![70]! ^ (i + 1)), a.address, network.nowMs);
    expect(b.endpoint.counters.dropped).toEqual({ "decryption failed": 100 });
    b.endpoint.receive(open!, a.address, network.nowMs);
    expect(b.hellos.length).toBe(1);
    expect(made).toBe(1);
  });
});

describe("rule 4: a copy of an OPEN", () => {
  it("makes no connection, also when the one that it made has ended", () => {
    const { network, a, b, open } = recorded();
    b.endpoint.disconnect(b.endpoint.nodeConnection(1)!);
    network.repeat(12, 1_000, () => network.inject(open, a.address, b.address));
    expect(b.endpoint.connections()).toEqual([]);
    expect(b.hellos.length).toBe(1);
  });
});

describe("rule 5: ASK and OPEN are repeated until ACCEPT comes", () => {
  it("when nothing of one kind comes through for two seconds", () => {
    for (const kind of [
      MESSAGE_TYPE.cookieRequest,
      MESSAGE_TYPE.cookieReply,
      MESSAGE_TYPE.initiation,
      MESSAGE_TYPE.response,
    ]) {
      const { network, a, b } = twoNodes();
      network.filter = (datagram) => kindOf(datagram) !== kind || network.nowMs > 3_000;
      network.connect(a, b);
      expect(b.hellos.length).toBe(1);
    }
  });

  it("when the cookie was that of a process that has ended", () => {
    const { network, a, b } = twoNodes();
    network.filter = (datagram) => kindOf(datagram) !== MESSAGE_TYPE.initiation;
    a.endpoint.dial(b.address, network.nowMs);
    network.run(10);
    network.stop(b);
    network.filter = () => true;
    const again = network.node({ id: 2, boot: 22, bootCount: 2 });
    network.runUntil("both met", () => a.hellos.length > 0 && again.hellos.length > 0, 1_000);
  });

  it("ten times at most, and nobody else is kept from being asked meanwhile", () => {
    const { network, a, b } = twoNodes();
    a.endpoint.dial(ELSEWHERE, network.nowMs);
    for (let port = 1; port <= 2_000; port++)
      a.endpoint.dial({ host: "10.6.6.6", port }, network.nowMs, 1);
    a.endpoint.dial(b.address, network.nowMs, 1);
    for (let port = 1; port <= 200; port++)
      a.endpoint.dial({ host: "10.7.7.7", port }, network.nowMs, 1);
    network.runUntil("b", () => a.hellos.length === 1, 10);
    network.run(20_000);
    expect(sentTo(network, ELSEWHERE, MESSAGE_TYPE.cookieRequest).length).toBe(10);
  });

  it("ten times at most, though somebody with a client's key answers with ever new cookies", () => {
    const { network, node: a } = oneNode();
    a.endpoint.dial(ELSEWHERE, network.nowMs, 1);
    const connection = Buffer.from(
      sentTo(network, ELSEWHERE, MESSAGE_TYPE.cookieRequest)[0]!,
    ).readUInt32BE(4);
    const entropy = seededEntropy(5);
    for (let round = 0; round < 300; round++) {
      const content = [keyPairFrom(entropy(32)).publicKey, entropy(16)];
      const cookie = writeCookieMessage(
        unauthenticatedKey("test").client,
        MESSAGE_TYPE.cookieReply,
        connection,
        content,
      );
      network.inject(cookie, ELSEWHERE, a.address);
      network.run(400);
    }
    expect(sentTo(network, ELSEWHERE, MESSAGE_TYPE.initiation).length).toBeLessThan(12);
  });

  it("with a pair of its own time, however long an address was asked in vain", () => {
    const { network, a, b } = twoNodes();
    const address = { host: "10.0.0.1", port: 7_403 };
    const pairs = (to: Address) =>
      sentTo(network, to, MESSAGE_TYPE.initiation).map((open) =>
        toHex(readInitiationCleartext(open).subarray(4)),
      );
    a.endpoint.dial(b.address, network.nowMs);
    network.repeat(20, 2_000, () => a.endpoint.dial(address, network.nowMs));
    network.node({ id: 3, boot: 3, address });
    a.endpoint.dial(address, network.nowMs);
    network.runUntil("the late one", () => a.hellos.length === 2);
    expect(pairs(b.address).length).toBeGreaterThan(0);
    expect(pairs(b.address)).not.toContain(pairs(address)[0]);
  });
});

describe("rule 6: a counter", () => {
  it("is used once by a process, whatever is lost and repeated", () => {
    const { network, node: a } = oneNode({ loss: 0.3, duplication: 0.3 });
    const nodes = [2, 3].map((id) => network.node({ id, boot: id }));
    for (const node of nodes) network.connect(a, node);
    for (let round = 0; round < 300; round++) {
      for (const id of [2, 3]) if (a.endpoint.nodeConnection(id) !== undefined) sendTo(a, id);
      network.run(5);
    }
    const counters = network.sent
      .filter(
        ({ from, datagram }) => from === a.address && kindOf(datagram)! >= MESSAGE_TYPE.initiation,
      )
      .map(({ datagram }) => Buffer.from(datagram.subarray(8, 16)).toString("hex"));
    expect(counters.length).toBeGreaterThan(500);
    expect(new Set(counters).size).toBe(counters.length);
  });

  it("opens once, at once or much later, and whoever cannot seal uses up none", () => {
    const { network, a, b } = connectedPair();
    for (let round = 0; round < 20; round++) sendTo(a, 2, round);
    network.run(10);
    const copies = sentTo(network, b.address, MESSAGE_TYPE.data);
    const ahead = Uint8Array.from(copies.at(-1)!);
    ahead[15]! += 100;
    for (const datagram of [...copies, ahead]) network.inject(datagram, a.address, b.address);
    network.run(100);
    expect(b.endpoint.counters.dropped).toEqual({
      replayed: copies.length,
      "decryption failed": 1,
    });
    network.repeat(120, 1, (round) => sendTo(a, 2, 20 + round));
    const rounds = b.frames.map(({ frame }) => (frame.type === "raft" ? frame.message.round : -1));
    expect(rounds).toEqual(Array.from({ length: 140 }, (_, round) => round));
  });
});

describe("rule 7: data goes back the way the latest data came", () => {
  it("so two that ask each other at once come to use one connection", () => {
    const { network, a, b } = twoNodes({ delayMs: [0.5, 0.5] });
    a.endpoint.dial(b.address, network.nowMs);
    b.endpoint.dial(a.address, network.nowMs);
    network.run(300);
    expect([a.hellos.length, b.hellos.length]).toEqual([1, 1]);
    const before = network.sent.length;
    network.repeat(5, 100, (round) => sendTo(a, 2, round));
    const used = network.sent
      .slice(before)
      .map(({ datagram, to }) => `${to.port} ${Buffer.from(datagram).readUInt32BE(4)}`);
    expect(new Set(used).size).toBe(2);
    expect(b.frames.length).toBe(5);
  });

  it("by its counter: what was held back leads to no old address", () => {
    const { network, a, b } = connectedPair();
    const before = a.address;
    network.filter = () => false;
    sendTo(a, 2, 1);
    a.endpoint.flush(network.nowMs);
    const held = sentTo(network, b.address, MESSAGE_TYPE.data).at(-1)!;
    network.filter = () => true;
    network.move(a, { host: "10.0.0.77", port: before.port });
    const addressOfA = () => b.endpoint.nodeConnection(1)!.remote.address;
    network.runUntil("the new address", () => addressOfA() === a.address);
    network.inject(held, before, b.address);
    network.run(10);
    expect(b.frames.map(({ frame }) => frame)).toEqual([heartbeat(1)]);
    expect(addressOfA()).toBe(a.address);
  });

  it("by its counter also where nothing came before: what was held back leads nowhere", () => {
    const { network, node } = oneNode();
    const [first, held, latest] = [1, 2, 3].map(() => network.fakePeer(node.address, null));
    const say = (stranger: typeof first, times: number): void => {
      for (let i = 0; i < times; i++) {
        const datagram = stranger!.sessions[0]!.encrypt(MESSAGE_TYPE.data, pack([0, null]));
        if (i === times - 1) node.endpoint.receive(datagram, ELSEWHERE, network.nowMs);
      }
    };
    say(first, 1);
    say(latest, 9);
    const at = node.endpoint.connections()[0]!.remote.address;
    say(held, 1);
    expect(node.endpoint.connections()[0]!.remote.address).toBe(at);
    say(held, 20);
    expect(node.endpoint.connections()[0]!.remote.address).not.toBe(at);
  });

  it("and never again one that was left: two that talk all the time renew without a dance", () => {
    const { network, a } = connectedPair({ delayMs: [10, 10] });
    let [moves, opens, last] = [0, 0, 0];
    network.filter = (datagram, from) => {
      if (kindOf(datagram) === MESSAGE_TYPE.initiation) opens++;
      const to = Buffer.from(datagram).readUInt32BE(4);
      if (from !== a.address || kindOf(datagram) !== MESSAGE_TYPE.data || to === last) return true;
      moves++;
      last = to;
      return true;
    };
    for (const everyMs of [500, 5]) {
      const untilMs = network.nowMs + (everyMs === 5 ? 35_000 : 89_000);
      while (network.nowMs < untilMs) {
        for (const party of network.processes.values()) sendTo(party, party === a ? 2 : 1);
        network.run(everyMs);
        network.sent.length = 0;
      }
    }
    expect(moves).toBeGreaterThan(1);
    expect(moves).toBeLessThan(6);
    expect(opens).toBeLessThan(6);
  });
});

describe("rule 8: the address of a connection never changes", () => {
  it("and what comes in is judged by its seal, not by its source", () => {
    const { network, a, b } = connectedPair();
    network.filter = (datagram, from, to) => {
      if (from === b.address) network.inject(datagram, ELSEWHERE, to);
      return from !== b.address;
    };
    for (let round = 0; round < 10; round++) {
      sendTo(b, 1, round);
      sendTo(a, 2, round);
      network.run(100);
    }
    expect([a.frames.length, b.frames.length]).toEqual([10, 10]);
    expect(network.sent.filter(({ to }) => to.host === ELSEWHERE.host)).toEqual([]);
  });
});

describe("rule 9: silence", () => {
  it("is never a node's answer: data that is not empty is answered within 50 ms", () => {
    const { network, a, b } = connectedPair();
    network.run(1_000);
    const before = network.sent.length;
    sendTo(a, 2);
    network.run(52);
    const said = network.sent.slice(before);
    expect(said.map(({ to }) => to)).toEqual([b.address, a.address]);
    network.run(1_000);
    expect(network.sent.length).toBe(before + 2);
  });

  it("is no matter for whoever has answered at once: nothing wakes it for that", () => {
    const { network, a, b } = connectedPair();
    network.run(1_000);
    sendTo(a, 2);
    a.endpoint.flush(network.nowMs);
    b.endpoint.receive(network.sent.at(-1)!.datagram, a.address, network.nowMs);
    sendTo(b, 1);
    b.endpoint.flush(network.nowMs);
    expect(b.endpoint.nextDeadlineMs() - network.nowMs).toBeGreaterThan(50);
  });

  it.each(["the one that speaks", "the one that listens"])(
    "of 200 ms makes a node ask again: %s has another address by now",
    (who) => {
      const { network, a, b } = connectedPair();
      const moved = who === "the one that speaks" ? a : b;
      const address = { host: "10.0.0.77", port: moved.address.port };
      network.move(moved, address);
      const startedMs = network.nowMs;
      network.runUntil("data both ways", () => {
        sendTo(a, 2);
        sendTo(b, 1);
        network.run(10);
        const [there, id] = moved === a ? [b, 1] : [a, 2];
        return there.endpoint.nodeConnection(id)!.remote.address === address;
      });
      expect(network.nowMs - startedMs).toBeLessThan(300);
      expect(
        [a.hellos, b.hellos].map((heard) => heard.filter(({ isFirst: first }) => first).length),
      ).toEqual([1, 1]);
    },
  );

  it("that began after a beacon had led to where the other is by now ends there at once", () => {
    const { network, a, b } = connectedPair();
    // Neither finds the other by asking where it was.
    for (const party of [a, b])
      network.move(party, { host: "10.0.0.77", port: party.address.port });
    sendTo(a, 2);
    network.run(100);
    a.endpoint.dial(b.address, network.nowMs, 1);
    network.run(105);
    expect(a.endpoint.nodeConnection(2)!.remote.address).toEqual(b.address);
  });

  it("of a node that has only stood still costs it no new connections, and few questions", () => {
    const { network, node } = oneNode();
    const clients = Array.from({ length: 20 }, (_, at) => network.client({ boot: 100 + at }));
    for (const client of clients) network.connect(client, node);
    const opened = () => sentTo(network, node.address, MESSAGE_TYPE.initiation).length;
    const isHeardSince = (ms: number) =>
      clients.every(({ endpoint }) => endpoint.nodeConnection(1)!.lastContactMs > ms);
    const asks = () => sentTo(network, node.address, MESSAGE_TYPE.cookieRequest);
    const [before, askedBefore] = [opened(), asks().length];
    const request: Frame = { type: "request", requestId: 1, hops: 0, body: new Uint8Array(9) };
    network.filter = (_, from) => from === node.address;
    for (const { endpoint } of clients) endpoint.send(endpoint.nodeConnection(1)!, request);
    network.run(500);
    expect(asks().length - askedBefore).toBeLessThanOrEqual(2 * clients.length);
    network.filter = () => true;
    const goesOnMs = network.nowMs;
    network.runUntil("all are answered", () => isHeardSince(goesOnMs), 800);
    network.run(1_000);
    const asked = asks();
    network.run(5_000);
    expect([opened(), asks().length]).toEqual([before, asked.length]);
    // From elsewhere the same question gets a cookie: it moves nobody.
    node.endpoint.receive(asked.at(-1)!, ELSEWHERE, network.nowMs);
    expect(sentTo(network, ELSEWHERE, MESSAGE_TYPE.cookieReply).length).toBe(1);
  });

  it("of a process that answers handshakes and nothing else is asked ever less often", () => {
    const { network, a, b } = connectedPair();
    b.endpoint.disconnect(b.endpoint.nodeConnection(1)!);
    network.filter = (datagram, from) =>
      from !== b.address || kindOf(datagram) !== MESSAGE_TYPE.data;
    const before = sentTo(network, b.address, MESSAGE_TYPE.initiation).length;
    network.repeat(50, 1_000, () => sendTo(a, 2));
    const opened = sentTo(network, b.address, MESSAGE_TYPE.initiation).length - before;
    expect(opened).toBeGreaterThan(10);
    expect(opened).toBeLessThan(17);
  });

  it("is not waited for after two minutes: another connection has other keys", () => {
    const { network, a } = connectedPair();
    const spans = new Map<number, { readonly fromMs: number; toMs: number }>();
    network.filter = (datagram, from) => {
      if (from !== a.address || kindOf(datagram) !== MESSAGE_TYPE.data) return true;
      const connection = Buffer.from(datagram).readUInt32BE(4);
      const span = spans.get(connection) ?? { fromMs: network.nowMs, toMs: 0 };
      spans.set(connection, Object.assign(span, { toMs: network.nowMs }));
      return true;
    };
    network.repeat(600, 1_000, () => sendTo(a, 2));
    expect(spans.size).toBeGreaterThan(4);
    for (const { fromMs, toMs } of spans.values()) expect(toMs - fromMs).toBeLessThan(121_000);
  });

  it("of questions ends a connection after three minutes, and whoever asks later is met anew", () => {
    const { network, a, b } = connectedPair();
    network.filter = (datagram) => kindOf(datagram) !== MESSAGE_TYPE.cookieRequest;
    const metMs = network.nowMs;
    network.runUntil(
      "the end",
      () => {
        const to = a.endpoint.nodeConnection(2);
        if (to !== undefined) a.endpoint.send(to, heartbeat(1));
        network.run(1_000);
        return a.endpoint.connections().length + b.endpoint.connections().length === 0;
      },
      200_000,
    );
    expect(network.nowMs - metMs).toBeGreaterThan(175_000);
    network.filter = () => true;
    network.connect(a, b);
  });
});

describe("rule 10: a process that starts asks", () => {
  it("and is back after two round trips", () => {
    const { network, a, b } = connectedPair({ delayMs: [10, 10] });
    network.stop(b);
    const again = network.node({ id: 2, boot: 22, bootCount: 2 });
    const startedMs = network.nowMs;
    network.connect(again, a);
    expect(network.nowMs - startedMs).toBeLessThan(41);
    sendTo(a, 2);
    network.runUntil("a frame to it", () => again.frames.length === 1, 11);
  });
});

describe("rule 11: a later boot of a data directory", () => {
  it("ends the earlier one, which never comes back", () => {
    const { network, a, b } = connectedPair();
    const address = { host: "10.0.0.3", port: 7402 };
    const again = network.node({ id: 2, boot: 22, bootCount: 2, address });
    network.connect(again, a);
    for (let i = 0; i < 20; i++) {
      sendTo(b, 1);
      b.endpoint.dial(a.address, network.nowMs);
      network.run(500);
      sendTo(again, 1);
    }
    expect(a.hellos.filter(({ isFirst: first }) => first).length).toBe(2);
    expect(a.frames.every(({ connection }) => connection.remote.address === address)).toBe(true);
    expect(a.endpoint.counters.dropped["earlier boot"]).toBeGreaterThan(0);
  });

  it("is not what a client says of itself", () => {
    const { network, a } = connectedPair();
    const identity = { id: 2, incarnation: hex16(2), bootId: hex16(22) };
    const hello = helloOf(identity, { bootCount: 9 });
    const posed = network.fakePeer(a.address, hello, toClientKey(unauthenticatedKey("test")));
    expect(posed.sessions).toEqual([]);
    expect(a.endpoint.counters.dropped["node hello without the node key"]).toBeGreaterThan(0);
    expect(a.hellos.length).toBe(1);
    expect(network.fakePeer(a.address, hello).sessions.length).toBe(1);
    expect(a.hellos.length).toBe(2);
  });

  it("nor does a client's key lead to what is said under the nodes' one", () => {
    const { network, node: a } = oneNode();
    for (const key of [unauthenticatedKey("test"), toClientKey(unauthenticatedKey("test"))])
      expect(network.fakePeer(a.address, null, key).sessions.length).toBe(1);
    const clients = a.endpoint.connections().map(({ remote }) => remote);
    expect(clients).toMatchObject([{ hasNodeKey: true }, { hasNodeKey: false }]);
  });

  it("and whoever meets itself drops the connection", () => {
    const { network, node: a } = oneNode();
    a.endpoint.dial(a.address, network.nowMs);
    network.run(1_000);
    expect(a.endpoint.connections()).toEqual([]);
    expect([a.hellos, a.duplicateIdHellos]).toEqual([[], []]);
    expect(a.endpoint.counters.dropped["connection to self"]).toBeGreaterThan(0);
  });
});

describe("rule 12: raft frames", () => {
  it("pass only while both hellos name the same cluster id", () => {
    const network = new FakeNetwork();
    const a = network.node({ id: 1, boot: 1, clusterId: null });
    const b = network.node({ id: 2, boot: 2, clusterId: null });
    network.connect(a, b);
    const say = (party: TestProcess, clusterId: string): void => {
      party.hello = { ...party.hello!, clusterId };
      party.endpoint.helloChanged(network.nowMs);
      network.run(100);
    };
    sendTo(a, 2, 1);
    say(a, hex16(7));
    sendTo(a, 2, 2);
    say(b, hex16(8));
    sendTo(a, 2, 3);
    say(b, hex16(7));
    sendTo(a, 2, 4);
    network.run(100);
    expect(b.frames.map(({ frame }) => frame)).toEqual([heartbeat(4)]);
    expect(a.endpoint.counters.dropped["not sent: cluster ID mismatch"]).toBe(3);
  });
});

describe("whoever recorded everything and gets the key later", () => {
  it("opens nothing: the pairs that were drawn are gone", () => {
    const { network, a, b, open } = recorded();
    sendTo(a, 2);
    network.run(10);
    const key = unauthenticatedKey("test");
    const [cookie] = sentTo(network, a.address, MESSAGE_TYPE.cookieReply).map(readCookieReply);
    const [offered, sealedWith] = cookie!;
    const said = readInitiationCleartext(open);
    const mine = [said.subarray(4), offered].map((other) =>
      sharedSecret(key.node!.staticKeyPair, other)!,
    );
    const opened = mine.flatMap((first) =>
      mine.flatMap((second) => {
        const transcript = [offered, sealedWith, said];
        const [fromOpener] = deriveSessionKeys(key.node!.key, [first, second], transcript);
        return sentTo(network, b.address, MESSAGE_TYPE.data).filter((datagram) => {
          const header = readHeader(datagram);
          return (
            typeof header === "string" || decryptDatagram(fromOpener, datagram, header) !== null
          );
        });
      }),
    );
    expect(sentTo(network, b.address, MESSAGE_TYPE.data).length).toBeGreaterThan(0);
    expect(opened).toEqual([]);
  });
});

describe("rule 13: an address that only a beacon names", () => {
  it("is asked once, and again when a cookie has come back", () => {
    const { network, a, b } = twoNodes();
    a.endpoint.dial(ELSEWHERE, network.nowMs, 1);
    let lost = 0;
    network.filter = (datagram) => kindOf(datagram) !== MESSAGE_TYPE.initiation || ++lost > 3;
    a.endpoint.dial(b.address, network.nowMs, 1);
    network.runUntil("both met", () => a.hellos.length > 0 && b.hellos.length > 0);
    network.run(20_000);
    expect(sentTo(network, ELSEWHERE, MESSAGE_TYPE.cookieRequest).length).toBe(1);
  });
});
