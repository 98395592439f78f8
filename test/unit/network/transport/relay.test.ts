/**
 * Tests that an attacker who relays datagrams between two nodes cannot capture their connection
 * (rules 7 and 9 of src/network/transport/WIRE.md).
 */

import { describe, expect, it } from "vitest";
import { type Address, formatAddress } from "../../../../src/base/hosts.ts";
import type { Frame } from "../../../../src/formats/frames.ts";
import { MESSAGE_TYPE } from "../../../../src/network/transport/datagram.ts";
import { connectedPair, sendTo, twoNodes } from "../../../support/transport/transport-fixture.ts";
import { type FakeNetwork, type TestProcess } from "../../../support/transport/fake-network.ts";

const RELAY_ADDRESS: Address = { host: "10.66.6.6", port: 666 };

/**
 * Installs an attacker at `relayAddress` who immediately forwards datagrams between `a` and `b`.
 * The attacker drops data messages larger than `maxBytes`.
 */
function installRelay(
  network: FakeNetwork,
  a: TestProcess,
  b: TestProcess,
  relayAddress: Address,
  maxBytes = Infinity,
): void {
  network.listeners.set(formatAddress(relayAddress), (datagram, from) => {
    if (datagram[3] === MESSAGE_TYPE.data && datagram.length > maxBytes) return;
    (from === a.address ? b : a).endpoint.receive(datagram, relayAddress, network.nowMs);
  });
}

describe("Endpoint with an attacker who relays its encrypted datagrams", () => {
  const large: Frame = { type: "response", attemptId: 1, body: new Uint8Array(500) };

  it("loses no messages even if the attacker keeps switching relay addresses", () => {
    const { network, a, b } = twoNodes({ delayMs: [5, 5] });
    // Both nodes dial, so each node may end up sending on the session that it initiated.
    b.endpoint.dial(a.address, network.nowMs);
    network.connect(a, b);
    let sent = 0;
    for (let port = 1; port <= 60; port++) {
      installRelay(network, a, b, { host: RELAY_ADDRESS.host, port });
      a.endpoint.dial({ host: RELAY_ADDRESS.host, port }, network.nowMs, 1);
      for (let round = 0; round < 20; round++, sent++) {
        sendTo(a, 2);
        sendTo(b, 1);
        network.run(8);
      }
    }
    network.run(20);
    expect([a.frames.length, b.frames.length]).toEqual([sent, sent]);
  });

  it("keeps a direct connection to the peer when the session keys are renewed", () => {
    const { network, a, b } = connectedPair();
    installRelay(network, a, b, RELAY_ADDRESS);
    // Drop every direct cookie request, and make its sender dial the relay at the same moment.
    network.filter = (datagram, from, to) => {
      if (datagram[3] !== MESSAGE_TYPE.cookieRequest || to === RELAY_ADDRESS) return true;
      (from === a.address ? a : b).endpoint.dial(RELAY_ADDRESS, network.nowMs, 1);
      return false;
    };
    for (let round = 0; round < 500; round++) {
      sendTo(a, 2);
      sendTo(b, 1);
      network.run(250);
      expect(a.endpoint.nodeConnection(2)!.remote.address).toEqual(b.address);
    }
  });

  it("follows only one address change per handshake, even if the reply is replayed from many addresses", () => {
    const { network, a, b } = twoNodes();
    installRelay(network, a, b, RELAY_ADDRESS);
    let port = 0;
    network.filter = (datagram, from) => {
      if (datagram[3] !== MESSAGE_TYPE.cookieReply || from !== b.address || port > 20) return true;
      for (const relayAddress of [1, 2].map(() => ({ ...RELAY_ADDRESS, port: ++port }))) {
        installRelay(network, a, b, relayAddress);
        network.inject(datagram, relayAddress, a.address);
      }
      return false;
    };
    a.endpoint.dial(RELAY_ADDRESS, network.nowMs, 1);
    network.run(20);
    expect(port).toBe(4);
  });

  it("switches to the peer's real address about 30 s after first connecting through the relay", () => {
    const { network, a, b } = twoNodes();
    installRelay(network, a, b, RELAY_ADDRESS, 200);
    a.endpoint.dial(RELAY_ADDRESS, network.nowMs, 1);
    network.runUntil(
      "the nodes connect through the relay",
      () => a.hellos.length > 0 && b.hellos.length > 0,
    );
    expect(a.endpoint.nodeConnection(2)!.remote.address).toEqual(RELAY_ADDRESS);
    for (let second = 0; second < 36; second++) {
      a.endpoint.send(a.endpoint.nodeConnection(2)!, large);
      sendTo(b, 1);
      network.run(1_000);
    }
    expect(a.endpoint.nodeConnection(2)!.remote.address).toEqual(b.address);
    expect(b.frames.length).toBeGreaterThan(3);
  });

  it("returns to the peer's real address within 31 s after an outage of the direct path", () => {
    const { network, a, b } = connectedPair();
    installRelay(network, a, b, RELAY_ADDRESS, 200);
    network.filter = (_, from, to) => from === RELAY_ADDRESS || to === RELAY_ADDRESS;
    const exchangeFrames = (seconds: number): void => {
      for (let round = 0; round < seconds * 10; round++) {
        a.endpoint.send(a.endpoint.nodeConnection(2)!, large);
        sendTo(b, 1);
        network.run(100);
        if (round === 3) a.endpoint.dial(RELAY_ADDRESS, network.nowMs, 1);
      }
    };
    exchangeFrames(1);
    expect(a.endpoint.nodeConnection(2)!.remote.address).toEqual(RELAY_ADDRESS);
    network.filter = () => true;
    exchangeFrames(31);
    expect(a.endpoint.nodeConnection(2)!.remote.address).toEqual(b.address);
    expect(b.endpoint.nodeConnection(1)!.remote.address).toEqual(a.address);
    const before = b.frames.length;
    exchangeFrames(1);
    expect(b.frames.length).toBe(before + 10);
  });
});
