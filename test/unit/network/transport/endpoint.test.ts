/** Tests the batching, large frames, client handling and limits of `Endpoint` on a fake network. */

import { seededRandom } from "../../../../src/base/random.ts";
import { createHash } from "node:crypto";
import { describe, expect, it } from "vitest";
import { MESSAGE_TYPE } from "../../../../src/network/transport/datagram.ts";
import { IDLE_TIMEOUT_MS } from "../../../../src/network/transport/endpoint.ts";
import { MAX_CLIENT_CONNECTIONS } from "../../../../src/network/transport/connection-table.ts";
import { pack, type MsgpackValue } from "../../../../src/base/msgpack.ts";
import type { Connection } from "../../../../src/network/transport/types.ts";
import type { Frame } from "../../../../src/formats/frames.ts";
import type { FakeNetwork } from "../../../support/transport/fake-network.ts";
import {
  appendFrame,
  heartbeat,
  connectedPair,
  oneNode,
  twoNodes,
} from "../../../support/transport/transport-fixture.ts";
import { type TestProcess } from "../../../support/transport/fake-network.ts";
import { CLUSTER_ID, helloOf, hex16 } from "../../../support/transport/sample-hellos.ts";

function pattern(length: number, seed: number): Uint8Array {
  return Uint8Array.from({ length }, (_, i) => (i * 31 + (i >> 8) + seed) & 255);
}

/**
 * Replaces the bytes of a Raft frame with their hash, because `toEqual` is slow on large arrays.
 */
function summarize(frame: Frame): unknown {
  if (frame.type !== "raft" || frame.bytes === undefined) return frame;
  return { ...frame, bytes: createHash("sha256").update(frame.bytes).digest().toHex() };
}

describe("Endpoint with frames that fit into a datagram", () => {
  it("combines queued frames into one datagram, in order", () => {
    const { network, a, b, toB } = connectedPair({ delayMs: [0.2, 0.2] });
    const before = a.endpoint.counters.datagramsOut;
    for (let round = 0; round < 20; round++) a.endpoint.send(toB, heartbeat(round));
    expect(a.endpoint.counters.datagramsOut).toBe(before);
    network.run(50);
    expect(a.endpoint.counters.datagramsOut - before).toBe(1);
    expect(b.frames.map(({ frame }) => frame)).toEqual(
      Array.from({ length: 20 }, (_, round) => heartbeat(round)),
    );
    expect(toB.rttMs).toBeGreaterThan(0);
    expect(toB.rttMs).toBeLessThan(1);
  });

  it("never sends a datagram that exceeds the size limit of the destination", () => {
    const random = seededRandom(5);
    for (const maxDatagramBytes of [600, 1_200, 8_000, 60_000]) {
      const { network, a, b, toB } = connectedPair({
        maxDatagramBytes,
        delayMs: [0.2, 0.2],
      });
      // Leave 119 bytes for the datagram header, the tag, the timestamps and the fields of the
      // append.
      const maxPayloadBytes = maxDatagramBytes - 119;
      const sent = Array.from({ length: 151 }, (_, round) =>
        appendFrame(
          round,
          pattern(round === 150 ? maxPayloadBytes : Math.floor(random() * maxPayloadBytes), round),
        ),
      );
      for (const [round, frame] of sent.entries()) {
        a.endpoint.send(toB, frame);
        if (round % 50 === 49) network.run(1);
      }
      network.runUntil("all frames arrive", () => b.frames.length === 151);
      expect(
        Math.max(...network.sent.slice(10).map(({ datagram }) => datagram.length)),
      ).toBeLessThanOrEqual(maxDatagramBytes);
      expect(b.frames.map(({ frame }) => summarize(frame))).toEqual(sent.map(summarize));
    }
  });

  it("starts to send without waiting for a flush when many bytes are queued", () => {
    const { a, toB } = connectedPair({ maxDatagramBytes: 60_000 });
    const before = a.endpoint.counters.datagramsOut;
    for (let round = 0; round < 100; round++)
      a.endpoint.send(toB, appendFrame(round, pattern(1_000, 1)));
    expect(a.endpoint.counters.datagramsOut - before).toBe(5);
  });

  it("estimates a round-trip time that matches the delay of the network", () => {
    const { network, a, b, toB, toA } = connectedPair({ delayMs: [10, 11] });
    for (let i = 0; i < 60; i++) {
      a.endpoint.send(toB, heartbeat(i));
      b.endpoint.send(toA, heartbeat(i));
      network.run(30);
    }
    expect(toB.rttMs).toBeGreaterThan(19);
    expect(toB.rttMs).toBeLessThan(24);
    expect(network.nowMs - toB.lastContactMs).toBeLessThan(60);
  });
});

describe("Endpoint with frames larger than a datagram", () => {
  it("delivers a 2 MiB frame exactly once despite 30% packet loss, without blocking small frames", () => {
    const { network, a, b, toB } = connectedPair({ seed: 7, duplication: 0.1, delayMs: [0.3, 3] });
    network.loss = 0.3;
    const bytes = pattern(2 * 1_048_576, 7);
    a.endpoint.send(toB, appendFrame(1, bytes));
    const large = (): Uint8Array[] =>
      b.frames.flatMap(({ frame }) =>
        frame.type === "raft" && frame.message.type === "append" ? [frame.bytes!] : [],
      );
    let small = 0;
    for (; large().length === 0 && small < 400; small++) {
      a.endpoint.send(toB, heartbeat(small));
      network.run(5);
    }
    expect(b.frames.length).toBeGreaterThan(0.5 * small);
    network.run(3_000);
    expect(large().map((arrived) => Buffer.compare(arrived, bytes))).toEqual([0]);
  });

  it("ignores a resend of a frame while the first copy is still in flight", () => {
    const { network, a, b, toB } = connectedPair({ delayMs: [5, 6] });
    const before = a.endpoint.counters.bytesOut;
    network.repeat(5, 2, () => a.endpoint.send(toB, appendFrame(1, pattern(500_000, 1))));
    network.runUntil("the append arrives", () => b.frames.length === 1);
    network.run(200);
    expect(b.frames.length).toBe(1);
    expect(a.endpoint.counters.bytesOut - before).toBeLessThan(700_000);
  });

  it("limits the bytes in flight to a share of the receiver's socket buffer", () => {
    const { network, a, toB } = connectedPair({ delayMs: [20, 20], receiveWindowBytes: 212_992 });
    // The first frame opens the congestion window.
    a.endpoint.send(toB, appendFrame(2, pattern(300_000, 1)));
    network.run(600);
    const before = a.endpoint.counters.bytesOut;
    a.endpoint.send(toB, appendFrame(1, pattern(1_000_000, 1)));
    network.run(15);
    expect(a.endpoint.counters.bytesOut - before).toBeGreaterThan(40_000);
    expect(a.endpoint.counters.bytesOut - before).toBeLessThan(60_000);
  });

  it("sends no probe before a long round trip has passed", () => {
    const { network, a, toB } = connectedPair({ delayMs: [300, 300] });
    network.run(3_000);
    const before = a.endpoint.counters.bytesOut;
    a.endpoint.send(toB, appendFrame(1, pattern(10_000, 1)));
    network.run(1_000);
    expect(a.endpoint.counters.bytesOut - before).toBeLessThan(12_000);
  });

  it("stops retransmitting to a dead peer, and queues only a limited amount of data for that peer", () => {
    const { network, a, b, toB } = connectedPair();
    network.stop(b);
    const before = a.endpoint.counters.bytesOut;
    a.endpoint.send(toB, appendFrame(1, pattern(1_000_000, 1)));
    network.run(15_000);
    expect(a.endpoint.counters.bytesOut - before).toBeLessThan(3_000_000);
    expect(a.endpoint.counters.dropped["outbound stream timed out"]).toBe(1);
    for (let round = 0; round < 100; round++)
      a.endpoint.send(toB, appendFrame(round, new Uint8Array(1_000_000)));
    expect(a.endpoint.counters.dropped["send queue full"]).toBe(92);
  });

  it("drops a frame that exceeds the maximum frame size", () => {
    const { a, toB } = connectedPair();
    a.endpoint.send(toB, appendFrame(1, new Uint8Array(4_300_000)));
    expect(a.endpoint.counters.dropped["not sent: frame too large"]).toBe(1);
  });
});

describe("Endpoint with clients", () => {
  /**
   * Creates a node and a client. The returned `sendRequest` connects the client, sends a request,
   * and returns the node's connection to the client.
   */
  function nodeAndClient(delayMs?: readonly [number, number]) {
    const { network, node } = oneNode(delayMs && { delayMs });
    const client = network.client({ boot: 9 });
    const sendRequest = (): Connection => {
      network.connect(client, node);
      const { connection } = client.hellos.at(-1)!;
      const body = Uint8Array.of(1, 2);
      client.endpoint.send(connection, {
        type: "request",
        attemptId: 1,
        hops: 0,
        caller: null,
        body,
      });
      const before = node.frames.length;
      network.runUntil("request", () => node.frames.length > before);
      return node.frames.at(-1)!.connection;
    };
    return { network, node, client, sendRequest };
  }

  it("completes a client's handshake, request and response within four round trips", () => {
    const { network, node, client, sendRequest } = nodeAndClient([1, 1]);
    const startMs = network.nowMs;
    const connection = sendRequest();
    expect(connection.remote.kind).toBe("client");
    node.endpoint.send(connection, { type: "response", attemptId: 1, body: pattern(5_000, 1) });
    network.runUntil("response", () => client.frames.length === 1);
    expect(network.nowMs - startMs).toBeLessThan(8.5);
    expect(node.hellos).toEqual([]);
    expect(node.endpoint.nodeConnection(1)).toBeUndefined();
  });

  it("accepts only requests from a client, and drops other kinds of messages", () => {
    const { network, node, client, sendRequest } = nodeAndClient();
    sendRequest();
    const { connection } = client.hellos[0]!;
    client.endpoint.send(connection, heartbeat(1));
    client.endpoint.send(connection, { type: "response", attemptId: 1, body: new Uint8Array(1) });
    network.run(10);
    expect(node.frames.length).toBe(1);
    expect(client.endpoint.counters.dropped["not sent: cluster ID mismatch"]).toBe(1);
    expect(node.endpoint.counters.dropped["frame not allowed from a client"]).toBe(1);
  });

  it("closes the connection of an idle client after a minute, and lets the client reconnect", () => {
    const { network, node, client, sendRequest } = nodeAndClient();
    sendRequest();
    network.stop(client);
    // Let the node acknowledge the client's last datagram before counting what the node sends.
    network.run(100);
    const before = node.endpoint.counters.datagramsOut;
    network.run(IDLE_TIMEOUT_MS + 2_000);
    expect(node.endpoint.counters.datagramsOut).toBe(before);
    expect(node.endpoint.connections()).toEqual([]);
    network.move(client, client.address);
    sendRequest();
    expect(node.endpoint.connections().length).toBe(1);
  });

  it("evicts a client of the host with the most connections when the connection limit is reached", () => {
    const { network, node } = oneNode();
    for (let i = 0; i < MAX_CLIENT_CONNECTIONS + 5; i++) {
      const address = { host: i === 0 ? "10.0.1.2" : "10.0.1.1", port: 1_000 + i };
      const client = network.client({ boot: 9, address, seed: i });
      client.endpoint.dial(node.address, network.nowMs);
      node.endpoint.receive(network.sent.at(-1)!.datagram, address, network.nowMs);
      client.endpoint.receive(network.sent.at(-1)!.datagram, node.address, network.nowMs);
      node.endpoint.receive(network.sent.at(-1)!.datagram, address, network.nowMs);
      network.stop(client);
    }
    expect(node.endpoint.connections().length).toBe(MAX_CLIENT_CONNECTIONS);
    expect(node.endpoint.counters.dropped["too many clients"]).toBe(5);
    const hosts = node.endpoint.connections().map(({ remote }) => remote.address.host);
    expect(hosts.filter((host) => host === "10.0.1.2").length).toBe(1);
  });

  it("keeps at most five encrypted sessions per client", () => {
    const { network, node } = oneNode();
    const peers = Array.from({ length: 20 }, () => network.fakePeer(node.address, null));
    const sendOnEachSession = (): void => {
      for (const { sessions } of peers) {
        const body = pack([0, null]);
        node.endpoint.receive(
          sessions[0]!.encrypt(MESSAGE_TYPE.data, body),
          node.address,
          network.nowMs,
        );
      }
    };
    sendOnEachSession();
    expect(node.endpoint.counters.dropped).toEqual({});
    network.run(2_000);
    sendOnEachSession();
    expect(node.endpoint.connections().length).toBe(1);
    expect(node.endpoint.counters.dropped).toEqual({ "unknown session": 15 });
  });
});

describe("Endpoint with an attacker who has the cluster key", () => {
  /**
   * Connects to the process `to` as node 3, and returns a function that encrypts any bytes and
   * delivers them as a datagram body.
   */
  function connectAttacker(
    network: FakeNetwork,
    to: TestProcess,
    clusterId: string | null = CLUSTER_ID,
  ): (body: Uint8Array) => void {
    const identity = { id: 3, incarnation: hex16(3), bootId: hex16(clusterId === null ? 4 : 3) };
    const { sessions } = network.fakePeer(to.address, helloOf(identity, { clusterId }));
    return (body) =>
      to.endpoint.receive(sessions[0]!.encrypt(MESSAGE_TYPE.data, body), to.address, network.nowMs);
  }

  it("drops Raft frames from a node with a different cluster ID", () => {
    const { network, b } = connectedPair();
    const sendBody = connectAttacker(network, b);
    const body = Uint8Array.from(pack([1, null, [1, 8, 1, 1]]));
    connectAttacker(network, b, null)(body);
    expect(b.frames).toEqual([]);
    expect(b.endpoint.counters.dropped).toEqual({ "cluster ID mismatch": 1 });
    sendBody(body);
    expect(b.frames.map(({ frame }) => frame)).toEqual([
      { type: "raft", message: { type: "timeoutNow", term: 1, round: 1 } },
    ]);
  });

  it("rejects invalid chunks, and limits the memory that incomplete frames can use", () => {
    const { network, b } = connectedPair();
    const sendBody = connectAttacker(network, b);
    const sendChunk = (...fields: MsgpackValue[]) => {
      sendBody(Uint8Array.from(pack([1, null, [11, ...fields]])));
    };
    const chunkPayload = new Uint8Array(1_000);
    for (let stream = 1; stream <= 100; stream++)
      sendChunk(stream, 2_621_440, 1_000, 0, chunkPayload);
    expect(b.endpoint.counters.dropped["connection reassembly limit exceeded"]).toBe(97);
    sendChunk(1, 2_621_440, 1_000, 2_622, chunkPayload);
    sendChunk(1, 2_621_439, 1_000, 1, chunkPayload);
    sendChunk(1, 2_621_440, 999, 1, chunkPayload.slice(1));
    sendChunk(1, 2_621_440, 1_000, 1, chunkPayload.slice(1));
    expect(b.endpoint.counters.dropped["chunk inconsistent with its stream"]).toBe(4);
    sendChunk(200, 2_621_440, 1, 0, chunkPayload.slice(0, 1));
    expect(b.endpoint.counters.dropped["chunks too small"]).toBe(1);
    network.run(12_000);
    expect(b.endpoint.counters.dropped["inbound stream timed out"]).toBe(3);
    sendChunk(300, 1_000, 1_000, 0, chunkPayload);
    sendChunk(301, 10, 10, 0, Uint8Array.from(pack([12, 1, 2, 0, new Uint8Array(3)])).slice(0, 10));
    expect(b.frames).toEqual([]);
    expect(b.endpoint.counters.dropped["unexpected trailing bytes"]).toBe(1);
    expect(b.endpoint.counters.dropped["unknown type"]).toBe(1);
  });

  it("drops a message that is malformed or tries to change the sender's identity", () => {
    const { network, b } = connectedPair();
    const sendBody = connectAttacker(network, b);
    sendBody(Uint8Array.from(pack([1, null, [9, 99, [new Uint8Array(16), 5, null]]])));
    sendBody(Uint8Array.of(0x91, 1));
    const dropped = { "peer info changes identity": 1, "invalid body": 1 };
    expect(b.endpoint.counters.dropped).toEqual(dropped);
    expect(b.hellos.length).toBe(2);
  });
});

describe("Endpoint.disconnect", () => {
  it("removes the connection and drops all later frames in both directions", () => {
    const { network, a, b, toB, toA } = connectedPair();
    a.endpoint.disconnect(toB);
    expect(a.endpoint.nodeConnection(2)).toBeUndefined();
    a.endpoint.send(toB, heartbeat(1));
    b.endpoint.send(toA, heartbeat(1));
    network.run(10);
    expect(a.frames).toEqual([]);
    expect(a.endpoint.counters.dropped).toEqual({
      "not sent: connection closed": 1,
      "unknown session": 1,
    });
  });
});

describe("the datagram size limit of an endpoint", () => {
  it("is the smallest MTU of the connected nodes, until that node disconnects", () => {
    const { network, a, b } = twoNodes();
    a.hello = { ...a.hello!, mtuBytes: 700 };
    const client = network.client({ boot: 9 });
    network.connect(client, b);
    expect(client.endpoint.maxDatagramBytes(b.address)).toBe(1_200);
    network.connect(client, a);
    expect(client.endpoint.maxDatagramBytes(b.address)).toBe(700);
    client.endpoint.disconnect(client.endpoint.nodeConnection(1)!);
    expect(client.endpoint.maxDatagramBytes(b.address)).toBe(1_200);
  });
});
