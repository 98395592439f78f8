/**
 * Writes to the key-value store until its input ends, and checks that each write was applied once
 * and that a watch has reported each. Prints a line after every round of writes. The test kills
 * machines in the meantime.
 */

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { RaftClient } from "raft-lan";

const CONCURRENT_PUTS = 5;

const client = await RaftClient.connect({ timeoutMs: 60_000 });
const { kv } = client;
const { revision: start } = await kv.list();
const watched: string[] = [];
const ended = new AbortController();
const watching = (async () => {
  for await (const event of kv.watch("program", { from: start + 1, signal: ended.signal }))
    watched.push(`${event.revision} ${event.type === "put" ? event.value : "deleted"}`);
})();

const written: string[] = [];
let rounds = 0;
process.stdin.resume();
for (; !process.stdin.readableEnded; rounds++) {
  const puts = Array.from({ length: CONCURRENT_PUTS }, async (_, position) => {
    const value = `${rounds}.${position}`;
    return `${(await kv.put("program", value)).revision} ${value}`;
  });
  // The condition would fail if a retry ran the transaction again.
  const { succeeded } = await kv.transaction({
    conditions: [{ key: "rounds", version: rounds }],
    success: [{ put: "rounds", value: Uint8Array.of(0xff) }],
  });
  assert.ok(succeeded);
  written.push(...(await Promise.all(puts)));
  console.log(`round ${rounds}`);
}

assert.equal((await kv.get("program"))?.version, written.length);
assert.equal((await kv.get("rounds"))?.version, rounds);
written.push(`${(await kv.delete("program")).revision} deleted`);
while (watched.at(-1) !== written.at(-1)) await sleep(5);
assert.deepEqual(watched, written);

ended.abort();
await watching;
await client.close();
console.log(`done on ${process.versions["bun"] === undefined ? "node" : "bun"}`);
