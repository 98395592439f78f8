/** Uses everything that `startNode` offers, and prints "done" if all of it works. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { formatKeyFile, generateKey, RaftClient, RaftError } from "raft-lan";
import { type NodeEvent, type RunningNode, StartError, startNode } from "raft-lan-server";

const multicastPort = Number(process.env["RAFT_MULTICAST_PORT"]);
const network = { key: generateKey("program"), loopbackOnly: true, multicastPort };
const home = process.env["HOME"]!;
const dataDir = join(home, "data");
const options = { ...network, id: 1, initialVoters: [1], dataDir, port: 0 };
// The node must ignore the variables of `raft up`, and those of the program's runtime.
Object.assign(process.env, { RAFT_KEY_FILE: "missing.key", BUN_BE_BUN: "1" });

// The error comes from one package, and its class from the other.
await assert.rejects(startNode({ ...options, id: 0 }), RaftError);

const joiner = await startNode({ ...options, joinOnly: true });
assert.equal((await joiner.report()).state, "non-member");
await joiner.stop();

const events: NodeEvent["type"][] = [];
const client = await RaftClient.connect({ ...network, timeoutMs: 60_000 });
const node = await startNode({
  ...options,
  onEvent: ({ type }) => events.push(type),
  beforeStop: async () => void (await client.kv.put("last", "words")),
});
assert.equal(events[0], "started");
await client.kv.put("color", "blue");
assert.equal((await node.report()).role, "leader");
assert.ok((await node.stats()).appends.max > 0);
assert.equal((await node.metrics()).reachableVoters, 1);

const [secret] = /[0-9a-f]{64}/.exec(formatKeyFile(network.key))!;
const files = readdirSync(home, { recursive: true, withFileTypes: true })
  .filter((file) => file.isFile())
  .map(({ parentPath, name }) => join(parentPath, name));
for (const file of [...files, `/proc/${node.pid}/cmdline`, `/proc/${node.pid}/environ`])
  assert.ok(!readFileSync(file, "latin1").includes(secret), `${file} has the key`);
assert.ok(!files.some((file) => file.includes("options")));

await assert.rejects(startNode(options), StartError);
await assert.rejects(startNode(options), {
  code: "DATA_DIR_LOCKED",
  message: `data directory ${dataDir} is in use by another process`,
});
const rival = { ...options, dataDir: join(home, "rival"), port: node.address.port };
await assert.rejects(startNode(rival), { code: "PORT_UNAVAILABLE" });

await node.stop();
assert.deepEqual(await node.ended, { type: "stopped" });
assert.ok(events.includes("ready") && events.includes("stopping"));
assert.throws(() => process.kill(node.pid, 0), { code: "ESRCH" });
await assert.rejects(node.report(), { code: "CLOSED" });

const killed = await startNode(options);
assert.equal((await client.kv.get("last"))?.value, "words");
await client.close();
killed.kill();
assert.deepEqual(await killed.ended, { type: "killed" });

const failure = new Error("not ready to stop");
const reluctant = await startNode({ ...options, beforeStop: () => Promise.reject(failure) });
await assert.rejects(reluctant.stop(), failure);
assert.deepEqual(await reluctant.ended, { type: "stopped" });

const terminated = await startNode(options);
process.kill(terminated.pid, "SIGTERM");
assert.deepEqual(await terminated.ended, { type: "stopped" });

// A second signal ends the graceful shutdown that the first one has begun.
const hurried: RunningNode = await startNode({
  ...options,
  async beforeStop() {
    process.kill(hurried.pid, "SIGTERM");
    await hurried.ended;
  },
});
process.kill(hurried.pid, "SIGTERM");
assert.deepEqual(await hurried.ended, { type: "killed" });

const controller = new AbortController();
const isThrown = once(controller.signal, "abort");
process.on("uncaughtException", (error) => controller.abort(error));
const careless = await startNode({
  ...options,
  onEvent({ type }) {
    if (type === "started") throw failure;
  },
});
await isThrown;
process.removeAllListeners("uncaughtException");
assert.equal(controller.signal.reason, failure);
await careless.stop();
console.log("done");
