/**
 * Sets up nodes on a fake network for the transport tests, and provides frames for them to send.
 */

import type { Frame } from "../../../src/formats/frames.ts";
import { FakeNetwork, type FakeNetworkOptions, type TestProcess } from "./fake-network.ts";

/** Returns a Raft heartbeat frame. Tests use `round` to tell heartbeats apart. */
export const heartbeat = (round: number): Frame => ({
  type: "raft",
  message: { type: "heartbeat", term: 3, round, leaderCommit: 9 },
});

/** Returns a Raft append frame that carries `bytes` in place of encoded records. */
export function appendFrame(prevIndex: number, bytes: Uint8Array): Frame {
  const fields = { term: 3, round: 1, prevLogIndex: prevIndex, prevLogTerm: 2, leaderCommit: 4 };
  return {
    type: "raft",
    message: { type: "append", ...fields, records: [] },
    prevChecksum: 77,
    bytes,
  };
}

/**
 * Sends a frame from `process` to the node with the given ID. The two must already be connected.
 *
 * @param frameOrRound - The frame to send, or the round number of a heartbeat to send.
 */
export function sendTo(process: TestProcess, id: number, frameOrRound: number | Frame = 1): void {
  const frame = typeof frameOrRound === "number" ? heartbeat(frameOrRound) : frameOrRound;
  process.endpoint.send(process.endpoint.nodeConnection(id)!, frame);
}

/** Creates a network on which only node 1 runs. */
export function oneNode(options: FakeNetworkOptions = {}): {
  network: FakeNetwork;
  node: TestProcess;
} {
  const network = new FakeNetwork(options);
  return { network, node: network.node({ id: 1, boot: 1 }) };
}

/** Creates a network with nodes 1 (`a`) and 2 (`b`) of one cluster, which are not yet connected. */
export function twoNodes(options: FakeNetworkOptions = {}): {
  network: FakeNetwork;
  a: TestProcess;
  b: TestProcess;
} {
  const { network, node: a } = oneNode(options);
  return { network, a, b: network.node({ id: 2, boot: 2 }) };
}

/** Creates a network with nodes 1 (`a`) and 2 (`b`) of one cluster, and connects them. */
export function connectedPair(options: FakeNetworkOptions = {}) {
  const { network, a, b } = twoNodes(options);
  network.connect(a, b);
  network.run(200);
  return { network, a, b, toB: a.endpoint.nodeConnection(2)!, toA: b.endpoint.nodeConnection(1)! };
}
