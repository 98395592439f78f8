/** Tests the thirteen numbered rules of src/network/transport/WIRE.md, and forward secrecy. */

import { describe, expect, it } from "vitest";
import type { Address } from "../../../../src/base/hosts.ts";
import { pack } from "../../../../src/base/msgpack.ts";
import type { Frame } from "../../../../src/formats/frames.ts";
import {
  deriveSessionKeys,
  KEY_BYTES,
  keyPairFrom,
  sharedSecret,
} from "../../../../src/network/transport/crypto.ts";
import {
  type DatagramHeader,
  MESSAGE_TYPE,
  decryptDatagram,
  readCookieReply,
  readHeader,
  readInitiationCleartext,
  writeCookieMessage,
} from "../../../../src/network/transport/datagram.ts";
import {
  toClientKey,
  generateKey,
  unauthenticatedKey,
} from "../../../../src/network/transport/key.ts";
import {
  oneNode,
  heartbeat,
  connectedPair,
  sendTo,
  twoNodes,
} from "../../../support/transport/transport-fixture.ts";
import { FakeNetwork, type TestProcess } from "../../../support/transport/fake-network.ts";
import { helloOf, hex16 } from "../../../support/transport/sample-hellos.ts";
import { seededEntropy } from "../../../support/transport/seeded-entropy.ts";

const messageTypeOf = (datagram: Uint8Array) => datagram[3];
const OTHER_ADDRESS: Address = { host: "10.66.6.6", port: 666 };

/** Returns the datagrams of one message type that were sent to the address `to`. */
function sentTo(network: FakeNetwork, to: Address, type: number): readonly Uint8Array[] {
  return network.sent
    .filter((sent) => sent.to === to && messageTypeOf(sent.datagram) === type)
    .map(({ datagram }) => datagram);
}

/**
 * Connects two nodes, and returns them with the cookie request and the initiation that `a` sent.
 */
function recordHandshake(): {
  network: FakeNetwork;
  a: TestProcess;
  b: TestProcess;
  cookieRequest: Uint8Array;
  initiation: Uint8Array;
} {
  const { network, a, b } = connectedPair();
  const [cookieRequest] = sentTo(network, b.address, MESSAGE_TYPE.cookieRequest);
  const [initiation] = sentTo(network, b.address, MESSAGE_TYPE.initiation);
  return { network, a, b, cookieRequest: cookieRequest!, initiation: initiation! };
}

describe("first message of a handshake (WIRE.md rule 1)", () => {
  it("creates no state on the responder, so that a flood is harmless", () => {
    const { network, b, cookieRequest } = recordHandshake();
    const fresh = network.node({ id: 3, boot: 3 });
    for (let i = 0; i < 1_000; i++)
      fresh.endpoint.receive(cookieRequest, OTHER_ADDRESS, network.nowMs);
    const replies = network.sent.filter(({ to }) => to === OTHER_ADDRESS);
    expect(replies.length).toBe(1_000);
    expect(replies.every(({ datagram }) => datagram.length === cookieRequest.length)).toBe(true);
    expect(fresh.endpoint.connections()).toEqual([]);
    expect(fresh.endpoint.nextDeadlineMs()).toBe(Infinity);
    expect(b.endpoint.connections().length).toBe(1);
  });

  it.each([
    ["the name of another cluster", unauthenticatedKey("other")],
    ["a different secret key", generateKey("test", seededEntropy(5))],
  ])("gets no reply if the sender does not have the cluster's key (it uses %s)", (_, key) => {
    const { network, node: a } = oneNode();
    network.node({ id: 2, boot: 2, key }).endpoint.dial(a.address, network.nowMs);
    network.run(1);
    expect(a.endpoint.counters).toMatchObject({
      datagramsOut: 0,
      dropped: { "wrong cluster or key": 1 },
    });
  });
});

describe("reply to the first message of a handshake (WIRE.md rule 2)", () => {
  it("is accepted even if it comes from a different address than the dialed one", () => {
    const { network, a, b } = twoNodes();
    network.processes.set("10.0.0.99:7402", b);
    a.endpoint.dial({ host: "10.0.0.99", port: 7402 }, network.nowMs);
    network.runUntil("the nodes connect", () => a.hellos.length > 0 && b.hellos.length > 0);
    expect(a.endpoint.nodeConnection(2)!.remote.address).toEqual(b.address);
  });
});

describe("validation of a handshake initiation (WIRE.md rule 3)", () => {
  it.each([
    ["invalid cookie", OTHER_ADDRESS, (initiation: Uint8Array) => initiation],
    ["invalid cookie", null, (initiation: Uint8Array) => initiation.with(4, initiation[4]! ^ 1)],
    [
      "wrong cluster or key",
      null,
      (initiation: Uint8Array) => initiation.with(30, initiation[30]! ^ 1),
    ],
    [
      "wrong cluster or key",
      null,
      (initiation: Uint8Array) => initiation.with(60, initiation[60]! ^ 1),
    ],
    [
      "decryption failed",
      null,
      (initiation: Uint8Array) => initiation.with(70, initiation[70]! ^ 1),
    ],
  ])(
    "drops a tampered initiation, and still accepts the original afterward (reason: '%s')",
    (reason, from, tamper) => {
      const { network, a, b } = twoNodes();
      network.filter = (datagram) => messageTypeOf(datagram) !== MESSAGE_TYPE.initiation;
      a.endpoint.dial(b.address, network.nowMs);
      network.run(1);
      const [initiation] = sentTo(network, b.address, MESSAGE_TYPE.initiation);
      b.endpoint.receive(tamper(initiation!), from ?? a.address, network.nowMs);
      expect(b.endpoint.counters.dropped).toEqual({ [reason]: 1 });
      // The tampered initiation must not have used up the cookie, so the original still succeeds.
      b.endpoint.receive(initiation!, a.address, network.nowMs);
      expect(b.hellos.length).toBe(1);
    },
  );
});

describe("cost of a tampered handshake initiation (WIRE.md rule 3)", () => {
  it("stays low because the responder derives the keys only once for 100 tampered copies", () => {
    let derivations = 0;
    const key = unauthenticatedKey("test");
    const node = {
      ...key.node!,
      get staticKeyPair() {
        derivations++;
        return key.node!.staticKeyPair;
      },
    };
    const { network, node: a } = oneNode();
    const b = network.node({ id: 2, boot: 2, key: { ...key, node } });
    network.filter = (datagram) => messageTypeOf(datagram) !== MESSAGE_TYPE.initiation;
    a.endpoint.dial(b.address, network.nowMs);
    network.run(1);
    const [initiation] = sentTo(network, b.address, MESSAGE_TYPE.initiation);
    for (let i = 0; i < 100; i++)
      b.endpoint.receive(
        initiation!.with(70, initiation![70]! ^ (i + 1)),
        a.address,
        network.nowMs,
      );
    expect(b.endpoint.counters.dropped).toEqual({ "decryption failed": 100 });
    b.endpoint.receive(initiation!, a.address, network.nowMs);
    expect(b.hellos.length).toBe(1);
    expect(derivations).toBe(1);
  });
});

describe("replayed handshake initiation (WIRE.md rule 4)", () => {
  it("creates no connection, even after the original connection has closed", () => {
    const { network, a, b, initiation } = recordHandshake();
    b.endpoint.disconnect(b.endpoint.nodeConnection(1)!);
    network.repeat(12, 1_000, () => network.inject(initiation, a.address, b.address));
    expect(b.endpoint.connections()).toEqual([]);
    expect(b.hellos.length).toBe(1);
  });
});

describe("handshake retransmission (WIRE.md rule 5)", () => {
  it("completes the handshake even if any one of its four steps is blocked for two seconds", () => {
    for (const type of [
      MESSAGE_TYPE.cookieRequest,
      MESSAGE_TYPE.cookieReply,
      MESSAGE_TYPE.initiation,
      MESSAGE_TYPE.response,
    ]) {
      const { network, a, b } = twoNodes();
      network.filter = (datagram) => messageTypeOf(datagram) !== type || network.nowMs > 3_000;
      network.connect(a, b);
      expect(b.hellos.length).toBe(1);
    }
  });

  it("completes the handshake even if the responder restarts partway through", () => {
    const { network, a, b } = twoNodes();
    network.filter = (datagram) => messageTypeOf(datagram) !== MESSAGE_TYPE.initiation;
    a.endpoint.dial(b.address, network.nowMs);
    network.run(10);
    network.stop(b);
    network.filter = () => true;
    const restarted = network.node({ id: 2, boot: 22, bootCount: 2 });
    network.runUntil(
      "the nodes connect",
      () => a.hellos.length > 0 && restarted.hellos.length > 0,
      1_000,
    );
  });

  it("gives up on an unresponsive address after ten attempts", () => {
    const { network, a, b } = twoNodes();
    a.endpoint.dial(OTHER_ADDRESS, network.nowMs);
    for (let port = 1; port <= 2_000; port++)
      a.endpoint.dial({ host: "10.6.6.6", port }, network.nowMs, 1);
    a.endpoint.dial(b.address, network.nowMs, 1);
    for (let port = 1; port <= 200; port++)
      a.endpoint.dial({ host: "10.7.7.7", port }, network.nowMs, 1);
    network.runUntil("a connects to b", () => a.hellos.length === 1, 10);
    network.run(20_000);
    expect(sentTo(network, OTHER_ADDRESS, MESSAGE_TYPE.cookieRequest).length).toBe(10);
  });

  it("stays within the attempt limit even if a malicious peer keeps making the handshake start over", () => {
    const { network, node: a } = oneNode();
    a.endpoint.dial(OTHER_ADDRESS, network.nowMs, 1);
    const sessionIndex = Buffer.from(
      sentTo(network, OTHER_ADDRESS, MESSAGE_TYPE.cookieRequest)[0]!,
    ).readUInt32BE(4);
    const entropy = seededEntropy(5);
    for (let round = 0; round < 300; round++) {
      const content = [keyPairFrom(entropy(32)).publicKey, entropy(16)];
      const cookie = writeCookieMessage(
        unauthenticatedKey("test").client,
        MESSAGE_TYPE.cookieReply,
        sessionIndex,
        content,
      );
      network.inject(cookie, OTHER_ADDRESS, a.address);
      network.run(400);
    }
    expect(sentTo(network, OTHER_ADDRESS, MESSAGE_TYPE.initiation).length).toBeLessThan(12);
  });

  it("uses a fresh ephemeral key after 40 s of failed attempts", () => {
    const { network, a, b } = twoNodes();
    const address = { host: "10.0.0.1", port: 7_403 };
    const ephemeralKeys = (to: Address) =>
      sentTo(network, to, MESSAGE_TYPE.initiation).map((initiation) =>
        readInitiationCleartext(initiation).subarray(4).toHex(),
      );
    a.endpoint.dial(b.address, network.nowMs);
    network.repeat(20, 2_000, () => a.endpoint.dial(address, network.nowMs));
    network.node({ id: 3, boot: 3, address });
    a.endpoint.dial(address, network.nowMs);
    network.runUntil("the late node connects", () => a.hellos.length === 2);
    expect(ephemeralKeys(b.address).length).toBeGreaterThan(0);
    expect(ephemeralKeys(b.address)).not.toContain(ephemeralKeys(address)[0]);
  });
});

describe("nonces and replay protection (WIRE.md rule 6)", () => {
  it("never uses the same nonce twice, even across sessions and when datagrams are lost or duplicated", () => {
    const { network, node: a } = oneNode({ loss: 0.3, duplication: 0.3 });
    const nodes = [2, 3].map((id) => network.node({ id, boot: id }));
    for (const node of nodes) network.connect(a, node);
    for (let round = 0; round < 300; round++) {
      for (const id of [2, 3]) if (a.endpoint.nodeConnection(id) !== undefined) sendTo(a, id);
      network.run(5);
    }
    const counters = network.sent
      .filter(
        ({ from, datagram }) =>
          from === a.address && messageTypeOf(datagram)! >= MESSAGE_TYPE.initiation,
      )
      .map(({ datagram }) => Buffer.from(datagram.subarray(8, 16)).toString("hex"));
    expect(counters.length).toBeGreaterThan(500);
    expect(new Set(counters).size).toBe(counters.length);
  });

  it("drops replayed and forged datagrams without losing any genuine datagram", () => {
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

describe("choice among several encrypted sessions with one peer (WIRE.md rule 7)", () => {
  it("converges on one session when two nodes dial each other simultaneously", () => {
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

  it("does not return to a peer's old address when a delayed datagram arrives from there", () => {
    const { network, a, b } = connectedPair();
    const oldAddress = a.address;
    network.filter = () => false;
    sendTo(a, 2, 1);
    a.endpoint.flush(network.nowMs);
    const delayed = sentTo(network, b.address, MESSAGE_TYPE.data).at(-1)!;
    network.filter = () => true;
    network.move(a, { host: "10.0.0.77", port: oldAddress.port });
    const addressOfA = () => b.endpoint.nodeConnection(1)!.remote.address;
    network.runUntil("b learns the new address", () => addressOfA() === a.address);
    network.inject(delayed, oldAddress, b.address);
    network.run(10);
    expect(b.frames.map(({ frame }) => frame)).toEqual([heartbeat(1)]);
    expect(addressOfA()).toBe(a.address);
  });

  it("follows the peer to another session, but ignores a single delayed datagram on an old one", () => {
    const { network, node } = oneNode();
    const [first, delayed, latest] = [1, 2, 3].map(() => network.fakePeer(node.address, null));
    const sendData = (peer: typeof first, times: number): void => {
      for (let i = 0; i < times; i++) {
        const datagram = peer!.sessions[0]!.encrypt(MESSAGE_TYPE.data, pack([0, null]));
        if (i === times - 1) node.endpoint.receive(datagram, OTHER_ADDRESS, network.nowMs);
      }
    };
    sendData(first, 1);
    sendData(latest, 9);
    const currentAddress = node.endpoint.connections()[0]!.remote.address;
    sendData(delayed, 1);
    expect(node.endpoint.connections()[0]!.remote.address).toBe(currentAddress);
    sendData(delayed, 20);
    expect(node.endpoint.connections()[0]!.remote.address).not.toBe(currentAddress);
  });

  it("does not alternate between the old and the new session when two busy nodes renew their keys", () => {
    const { network, a } = connectedPair({ delayMs: [10, 10] });
    let [switches, initiations, lastIndex] = [0, 0, 0];
    network.filter = (datagram, from) => {
      if (messageTypeOf(datagram) === MESSAGE_TYPE.initiation) initiations++;
      const to = Buffer.from(datagram).readUInt32BE(4);
      if (from !== a.address || messageTypeOf(datagram) !== MESSAGE_TYPE.data || to === lastIndex)
        return true;
      switches++;
      lastIndex = to;
      return true;
    };
    for (const everyMs of [500, 5]) {
      const untilMs = network.nowMs + (everyMs === 5 ? 35_000 : 89_000);
      while (network.nowMs < untilMs) {
        for (const node of network.processes.values()) sendTo(node, node === a ? 2 : 1);
        network.run(everyMs);
        network.sent.length = 0;
      }
    }
    expect(switches).toBeGreaterThan(1);
    expect(switches).toBeLessThan(6);
    expect(initiations).toBeLessThan(6);
  });
});

describe("remote address of a session (WIRE.md rule 8)", () => {
  it("stays the same when valid datagrams arrive with a forged source address", () => {
    const { network, a, b } = connectedPair();
    network.filter = (datagram, from, to) => {
      if (from === b.address) network.inject(datagram, OTHER_ADDRESS, to);
      return from !== b.address;
    };
    for (let round = 0; round < 10; round++) {
      sendTo(b, 1, round);
      sendTo(a, 2, round);
      network.run(100);
    }
    expect([a.frames.length, b.frames.length]).toEqual([10, 10]);
    expect(network.sent.filter(({ to }) => to.host === OTHER_ADDRESS.host)).toEqual([]);
  });
});

describe("keepalive and rekeying (WIRE.md rule 9)", () => {
  it("acknowledges a data message within 50 ms, and does not acknowledge the acknowledgment", () => {
    const { network, a, b } = connectedPair();
    network.run(1_000);
    const before = network.sent.length;
    sendTo(a, 2);
    network.run(52);
    const exchanged = network.sent.slice(before);
    expect(exchanged.map(({ to }) => to)).toEqual([b.address, a.address]);
    network.run(1_000);
    expect(network.sent.length).toBe(before + 2);
  });

  it("sends no separate acknowledgment of a datagram if the node has already replied with data", () => {
    const { network, a, b } = connectedPair();
    network.run(1_000);
    sendTo(a, 2);
    a.endpoint.flush(network.nowMs);
    b.endpoint.receive(network.sent.at(-1)!.datagram, a.address, network.nowMs);
    sendTo(b, 1);
    b.endpoint.flush(network.nowMs);
    expect(b.endpoint.nextDeadlineMs() - network.nowMs).toBeGreaterThan(50);
  });

  it.each(["the initiator", "the responder"])(
    "reconnects within 300 ms after one node's IP address changes (moved node: %s)",
    (role) => {
      const { network, a, b } = connectedPair();
      const moved = role === "the initiator" ? a : b;
      const address = { host: "10.0.0.77", port: moved.address.port };
      network.move(moved, address);
      const startedMs = network.nowMs;
      network.runUntil("the peer uses the new address", () => {
        sendTo(a, 2);
        sendTo(b, 1);
        network.run(10);
        const [peer, id] = moved === a ? [b, 1] : [a, 2];
        return peer.endpoint.nodeConnection(id)!.remote.address === address;
      });
      expect(network.nowMs - startedMs).toBeLessThan(300);
      expect(
        [a.hellos, b.hellos].map((hellos) => hellos.filter(({ isFirst }) => isFirst).length),
      ).toEqual([1, 1]);
    },
  );

  it("restores a broken connection once discovery finds the peer's new address", () => {
    const { network, a, b } = connectedPair();
    // Move both nodes, so that neither can reach the other at its old address.
    for (const node of [a, b]) network.move(node, { host: "10.0.0.77", port: node.address.port });
    sendTo(a, 2);
    network.run(100);
    a.endpoint.dial(b.address, network.nowMs, 1);
    network.run(105);
    expect(a.endpoint.nodeConnection(2)!.remote.address).toEqual(b.address);
  });

  it("keeps the clients' sessions, without new handshakes, when a node pauses briefly", () => {
    const { network, node } = oneNode();
    const clients = Array.from({ length: 20 }, (_, i) => network.client({ boot: 100 + i }));
    for (const client of clients) network.connect(client, node);
    const countInitiations = () => sentTo(network, node.address, MESSAGE_TYPE.initiation).length;
    const allContactedSince = (ms: number) =>
      clients.every(({ endpoint }) => endpoint.nodeConnection(1)!.lastContactMs > ms);
    const cookieRequests = () => sentTo(network, node.address, MESSAGE_TYPE.cookieRequest);
    const [before, requestsBefore] = [countInitiations(), cookieRequests().length];
    const request: Frame = {
      type: "request",
      attemptId: 1,
      hops: 0,
      caller: null,
      body: new Uint8Array(9),
    };
    network.filter = (_, from) => from === node.address;
    for (const { endpoint } of clients) endpoint.send(endpoint.nodeConnection(1)!, request);
    network.run(500);
    expect(cookieRequests().length - requestsBefore).toBeLessThanOrEqual(2 * clients.length);
    network.filter = () => true;
    const resumedMs = network.nowMs;
    network.runUntil("every client gets a response", () => allContactedSince(resumedMs), 800);
    network.run(1_000);
    const requests = cookieRequests();
    network.run(5_000);
    expect([countInitiations(), cookieRequests().length]).toEqual([before, requests.length]);
    // A replay of the cookie request from another address gets only a cookie reply, so it cannot
    // redirect the client's traffic.
    node.endpoint.receive(requests.at(-1)!, OTHER_ADDRESS, network.nowMs);
    expect(sentTo(network, OTHER_ADDRESS, MESSAGE_TYPE.cookieReply).length).toBe(1);
  });

  it("backs off if a peer completes handshakes but never sends data", () => {
    const { network, a, b } = connectedPair();
    b.endpoint.disconnect(b.endpoint.nodeConnection(1)!);
    network.filter = (datagram, from) =>
      from !== b.address || messageTypeOf(datagram) !== MESSAGE_TYPE.data;
    const before = sentTo(network, b.address, MESSAGE_TYPE.initiation).length;
    network.repeat(50, 1_000, () => sendTo(a, 2));
    const initiations = sentTo(network, b.address, MESSAGE_TYPE.initiation).length - before;
    expect(initiations).toBeGreaterThan(10);
    expect(initiations).toBeLessThan(17);
  });

  it("replaces each encrypted session with a new one within two minutes", () => {
    const { network, a } = connectedPair();
    const spans = new Map<number, { readonly fromMs: number; toMs: number }>();
    network.filter = (datagram, from) => {
      if (from !== a.address || messageTypeOf(datagram) !== MESSAGE_TYPE.data) return true;
      const sessionIndex = Buffer.from(datagram).readUInt32BE(4);
      const span = spans.get(sessionIndex) ?? { fromMs: network.nowMs, toMs: 0 };
      spans.set(sessionIndex, Object.assign(span, { toMs: network.nowMs }));
      return true;
    };
    network.repeat(600, 1_000, () => sendTo(a, 2));
    expect(spans.size).toBeGreaterThan(4);
    for (const { fromMs, toMs } of spans.values()) expect(toMs - fromMs).toBeLessThan(121_000);
  });

  it("closes the connection after three minutes if rekeying fails, and can reconnect later", () => {
    const { network, a, b } = connectedPair();
    network.filter = (datagram) => messageTypeOf(datagram) !== MESSAGE_TYPE.cookieRequest;
    const connectedMs = network.nowMs;
    network.runUntil(
      "the connection closes",
      () => {
        const to = a.endpoint.nodeConnection(2);
        if (to !== undefined) a.endpoint.send(to, heartbeat(1));
        network.run(1_000);
        return a.endpoint.connections().length + b.endpoint.connections().length === 0;
      },
      200_000,
    );
    expect(network.nowMs - connectedMs).toBeGreaterThan(175_000);
    network.filter = () => true;
    network.connect(a, b);
  });
});

describe("reconnection after a restart (WIRE.md rule 10)", () => {
  it("takes two round trips when the restarted node dials its peer", () => {
    const { network, a, b } = connectedPair({ delayMs: [10, 10] });
    network.stop(b);
    const restarted = network.node({ id: 2, boot: 22, bootCount: 2 });
    const startedMs = network.nowMs;
    network.connect(restarted, a);
    expect(network.nowMs - startedMs).toBeLessThan(41);
    sendTo(a, 2);
    network.runUntil(
      "the restarted node receives a frame",
      () => restarted.frames.length === 1,
      11,
    );
  });
});

describe("peer identity (WIRE.md rule 11)", () => {
  it("rejects the old process of a restarted node once the new process has connected", () => {
    const { network, a, b } = connectedPair();
    const address = { host: "10.0.0.3", port: 7402 };
    const restarted = network.node({ id: 2, boot: 22, bootCount: 2, address });
    network.connect(restarted, a);
    for (let i = 0; i < 20; i++) {
      sendTo(b, 1);
      b.endpoint.dial(a.address, network.nowMs);
      network.run(500);
      sendTo(restarted, 1);
    }
    expect(a.hellos.filter(({ isFirst }) => isFirst).length).toBe(2);
    expect(a.frames.every(({ connection }) => connection.remote.address === address)).toBe(true);
    expect(a.endpoint.counters.dropped["earlier boot"]).toBeGreaterThan(0);
  });

  it("rejects a peer that claims to be a node but has only the client key", () => {
    const { network, a } = connectedPair();
    const identity = { id: 2, incarnation: hex16(2), bootId: hex16(22) };
    const hello = helloOf(identity, { bootCount: 9 });
    const impostor = network.fakePeer(a.address, hello, toClientKey(unauthenticatedKey("test")));
    expect(impostor.sessions).toEqual([]);
    expect(a.endpoint.counters.dropped["node hello without the node key"]).toBeGreaterThan(0);
    expect(a.hellos.length).toBe(1);
    expect(network.fakePeer(a.address, hello).sessions.length).toBe(1);
    expect(a.hellos.length).toBe(2);
  });

  it("reports whether each client authenticated with the full cluster key or the restricted client key", () => {
    const { network, node: a } = oneNode();
    for (const key of [unauthenticatedKey("test"), toClientKey(unauthenticatedKey("test"))])
      expect(network.fakePeer(a.address, null, key).sessions.length).toBe(1);
    const clients = a.endpoint.connections().map(({ remote }) => remote);
    expect(clients).toMatchObject([{ hasNodeKey: true }, { hasNodeKey: false }]);
  });

  it("creates no connection when a node dials its own address", () => {
    const { network, node: a } = oneNode();
    a.endpoint.dial(a.address, network.nowMs);
    network.run(1_000);
    expect(a.endpoint.connections()).toEqual([]);
    expect([a.hellos, a.duplicateIdHellos]).toEqual([[], []]);
    expect(a.endpoint.counters.dropped["connection to self"]).toBeGreaterThan(0);
  });
});

describe("cluster ID check (WIRE.md rule 12)", () => {
  it("passes Raft frames only while both nodes announce the same cluster ID", () => {
    const network = new FakeNetwork();
    const a = network.node({ id: 1, boot: 1, clusterId: null });
    const b = network.node({ id: 2, boot: 2, clusterId: null });
    network.connect(a, b);
    const announceClusterId = (node: TestProcess, clusterId: string): void => {
      node.hello = { ...node.hello!, clusterId };
      node.endpoint.helloChanged(network.nowMs);
      network.run(100);
    };
    sendTo(a, 2, 1);
    announceClusterId(a, hex16(7));
    sendTo(a, 2, 2);
    announceClusterId(b, hex16(8));
    sendTo(a, 2, 3);
    announceClusterId(b, hex16(7));
    sendTo(a, 2, 4);
    network.run(100);
    expect(b.frames.map(({ frame }) => frame)).toEqual([heartbeat(4)]);
    expect(a.endpoint.counters.dropped["not sent: cluster ID mismatch"]).toBe(3);
  });
});

describe("forward secrecy", () => {
  it("prevents an attacker who later obtains the cluster key from decrypting recorded data", () => {
    const { network, a, b, initiation } = recordHandshake();
    sendTo(a, 2);
    network.run(10);
    const key = unauthenticatedKey("test");
    const [cookie] = sentTo(network, a.address, MESSAGE_TYPE.cookieReply).map(readCookieReply);
    const [responderPublicKey, cookieBytes] = cookie!;
    const cleartext = readInitiationCleartext(initiation);
    const knownSecrets = [cleartext.subarray(4), responderPublicKey].map((other) =>
      sharedSecret(key.node!.staticKeyPair, other)!,
    );
    const decrypted = knownSecrets.flatMap((first) =>
      knownSecrets.flatMap((second) => {
        const transcript = [responderPublicKey, cookieBytes, cleartext];
        const [initiatorKey] = deriveSessionKeys(key.node!.key, [first, second], transcript);
        return sentTo(network, b.address, MESSAGE_TYPE.data).filter((datagram) => {
          const header = readHeader(datagram);
          return (
            typeof header === "string" || decryptDatagram(initiatorKey, datagram, header) !== null
          );
        });
      }),
    );
    expect(sentTo(network, b.address, MESSAGE_TYPE.data).length).toBeGreaterThan(0);
    expect(decrypted).toEqual([]);
  });

  it("replaces the ephemeral key every 5 s, even if handshakes never pause", () => {
    const { network, b, cookieRequest } = recordHandshake();
    network.repeat(30, 1_000, () =>
      b.endpoint.receive(cookieRequest, OTHER_ADDRESS, network.nowMs),
    );
    const keys = sentTo(network, OTHER_ADDRESS, MESSAGE_TYPE.cookieReply).map((reply) =>
      readCookieReply(reply)[0].toHex(),
    );
    expect(keys).toHaveLength(30);
    expect(keys.filter((key, second) => key === keys[second + 5])).toEqual([]);
  });

  // Two endpoints that make the same mistake still understand each other, so this test derives the
  // keys itself, as WIRE.md describes.
  it("encrypts each direction with its own key, which depends on both ephemeral keys", () => {
    const network = new FakeNetwork();
    const random = seededEntropy(1);
    const drawn: Uint8Array[] = [];
    const entropy = (count: number) => drawn[drawn.push(random(count)) - 1]!;
    const a = network.node({ id: 1, boot: 1, entropy });
    const b = network.node({ id: 2, boot: 2 });
    network.connect(a, b);
    sendTo(a, 2);
    sendTo(b, 1);
    network.run(10);
    const [reply] = sentTo(network, a.address, MESSAGE_TYPE.cookieReply);
    const [responderPublicKey, cookie] = readCookieReply(reply!);
    const [initiation] = sentTo(network, b.address, MESSAGE_TYPE.initiation);
    const cleartext = readInitiationCleartext(initiation!);
    const ephemeral = drawn
      .filter(({ length }) => length === KEY_BYTES)
      .map(keyPairFrom)
      .find(({ publicKey }) => publicKey.toHex() === cleartext.subarray(4).toHex());
    expect(ephemeral, "an ephemeral key that consists of random bytes").toBeDefined();
    const { node, staticPublicKey } = unauthenticatedKey("test");
    const keys = deriveSessionKeys(
      node!.key,
      [responderPublicKey, staticPublicKey].map((other) => sharedSecret(ephemeral!, other)!),
      [responderPublicKey, cookie, cleartext],
    );
    const fittingKeys = ({ address }: TestProcess): boolean[] => {
      const datagram = sentTo(network, address, MESSAGE_TYPE.data).at(-1)!;
      const header = readHeader(datagram) as DatagramHeader;
      return keys.map((key) => decryptDatagram(key, datagram, header) !== null);
    };
    expect(fittingKeys(b)).toEqual([true, false]);
    expect(fittingKeys(a)).toEqual([false, true]);
  });
});

describe("dialing an unverified address from discovery (WIRE.md rule 13)", () => {
  it("retransmits only if the address has replied at least once", () => {
    const { network, a, b } = twoNodes();
    a.endpoint.dial(OTHER_ADDRESS, network.nowMs, 1);
    let lost = 0;
    network.filter = (datagram) =>
      messageTypeOf(datagram) !== MESSAGE_TYPE.initiation || ++lost > 3;
    a.endpoint.dial(b.address, network.nowMs, 1);
    network.runUntil("the nodes connect", () => a.hellos.length > 0 && b.hellos.length > 0);
    network.run(20_000);
    expect(sentTo(network, OTHER_ADDRESS, MESSAGE_TYPE.cookieRequest).length).toBe(1);
  });
});
