/**
 * Runs a replica whose state counts how often each command was applied. A command is an ID with
 * padding. The program prints "done" once it has started, and again after each line of its input:
 *
 *     propose FIRST COUNT PADDING    proposes COUNT consecutive IDs, and waits for all results
 *     dump FILE                      reads the state linearizably, and writes it to FILE
 *     stall                          begins a save that never continues after its first chunk
 */

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { RaftClient } from "raft-lan";

/** The number of IDs. Each has a byte in the state, so a snapshot takes several chunks. */
const ID_COUNT = 1_100_000;

const client = await RaftClient.connect({ timeoutMs: Number.MAX_SAFE_INTEGER });
const tally = await client.replicate("tally", {
  initial: (): { counts: Uint8Array } => ({ counts: new Uint8Array(ID_COUNT) }),
  apply: ({ counts }, [id]: [id: number, padding: string]) => ++counts[id]!,
  snapshot: ({ counts }): Uint8Array => counts,
  restore: (counts: Uint8Array) => ({ counts }),
});
void tally.ended.then((reason) => assert.fail(reason));

async function propose(firstId: number, count: number, paddingBytes: number): Promise<void> {
  const padding = "x".repeat(paddingBytes);
  const results = Array.from({ length: count }, (_, i) => tally.propose([firstId + i, padding]));
  assert.deepEqual(new Set(await Promise.all(results)), new Set([1]));
}

/**
 * Resolves once the store has the chunk. The replica keeps the lock, and still applies commands.
 */
function stall(): Promise<void> {
  const put = client.kv.put.bind(client.kv);
  return new Promise((resolve, reject) => {
    client.kv.put = async (...args) => {
      const result = await put(...args);
      if (!String(args[0]).startsWith("snapshots/tally/")) return result;
      resolve();
      return new Promise(() => {});
    };
    tally.saveSnapshot().catch(reject);
  });
}

console.log("done");
for await (const line of createInterface({ input: process.stdin })) {
  const [request, ...args] = line.split(" ");
  if (request === "propose") await propose(Number(args[0]), Number(args[1]), Number(args[2]));
  else if (request === "stall") await stall();
  else await tally.read(({ counts }) => writeFileSync(args.join(" "), counts));
  console.log("done");
}
