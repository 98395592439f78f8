/** Runs a node and a client in one process, or prints why that is not possible. */

import assert from "node:assert/strict";
import { join } from "node:path";
import { generateKey, RaftClient, RaftError } from "raft-lan";
import { StartError, startNode } from "raft-lan/server";

const multicastPort = Number(process.env["RAFT_MULTICAST_PORT"]);
const network = { key: generateKey("embedded"), loopbackOnly: true, multicastPort };
const dataDir = join(process.env["HOME"] ?? "", "data");
const options = { ...network, id: 1, initialVoters: [1], dataDir, port: 0 };

// The error comes from one entry point, and its class from the other.
await assert.rejects(startNode({ ...options, id: 0 }), RaftError);
try {
  const node = await startNode(options);
  const client = await RaftClient.connect({ ...network, timeoutMs: 60_000 });
  console.log(`appended at index ${(await client.send("hello")).index}`);
  await client.close();
  await node.stop();
} catch (error) {
  if (!(error instanceof StartError)) throw error;
  console.log(`${error.code}: ${error.message}`);
}
